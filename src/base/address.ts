import { BlockList, isIP } from 'node:net';

export interface Address {
  /** Without the brackets of an IPv6 address. */
  readonly host: string;
  readonly port: number;
}

/** The parts of HOST:PORT, `[::1]:7100` included. */
export function addressOf(text: string): Address {
  const colon = text.lastIndexOf(':');
  const host = text.slice(0, colon).replace(/^\[(.*)\]$/, '$1');
  return { host, port: Number(text.slice(colon + 1)) };
}

/** The file of a Unix socket, whose address is unix://PATH. Undefined: the address is another one. */
export function socketFileOf(address: string): string | undefined {
  return /^unix:\/\/(.+)$/s.exec(address)?.[1];
}

export interface Endpoint {
  /** HOST:PORT, if the text was valid. */
  readonly address: string;
  readonly isHttps: boolean;
}

/** Takes an address as users write it: with spaces around it, http:// or https:// before it, and a slash after it. */
export function endpointOf(text: string): Endpoint {
  const [, scheme, rest = ''] = /^(?:(https?):\/\/)?(.*?)\/?$/is.exec(text.trim()) ?? [];
  const isHttps = scheme?.toLowerCase() === 'https';
  const hasDefaultPort = scheme !== undefined && /^([^:/]+|\[.*\])$/.test(rest);
  return { address: hasDefaultPort ? `${rest}:${isHttps ? 443 : 80}` : rest, isHttps };
}

/** The address at which this machine reaches a process of its own that listens on `text`. */
export function dialedHere(text: string): string {
  if (!isWildcard(text)) return text;
  const { host, port } = addressOf(text);
  return `${host.includes(':') ? '[::1]' : '127.0.0.1'}:${port}`;
}

/** Does the address stand for all addresses of a machine? Such an address is good for listening, but others can't dial it. */
export function isWildcard(text: string): boolean {
  return /^(0\.0\.0\.0|0|[0:]+|)$/.test(addressOf(text).host);
}

export function isLoopback(host: string): boolean {
  const family = isIP(host);
  if (family === 0) return /^(.+\.)?localhost$/i.test(host);
  const loopback = new BlockList();
  loopback.addSubnet('127.0.0.0', 8);
  loopback.addAddress('::1', 'ipv6');
  return loopback.check(host, family === 6 ? 'ipv6' : 'ipv4');
}

/** Of several URLs of one server, the one that other machines are most likely to reach. */
export function reachableUrl(urls: readonly string[]): string {
  return urls.find((url) => !/\/\/(localhost|127\.|\[::1\])/i.test(url)) ?? urls[0] ?? '';
}
