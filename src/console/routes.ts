import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { promisify } from 'node:util';
import { gunzip } from 'node:zlib';
import { KeychainError } from '../base/errors.js';
import type { HttpMessage } from '../net/http/exchange.js';
import type { HttpReply, HttpRequest, Route } from '../net/http/route.js';

/** The files of the console, which `bundle.mjs` makes. */
const folder = new URL('./page/', import.meta.url);

/** The console: web pages that use the public API alone. */
export const consoleRoutes: readonly Route[] = [
  { method: 'GET', path: '/', run: (_, { call }) => page(call.message) },
  { method: 'GET', path: '/console/', run: (_, request) => asset(request) },
];

/** A page loads only files of this address, and no page of another site can show it in a frame. */
const policy = {
  'content-security-policy':
    "default-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'",
  'x-content-type-options': 'nosniff',
  'referrer-policy': 'no-referrer',
};

async function page(message: HttpMessage): Promise<HttpReply> {
  const reply = await fileReply('index.html', message);
  if (reply !== undefined) return { ...reply, headers: { ...reply.headers, ...noStore } };
  throw new KeychainError('ROUTE_NOT_FOUND', 'the console is not built: run npm run build');
}

/** The page names the files of the present version, so it is asked for each time. */
const noStore = { 'cache-control': 'no-cache' };
/** The name of a file changes with its content. */
const forEver = { 'cache-control': 'public, max-age=31536000, immutable' };

async function asset({ rest, call: { message } }: HttpRequest): Promise<HttpReply> {
  const reply = /^[\w-]+\.\w+$/.test(rest) ? await fileReply(rest, message) : undefined;
  if (reply !== undefined) return { ...reply, headers: { ...reply.headers, ...forEver } };
  throw new KeychainError('ROUTE_NOT_FOUND', `there is no GET /console/${rest}`);
}

const contentTypes: Readonly<Record<string, string>> = {
  html: 'text/html; charset=utf-8',
  js: 'text/javascript; charset=utf-8',
  css: 'text/css; charset=utf-8',
  svg: 'image/svg+xml',
  txt: 'text/plain; charset=utf-8',
  woff2: 'font/woff2',
};

let files: ReadonlyMap<string, Uint8Array> | undefined;

/** The files by name, read once. Of a file that is also there as NAME.gz, only that one is kept. Empty: the console is not built. */
export function holdConsole(): ReadonlyMap<string, Uint8Array> {
  if (files !== undefined) return files;
  const names = existsSync(folder) ? readdirSync(folder) : [];
  const kept = names.filter((name) => !names.includes(`${name}.gz`));
  files = new Map(kept.map((name) => [name, readFileSync(new URL(name, folder))]));
  return files;
}

/** Undefined if there is no such file. */
async function fileReply(name: string, { headers }: HttpMessage): Promise<HttpReply | undefined> {
  const contentType = contentTypes[name.slice(name.lastIndexOf('.') + 1)];
  const packed = holdConsole().get(`${name}.gz`);
  const stored = packed ?? holdConsole().get(name);
  if (contentType === undefined || stored === undefined) return undefined;
  const takesGzip = /\bgzip\b/.test(String(headers['accept-encoding'] ?? ''));
  const body = packed !== undefined && !takesGzip ? await promisify(gunzip)(packed) : stored;
  const encoding = body === packed ? { 'content-encoding': 'gzip' } : undefined;
  return {
    ...{ status: 200, contentType, body },
    headers: { ...policy, vary: 'accept-encoding', ...encoding },
  };
}
