import { inspect } from 'node:util';
import { asBuffer } from '../base/bytes.js';

const everything = {
  depth: null,
  maxArrayLength: null,
  maxStringLength: null,
  customInspect: false,
  breakLength: Number.POSITIVE_INFINITY,
  compact: true,
} as const;

/** A validator may give any object, such as a Date or a Map, and JSON would not show a change of it. */
function snapshotOf(value: unknown): string {
  if (typeof value !== 'object') return '';
  if (value instanceof Uint8Array) return asBuffer(value).toString('latin1');
  return inspect(value, everything);
}

function kindOf(value: unknown): string {
  if (typeof value !== 'object' || value === null) return 'primitive';
  return Array.isArray(value) ? 'array' : 'object';
}

/** Could this be what a change in place returns: the items that an array has lost, or an object within the value? */
function mayBePart(result: unknown, value: unknown): boolean {
  if (result === value || value instanceof Uint8Array) return false;
  if (Array.isArray(result) && Array.isArray(value)) {
    const kept = new Set(value);
    return result.length + value.length > 0 && !result.some((item) => kept.has(item));
  }
  const within = new Set([value]);
  for (const each of within) {
    for (const inner of Object.values(each as object))
      if (kindOf(inner) !== 'primitive' && !ArrayBuffer.isView(inner)) within.add(inner);
  }
  return within.has(result);
}

/**
 * Call this before a function of `modify` gets the value. The returned check takes the function's result, and says which slip
 * would lose data; undefined: none.
 */
export function watchForSlips(value: unknown): (result: unknown) => string | undefined {
  const before = snapshotOf(value);
  return (result) => {
    const kind = kindOf(value);
    if (kind === 'primitive' || (kindOf(result) === kind && !mayBePart(result, value)))
      return undefined;
    // `(account) => account.balance >= 5 && { … }`
    if (result === false)
      return 'returned false in place of an object: return nothing to change nothing';
    if (typeof result === 'symbol' || snapshotOf(value) === before) return undefined;
    // `(account) => { account.balance -= 5; }`, `(list) => list.push(item)`, or `(list) => list.splice(0, 1)`
    return 'changed the value in place, and did not return it: return the value to store it';
  };
}
