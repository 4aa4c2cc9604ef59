import { InvalidArgumentError } from 'commander';
import { endpointOf, isWildcard, socketFileOf } from '../../base/address.js';
import { isZoneName, zoneNames } from '../../base/limits.js';
import { durationIn, switchIn } from '../../base/typed-values.js';
import { parseZonedTime, zoneAbbreviationIn } from '../../base/zoned-time.js';
import { wrongId } from '../../coordinator/registry/member-name.js';
import { integerOf } from '../../model/operations/branch.js';

/* The values of flags and arguments. Each parser throws InvalidArgumentError, and says what it wants. */

/** The value of a switch in a variable, in the configuration file, or after `=`. */
export function switchValue(text: string): boolean {
  const isOn = switchIn(text);
  if (isOn !== undefined) return isOn;
  throw new InvalidArgumentError('true, false, 1, 0, yes, no, on or off is wanted.');
}

/** NaN if the text is no number. `Number` alone reads an empty text as 0. */
function numberOf(text: string): number {
  return text.trim() === '' ? Number.NaN : Number(text);
}

export function wholeNumber(
  least: number,
  most = Number.MAX_SAFE_INTEGER,
): (text: string) => number {
  return (text) => {
    const value = numberOf(text);
    if (Number.isInteger(value) && value >= least && value <= most) return value;
    throw new InvalidArgumentError(`a whole number from ${least} to ${most} is wanted.`);
  };
}

/** Reads a number of bytes, "64MB" (powers of 1000), or "64MiB" and Kubernetes' "64Mi" (powers of 1024). */
export function size(least: number, most = Number.MAX_SAFE_INTEGER): (text: string) => number {
  return (text) => {
    const bytes = bytesOf(text);
    if (Number.isInteger(bytes) && bytes >= least && bytes <= most) return bytes;
    throw new InvalidArgumentError(
      `${least} to ${most} bytes are wanted, as a number or with a unit: 64KiB, 64MB, 1GiB.`,
    );
  };
}

function bytesOf(text: string): number {
  const match = /^(\d+(?:\.\d+)?) ?(?:b|([kmgt])(i?b?))$/i.exec(text.trim());
  if (match === null) return numberOf(text);
  const [, count, prefix, rest = ''] = match;
  if (prefix === undefined) return Number(count);
  const letter = prefix.toUpperCase();
  // "64M" is a power of 1000 in Kubernetes, and of 1024 in Docker.
  if (rest === '') throw new InvalidArgumentError(`${count}${letter}B or ${count}${letter}iB?`);
  const base = /i/i.test(rest) ? 1_024 : 1_000;
  return Math.round(Number(count) * base ** ('KMGT'.indexOf(letter) + 1));
}

/** The items of a list with commas, without the spaces around them. */
export function list(text: string): readonly string[] {
  return text
    .split(',')
    .map((item) => item.trim())
    .filter((item) => item !== '');
}

export function integer(text: string): bigint {
  const value = integerOf(text);
  if (value === undefined) throw new InvalidArgumentError('an integer of 64 bits is wanted.');
  return value;
}

export function part(least: number, most: number): (text: string) => number {
  return (text) => {
    const value = numberOf(text);
    if (value >= least && value <= most) return value;
    throw new InvalidArgumentError(`${least} to ${most} is wanted.`);
  };
}

/** Reads the id of a coordinator, node or proxy. */
export function processId(text: string): string {
  const wrong = wrongId(text);
  if (wrong !== '') throw new InvalidArgumentError(`wanted: ${wrong}.`);
  return text;
}

/** Reads HOST:PORT, also as a URL. Returns HOST:PORT. */
export function hostPort(text: string): string {
  const { address } = endpointOf(text);
  const port = /^[^\s/@,]+:(\d{1,5})$/.exec(address)?.[1];
  if (port !== undefined && Number(port) <= 65_535) return address;
  throw new InvalidArgumentError('HOST:PORT is wanted, or http://HOST:PORT or https://HOST:PORT.');
}

/** Reads an address at which clients are served: HOST:PORT, or unix://PATH. */
export function clientAddress(text: string): string {
  return socketFileOf(text) === undefined ? hostPort(text) : text;
}

export function clientAddresses(text: string): readonly string[] {
  return addressList(text, true).map(clientAddress);
}

/** Reads URLs that clients can dial. */
export function clientUrls(text: string): readonly string[] {
  const urls = list(text).map((url) => {
    if (socketFileOf(url) !== undefined) return url;
    const scheme = /^https?:\/\//i.exec(url)?.[0].toLowerCase();
    return scheme === undefined || isWildcard(hostPort(url)) ? '' : scheme + hostPort(url);
  });
  if (urls.length > 0 && !urls.includes('')) return urls;
  throw new InvalidArgumentError(
    'http://HOST:PORT or https://HOST:PORT is wanted, with a host that clients can dial.',
  );
}

export function hostPorts(text: string): readonly string[] {
  return addressList(text).map(hostPort);
}

/** Reads ID=HOST:PORT,…. `etcdctl member add` prints a member that has not started without an id: such an entry is dropped. */
export function initialCluster(text: string): ReadonlyMap<string, string> {
  const members = new Map<string, string>();
  for (const item of addressList(text)) {
    const mark = item.indexOf('=');
    const id = item.slice(0, mark).trim();
    if (mark === 0) continue;
    if (mark < 0) throw new InvalidArgumentError('ID=HOST:PORT,… is wanted.');
    if (members.has(id)) throw new InvalidArgumentError(`${id} is named twice.`);
    members.set(processId(id), hostPort(item.slice(mark + 1)));
  }
  if (members.size === 0) throw new InvalidArgumentError('ID=HOST:PORT,… is wanted.');
  return members;
}

function addressList(text: string, mayMix = false): readonly string[] {
  if (/http:\/\//i.test(text) && /https:\/\//i.test(text) && !mayMix) {
    throw new InvalidArgumentError('http:// and https:// cannot be mixed.');
  }
  const items = list(text);
  if (items.length === 0) throw new InvalidArgumentError('HOST:PORT is wanted.');
  return items;
}

/**
 * Reads "500ms", "1m30s", "1h", "7d", or a bare number of milliseconds. Returns milliseconds, from 1 to `most`.
 * @param mostText `most` in the error
 * @param bareLeast a smaller bare number is refused, because the user probably means another unit
 */
export function durationTo(
  most: number,
  mostText: string,
  bareLeast = 0,
): (text: string) => number {
  return (text) => {
    const milliseconds = millisecondsOf(text);
    if (isBareNumber(text) && milliseconds > 0 && milliseconds < bareLeast) throw missingUnit(text);
    if (milliseconds >= 1 && milliseconds <= most) return milliseconds;
    throw new InvalidArgumentError(`1ms to ${mostText} is wanted.`);
  };
}

export const duration = durationTo(60_000, '60s');

export function isBareNumber(text: string): boolean {
  return /^\d+(\.\d+)?$/.test(text.trim());
}

export function missingUnit(text: string): InvalidArgumentError {
  const count = text.trim();
  return new InvalidArgumentError(`${count}ms or ${count}s? Add a unit: ms, s, m, h or d.`);
}

/** A duration, or a bare number of milliseconds. It has no limits, and takes 0. */
export function millisecondsOf(text: string): number {
  const milliseconds = isBareNumber(text) ? Number(text) : durationIn(text);
  if (milliseconds !== undefined && milliseconds <= Number.MAX_SAFE_INTEGER) return milliseconds;
  throw new InvalidArgumentError('a duration is wanted, such as 500ms, 2s, 1m30s, 1h or 7d.');
}

/** Reads a time with its zone, or how long ago it was. Returns milliseconds since 1970. */
export function zonedTime(text: string): number {
  const time = parseZonedTime(text);
  if (time !== undefined) return time;
  const ago = isBareNumber(text) ? undefined : durationIn(text.replace(/ ago$/, ''));
  if (ago !== undefined) return Date.now() - ago;
  const abbreviation = zoneAbbreviationIn(text);
  if (abbreviation !== undefined)
    throw new InvalidArgumentError(
      `${abbreviation} is not taken, because abbreviations of zones are ambiguous: give only an offset or UTC, as \`date -Iseconds\` prints it.`,
    );
  throw new InvalidArgumentError(
    "a time with its zone is wanted, such as 2026-12-28T10:00:00Z, '2026-12-28 11:00 +0100', @1798452000 or '10m ago'.",
  );
}

/** As `zonedTime`. `isRelative`: the time was counted back from this machine's clock. */
export function pastTime(text: string): { readonly time: number; readonly isRelative: boolean } {
  return { time: zonedTime(text), isRelative: parseZonedTime(text) === undefined };
}

/** For flags that end in -ms: their name has the unit, so every bare number is taken. */
export function wholeMilliseconds(least: number, most: number): (text: string) => number {
  const inRange = wholeNumber(least, most);
  return (text) => inRange(Number.isNaN(Number(text)) ? `${millisecondsOf(text)}` : text);
}

export function zoneName(text: string): string {
  // Empty means no zone: a pod gets that on a node without the label.
  if (isZoneName(text)) return text;
  throw new InvalidArgumentError(`${zoneNames}.`);
}

export function collector(text: string): string {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (url?.protocol !== 'http:' && url?.protocol !== 'https:') {
    throw new InvalidArgumentError('http://HOST:PORT is wanted.');
  }
  return text;
}
