import { toMapKey } from '../../base/bytes.js';
import { type Compare, Relation } from '../../gen/keychaindb/v1/kv.js';
import { keyRangeOf, namesOf } from './key-range.js';
import type { KeyState } from './key-state.js';
import type { KeyValue } from './key-value.js';

/** Keys that a comparison reads at a time. A larger page would survive a garbage collection. */
const pageKeys = 512;
/** Bytes of values that a comparison misses before it ends, so that they are loaded together. */
const missedBytesMax = 8 << 20;

/**
 * Does a comparison hold? One over several keys must hold for each; if there are none, it is as for an absent key.
 * @param mayVisit asked for each key of a range, with the bytes of its value that the comparison needs; false ends the comparison
 */
export function holds(
  compare: Compare,
  state: KeyState,
  mayVisit: (valueBytes: number) => boolean,
): boolean {
  const { key, keys, relation, target } = compare;
  const withValue = target?.$case === 'value';
  if (keys === undefined)
    return isSoOf(compare, state.find(toMapKey(key), withValue ? 'value' : 'figures'));
  const range = namesOf(keyRangeOf(keys));
  let page = state.entries(range, pageKeys, false);
  if (page.length === 0) return isSoOf(compare, undefined);
  const isEquality = relation === Relation.EQUAL || relation === Relation.NOT_EQUAL;
  let missedBytes = 0;
  for (;;) {
    for (const [name, object] of page) {
      const bytes = withValue ? state.valueBytes(name) : 0;
      // The index has the length of each value, and values of different lengths are not equal.
      const differs = withValue && isEquality && bytes !== target.value.length;
      if (!mayVisit(differs ? 0 : bytes)) return false;
      if (differs && relation === Relation.EQUAL) return false;
      if (differs) continue;
      const found = withValue ? state.find(name, 'value') : object;
      // After a miss the result does not count: the caller loads the values, and decides again (R22).
      if (withValue && found?.value.length !== bytes) missedBytes += bytes;
      else if (!isSoOf(compare, found)) return false;
      if (missedBytes >= missedBytesMax) return false;
    }
    if (missedBytes > 0 || page.length < pageKeys) return missedBytes === 0;
    page = state.entries({ from: `${page.at(-1)?.[0]}\0`, to: range.to }, pageKeys, false);
  }
}

function isSoOf({ relation, target }: Compare, found: KeyValue | undefined): boolean {
  switch (target?.$case) {
    case 'value':
      return found !== undefined && isSo(relation, Buffer.compare(found.value, target.value));
    case 'version':
      return isSo(relation, (found?.version ?? 0) - target.value);
    case 'createRevision':
      return isSo(relation, (found?.createRevision ?? 0) - target.value);
    case 'revision':
      return isSo(relation, (found?.modRevision ?? 0) - target.value);
    case 'lease':
      return isSo(relation, Number(BigInt(found?.lease ?? 0) - BigInt(target.value)));
    case undefined:
      return false;
  }
}

/** @param difference of the object's side and the comparison's */
function isSo(relation: Relation, difference: number): boolean {
  switch (relation) {
    case Relation.EQUAL:
      return difference === 0;
    case Relation.NOT_EQUAL:
      return difference !== 0;
    case Relation.LESS:
      return difference < 0;
    case Relation.GREATER:
      return difference > 0;
    case Relation.UNSPECIFIED:
      return false;
  }
}
