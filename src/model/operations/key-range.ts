import { fromMapKey, noBytes, toMapKey } from '../../base/bytes.js';
import type { Keys } from '../../gen/keychaindb/v1/kv.js';
import { mixedRangeFault } from './limits.js';

/** Keys from the first one up to, and without, the second; no second key: through the last one. */
export interface KeyRange {
  readonly from: Uint8Array;
  readonly to: Uint8Array | undefined;
}

/** The range that a request names. */
export function keyRangeOf({ from, to, prefix }: Keys): KeyRange {
  if (prefix.byteLength > 0) return keysWithPrefix(prefix);
  return { from, to: to.byteLength === 0 ? undefined : to };
}

export function keysWithPrefix(prefix: Uint8Array): KeyRange {
  return { from: prefix, to: endOf(prefix) };
}

/** For a permission, which reaches a node as a range only. Throws BAD_REQUEST. */
export function checkedRangeOf(keys: Keys): KeyRange {
  const error = mixedRangeFault(keys);
  if (error !== undefined) throw error;
  return keyRangeOf(keys);
}

/** The first key after all keys with this prefix; undefined: there is none. */
export function endOf(prefix: Uint8Array): Uint8Array | undefined {
  const last = prefix.findLastIndex((byte) => byte < 0xff);
  if (last < 0) return undefined;
  const end = new Uint8Array(prefix.subarray(0, last + 1));
  end[last] = (end[last] ?? 0) + 1;
  return end;
}

/** A range by the names of its keys (`toMapKey`), which have the same order as the keys. */
export interface NameRange {
  readonly from: string;
  readonly to: string | undefined;
}

/** An empty end is open, as in messages. */
export function namesOf({ from, to = noBytes }: KeyRange): NameRange {
  return { from: toMapKey(from), to: to.length === 0 ? undefined : toMapKey(to) };
}

export function rangeOfName(name: string): NameRange {
  return { from: name, to: `${name}\0` };
}

export function rangeOfPrefix(prefix: string): NameRange {
  return namesOf(keysWithPrefix(fromMapKey(prefix)));
}

export function isIn({ from, to }: NameRange, name: string): boolean {
  return name >= from && (to === undefined || name < to);
}

export function overlaps(a: NameRange, b: NameRange): boolean {
  return isIn(a, b.from) ? isIn(b, b.from) : isIn(b, a.from) && isIn(a, a.from);
}

/** Undefined: the ranges have no key in common. */
export function intersectionOf(a: NameRange, b: NameRange): NameRange | undefined {
  if (!overlaps(a, b)) return undefined;
  const endsFirst = b.to === undefined || (a.to !== undefined && a.to < b.to);
  return { from: isIn(b, a.from) ? a.from : b.from, to: endsFirst ? a.to : b.to };
}

/** The parts of a range that lie in none of the others, in order. */
export function without(range: NameRange, others: readonly NameRange[]): readonly NameRange[] {
  const gaps = others.filter((other) => overlaps(range, other));
  const parts: NameRange[] = [];
  let { from } = range;
  for (const gap of gaps.sort((a, b) => (a.from < b.from ? -1 : 1))) {
    if (gap.from > from) parts.push({ from, to: gap.from });
    if (gap.to === undefined) return parts;
    if (gap.to > from) from = gap.to;
  }
  return isIn(range, from) ? [...parts, { from, to: range.to }] : parts;
}
