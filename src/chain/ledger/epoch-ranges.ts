import { assert } from '../../base/assert.js';
import type { EntryId, EpochRange } from '../../gen/keychaindb/v1/log.js';

/*
 * The generation of each entry of a log, as one range for each epoch in which an entry was written: an entry has the epoch of the
 * head that wrote it as its generation. If two nodes hold an entry with the same generation and index, their logs are equal up to
 * that entry (log matching). So the ranges are enough to find the last common entry.
 */

export function holds(ranges: readonly EpochRange[], id: EntryId): boolean {
  if (id.index === 0) return id.generation === 0;
  const range = ranges.findLast((s) => s.first <= id.index && id.index <= s.last);
  return range !== undefined && range.generation === id.generation;
}

/** The id of the entry at an index that the log holds. */
export function idAt(ranges: readonly EpochRange[], index: number): EntryId {
  if (index === 0) return { generation: 0, index: 0 };
  const range = ranges.findLast((s) => s.first <= index && index <= s.last);
  assert(range !== undefined, 'the log has no such index', { index, ranges });
  return { generation: range.generation, index };
}

/** Adds a block of one generation. Changes the array in place: there may be thousands of ranges, and a block every millisecond. */
export function extend(
  ranges: EpochRange[],
  generation: number,
  first: number,
  last: number,
): void {
  const end = ranges.at(-1);
  if (end === undefined || end.generation !== generation) {
    assert(end === undefined || end.generation < generation, 'generations rise', {
      end,
      generation,
    });
    ranges.push({ generation, first, last });
    return;
  }
  assert(end.last + 1 === first, 'a block follows the one before', { end, first });
  ranges[ranges.length - 1] = { generation, first: end.first, last };
}

/** Does a range begin with this entry? */
export function beginsAt(ranges: readonly EpochRange[], index: number): boolean {
  return ranges.findLast((s) => s.first <= index)?.first === index;
}

export function cutAfter(ranges: readonly EpochRange[], index: number): EpochRange[] {
  return ranges
    .filter((s) => s.first <= index)
    .map((s) => (s.last > index ? { ...s, last: index } : s));
}
