import type { IncomingMessage, ServerResponse } from 'node:http';
import { isIP } from 'node:net';
import { hostname } from 'node:os';
import { TLSSocket } from 'node:tls';
import { addressOf } from '../../base/address.js';
import { KeychainError } from '../../base/errors.js';

/*
 * A web page can make the browser of its reader send requests to any address that the reader reaches, also to localhost. The
 * browser says where the page comes from (`Origin`), and which name led to the address (`Host`).
 */

export interface PageRules {
  /** Pages of these origins, e.g. `https://console.example.com`, may use the API; `*`: all pages. */
  readonly origins: readonly string[];
  /** Further names of this address; `*`: any name. */
  readonly hosts: readonly string[];
}

export const noPages: PageRules = { origins: [], hosts: [] };

/** Headers that the API reads, and that a browser sends only with permission. */
const requestHeaders = [
  ...['accept', 'authorization', 'content-type', 'if-match', 'if-none-match', 'last-event-id'],
  ...['traceparent', 'x-keychaindb-request-id', 'x-keychaindb-timeout', 'x-keychaindb-trace'],
].join(', ');

/** Names that no stranger can register: a single word such as `localhost`, and these endings. */
const ownEnding = /\.(localhost|local|internal|home\.arpa|svc|test)$/;

/** Why a request is refused that a page of another site may have sent. */
export function foreignPage(
  { headers, socket }: IncomingMessage,
  { origins, hosts }: PageRules,
): KeychainError | undefined {
  const { origin, host } = headers;
  if (origin !== undefined && !isNamed(origins, origin) && !isSameSite(origin, host)) {
    const message = `a web page of ${origin} sent this request: name the origin in --cors if it may`;
    return new KeychainError('FOREIGN_PAGE', message, { flag: '--cors' });
  }
  // With TLS the browser compares the name with the certificate.
  if (host === undefined || socket instanceof TLSSocket) return undefined;
  if (isOwnHost(host) || isNamed(hosts, nameOf(host))) return undefined;
  const message = `a request for ${host} came here, and a stranger may own this name: name it in --host-whitelist, or use TLS`;
  return new KeychainError('FOREIGN_PAGE', message, { flag: '--host-whitelist' });
}

/** Lets the browser show the answer to a page that is allowed. True: the request only asked whether it may come. */
export function allowPage(
  { headers: { origin }, method }: IncomingMessage,
  response: ServerResponse,
  { origins }: PageRules,
): boolean {
  if (origin === undefined || !isNamed(origins, origin)) return false;
  response.setHeader('access-control-allow-origin', origin);
  response.setHeader('vary', 'origin');
  // Otherwise the browser hides `etag` and our own headers from the page.
  response.setHeader('access-control-expose-headers', '*');
  if (method !== 'OPTIONS') return false;
  response.setHeader('access-control-allow-methods', 'GET, POST, PUT, DELETE');
  response.setHeader('access-control-allow-headers', requestHeaders);
  response.writeHead(204).end();
  return true;
}

/**
 * Does a page of another site send the request? Its browser adds the certificate of the reader, whether the reader wants it or not: such a page
 * needs a token, which it has to know.
 */
export function isOfOtherSite({ headers: { origin, host } }: Pick<IncomingMessage, 'headers'>) {
  return origin !== undefined && !isSameSite(origin, host);
}

function isNamed(names: readonly string[], name: string): boolean {
  return names.includes(name) || names.includes('*');
}

function isSameSite(origin: string, host: string | undefined): boolean {
  return URL.canParse(origin) && new URL(origin).host === host?.toLowerCase();
}

/** Without the port, in small letters. */
function nameOf(host: string): string {
  const hasPort = /:\d*$/.test(host) && !/^[^[]*:[^:]*:/.test(host);
  return addressOf(hasPort ? host : `${host}:`).host.toLowerCase();
}

/** Nearly all requests name the same host. */
let lastOwnHost = 'localhost';

function isOwnHost(host: string): boolean {
  if (host !== lastOwnHost && !isOwnName(nameOf(host))) return false;
  lastOwnHost = host;
  return true;
}

function isOwnName(name: string): boolean {
  const isWord = !name.includes('.');
  return isIP(name) !== 0 || isWord || ownEnding.test(name) || name === hostname().toLowerCase();
}
