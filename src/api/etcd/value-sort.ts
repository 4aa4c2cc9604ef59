import type { RangeEntry } from '../../gen/keychaindb/v1/kv.js';

/*
 * Sorts by values that do not fit into memory together. Each value is read, compared with a pivot, and dropped. Its rank remains:
 * its side of the pivot, the offset of its first difference, and a few bytes from there on. Ranks are in the order of their values,
 * however long a common prefix is. Only entries with the same rank are read again, with a pivot from among them.
 */

const rankBytes = 128;
const rankOfPivot = '=';
/** New entries in one call of `sort`, which holds the event loop. It only merges those before. */
const sliceKeys = 8_192;

export interface ValueSort {
  readonly descending: boolean;
  /** Yields the values of these entries, in their order. */
  values(entries: readonly RangeEntry[]): AsyncIterable<Uint8Array>;
}

/** The first `limit` entries. Those with equal values keep their order. */
export async function sortedByValue(
  entries: readonly RangeEntry[],
  limit: number,
  sort: ValueSort,
): Promise<RangeEntry[]> {
  const sorted: RangeEntry[] = [];
  const ranked = await ranksOf(entries, sort);
  let tied: RangeEntry[] = [];
  for (const [at, { entry, rank }] of ranked.entries()) {
    tied.push(entry);
    if (rank === ranked[at + 1]?.rank) continue;
    if (tied.length > 1 && rank !== rankOfPivot) {
      tied = await sortedByValue(tied, limit - sorted.length, sort);
    }
    for (const each of tied.splice(0)) if (sorted.push(each) === limit) return sorted;
  }
  return sorted;
}

interface Ranked {
  readonly entry: RangeEntry;
  readonly rank: string;
}

async function ranksOf(entries: readonly RangeEntry[], sort: ValueSort): Promise<Ranked[]> {
  const sign = sort.descending ? -1 : 1;
  const byRank = (a: Ranked, b: Ranked): number =>
    a.rank === b.rank ? 0 : a.rank < b.rank ? -sign : sign;
  const ranked: Ranked[] = [];
  const middle = entries.length >> 1;
  for await (const pivot of sort.values(entries.slice(middle, middle + 1))) {
    for await (const value of sort.values(entries)) {
      ranked.push({ entry: entries[ranked.length] as RangeEntry, rank: rankOf(value, pivot) });
      if (ranked.length % sliceKeys === 0) ranked.sort(byRank);
    }
  }
  return ranked.sort(byRank);
}

function rankOf(value: Uint8Array, pivot: Uint8Array): string {
  const side = Buffer.compare(value, pivot);
  if (side === 0) return rankOfPivot;
  let offset = 0;
  while (value[offset] === pivot[offset]) offset += 1;
  // The later a value differs, the nearer it is to the pivot.
  const head = Buffer.alloc(5, side < 0 ? '<' : '>');
  head.writeInt32BE(side < 0 ? offset : ~offset, 1);
  return Buffer.concat([head, value.subarray(offset, offset + rankBytes)]).toString('latin1');
}
