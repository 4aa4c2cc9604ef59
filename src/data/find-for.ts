import { toMapKey } from '../base/bytes.js';
import { KeychainError } from '../base/errors.js';
import { type Found, noObjects } from './found.js';
import type { KeyValue } from './key-value.js';
import { keysOf, operationOf, rangesOf } from './lookup.js';
import type { AskedWrite } from './operation.js';
import type { KeyRange } from './state-read.js';

/** Keys that the ranges of one write may have: an entry names about as many short keys. */
export const foundKeysMax = 120_000;
/** Bytes of all keys and values that decide a write. */
const foundBytesMax = 16 << 20;
/** Each range of a write goes through all objects that were found. */
const rangeStepsMax = 250_000;

/** The keys of one state, by their names (`toMapKey`). */
export interface KeyState {
  /** The first keys of a range, in order. */
  names(range: KeyRange, limit: number): readonly string[];
  find(name: string, withValue: boolean): KeyValue | undefined;
  valueBytes(name: string): number;
}

/**
 * Finds everything that decides a write, and counts its bytes. Values that the write does not need are left out. Throws
 * REQUEST_TOO_LARGE if the write names more than one step can take.
 * @param staged keys of which the caller has a newer version
 */
export function findFor(
  asked: AskedWrite,
  state: KeyState,
  staged?: { has(name: string): boolean },
): Found & { readonly bytes: number } {
  const needsValue = operationOf(asked).needsValue?.(asked.value);
  let bytes = 0;
  const find = (name: string): KeyValue | undefined => {
    const withValue = needsValue?.(name) === true && staged?.has(name) !== true;
    bytes += name.length + (withValue ? state.valueBytes(name) : 0);
    if (bytes > foundBytesMax) throw tooLarge(`have more than ${foundBytesMax} bytes`);
    return state.find(name, withValue);
  };
  const objects = keysOf(asked).map(({ key }) => find(toMapKey(key)));
  const ranges = rangesOf(asked);
  if (ranges.length === 0) return { objects, inRanges: noObjects, bytes };
  const inRanges = new Map<string, KeyValue | undefined>();
  for (const range of ranges) {
    const names = state.names(range, foundKeysMax + 1).filter((name) => !inRanges.has(name));
    const size = inRanges.size + names.length;
    if (size > foundKeysMax) throw tooLarge(`have more than ${foundKeysMax} keys`);
    if (size * ranges.length > rangeStepsMax) {
      throw tooLarge(`are ${ranges.length} over ${size} keys and more`);
    }
    for (const name of names) inRanges.set(name, find(name));
  }
  return { objects, inRanges, bytes };
}

function tooLarge(limit: string): KeychainError {
  return new KeychainError(
    'REQUEST_TOO_LARGE',
    `the ranges and keys of the transaction ${limit}: name fewer at once; nothing was applied`,
  );
}
