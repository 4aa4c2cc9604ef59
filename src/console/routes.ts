import { readFile } from 'node:fs/promises';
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

/** Undefined if there is no such file. Files are read anew each time, so the console takes no memory while nobody uses it. */
async function fileReply(name: string, { headers }: HttpMessage): Promise<HttpReply | undefined> {
  const contentType = contentTypes[name.slice(name.lastIndexOf('.') + 1)];
  if (contentType === undefined) return undefined;
  const takesGzip = /\bgzip\b/.test(String(headers['accept-encoding'] ?? ''));
  const packed = takesGzip ? await contentOf(`${name}.gz`) : undefined;
  const body = packed ?? (await contentOf(name));
  if (body === undefined) return undefined;
  const encoding = packed === undefined ? undefined : { 'content-encoding': 'gzip' };
  return {
    ...{ status: 200, contentType, body },
    headers: { ...policy, vary: 'accept-encoding', ...encoding },
  };
}

function contentOf(name: string): Promise<Uint8Array | undefined> {
  return readFile(new URL(name, folder)).catch(() => undefined);
}
