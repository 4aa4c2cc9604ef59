import { isIP } from 'node:net';
import { hostname } from 'node:os';
import { TLSSocket } from 'node:tls';
import { addressOf } from '../../base/address.js';
import { KeychainError } from '../../base/errors.js';
import type { HttpMessage, HttpResponse } from './exchange.js';

/*
 * A web page can make the browser of its reader send requests to any address that the reader reaches, also to localhost. The
 * browser names the site of the page (`Origin`) and the name that led to the address (`Host`). An attacker can point a DNS
 * name at our address (DNS rebinding). The page then has our origin, and only `Host` differs. Such a GET has no `Origin`, and a page
 * may set `User-Agent`, so it looks like the GET of a program.
 */

export interface PageRules {
  /** Pages of these origins, e.g. `https://console.example.com`, may use the API; `*`: all pages. */
  readonly origins: readonly string[];
  /** Further names of this address; `*`: any name. */
  readonly hosts: readonly string[];
  /** The addresses and URLs that the flags of the process give it. */
  readonly own?: readonly string[];
}

export const noPages: PageRules = { origins: [], hosts: [] };

/** The rules in the spelling that browsers send. Throws BAD_REQUEST for an entry that no request could match. */
export function normalizedRules({ origins, hosts, own = [] }: PageRules): PageRules {
  const isGiven = (entry: string): boolean => entry !== '';
  return {
    origins: origins.filter(isGiven).map(normalizedOrigin),
    hosts: hosts.filter(isGiven).map(normalizedHost),
    own: own.map((each) => nameOf(URL.parse(each)?.host || each)),
  };
}

function normalizedOrigin(text: string): string {
  if (text === '*' || text === 'null') return text;
  const url = bareUrl(text);
  // `url.origin` is "null" for schemes such as chrome-extension.
  if (url !== undefined) return `${url.protocol}//${url.host.toLowerCase()}`;
  const message = `--cors: "${text}" is not an origin: write a scheme and a host, such as https://app.example.com, or * for all`;
  throw new KeychainError('BAD_REQUEST', message, { flag: '--cors' });
}

function normalizedHost(text: string): string {
  if (text === '*' || isIP(text) !== 0) return text;
  const url = bareUrl(text.includes('://') ? text : `http://${text}`);
  if (url !== undefined) return nameOf(url.host);
  const message = `--host-whitelist: "${text}" is not a host name: write a whole name, such as db.example.com, or * for all`;
  throw new KeychainError('BAD_REQUEST', message, { flag: '--host-whitelist' });
}

/** A URL with a host, and with neither a path nor a wildcard. */
function bareUrl(text: string): URL | undefined {
  return /^[^/]+:\/\/[^/*?#@]+\/*$/.test(text) && URL.canParse(text) ? new URL(text) : undefined;
}

/** Headers that the API reads, and that a browser sends only with permission. */
const requestHeaders = [
  ...['accept', 'authorization', 'content-type', 'if-match', 'if-none-match', 'last-event-id'],
  ...['traceparent', 'x-keychaindb-request-id', 'x-keychaindb-timeout', 'x-keychaindb-trace'],
].join(', ');

/** Names that no stranger can register: a single word such as `localhost`, and these endings. */
const ownEnding = /\.(localhost|local|internal|home\.arpa|svc|test)$/;

/** Why a request is refused that a page of another site may have sent. @param isPublic the answer has no data of users */
export function foreignPage(
  { headers, method, socket, upgrade }: HttpMessage,
  { origins, hosts, own = [] }: PageRules,
  isPublic = false,
): KeychainError | undefined {
  const { origin, host } = headers;
  if (origin !== undefined && !isNamed(origins, origin) && !isSameSite(origin, host)) {
    const message = `a web page of ${origin} sent this request: name the origin in --cors if it may`;
    return new KeychainError('FOREIGN_PAGE', message, { flag: '--cors' });
  }
  // Browsers send `Origin` with every WebSocket.
  const isGet = (method === 'GET' || method === 'HEAD') && upgrade !== true;
  const mayBePage = origin !== undefined || (!isPublic && isGet);
  // With TLS the browser compares the name with the certificate.
  if (!mayBePage || host === undefined || socket instanceof TLSSocket) return undefined;
  if (isOwnName(nameOf(host)) || isNamed([...hosts, ...own], nameOf(host))) return undefined;
  const message = `a web page may have sent this request for ${host}, and a stranger may own this name: name it in --host-whitelist, or use TLS`;
  return new KeychainError('FOREIGN_PAGE', message, { flag: '--host-whitelist' });
}

/** As in etcd, without TLS --host-whitelist names all hosts that anybody may use. */
export function unlistedHost(
  { headers: { host }, socket }: HttpMessage,
  { hosts }: PageRules,
): KeychainError | undefined {
  if (hosts.length === 0 || !host || socket instanceof TLSSocket) return undefined;
  if (isNamed(hosts, nameOf(host))) return undefined;
  const message = `this request is for ${host}, which --host-whitelist does not name: add it, or use TLS`;
  return new KeychainError('FOREIGN_PAGE', message, { flag: '--host-whitelist' });
}

/** Lets the browser show the answer to a page that is allowed. True: the request only asked whether it may come. */
export function allowPage(
  { headers: { origin }, method }: HttpMessage,
  response: HttpResponse,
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
export function isOfOtherSite({ headers: { origin, host } }: Pick<HttpMessage, 'headers'>) {
  return origin !== undefined && !isSameSite(origin, host);
}

function isNamed(names: readonly string[], name: string): boolean {
  return names.includes(name) || names.includes('*');
}

function isSameSite(origin: string, host: string | undefined): boolean {
  return URL.canParse(origin) && new URL(origin).host === host?.toLowerCase();
}

/** In lower case, without the port and a final dot. */
function nameOf(host: string): string {
  const hasPort = /:\d*$/.test(host) && !/^[^[]*:[^:]*:/.test(host);
  return addressOf(hasPort ? host : `${host}:`)
    .host.toLowerCase()
    .replace(/\.$/, '');
}

function isOwnName(name: string): boolean {
  const isWord = !name.includes('.');
  return isIP(name) !== 0 || isWord || ownEnding.test(name) || name === hostname().toLowerCase();
}
