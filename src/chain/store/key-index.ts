import { noBytes } from '../../base/bytes.js';
import type { NameRange } from '../../data/key-range.js';
import type { KeyValue } from '../../data/key-value.js';
import type { Version } from '../../gen/keychaindb/v1/log.js';
import { tombstone } from '../ledger/fold.js';
import type { Written } from './version-record.js';

/*
 * Every key in order, with all its committed versions that the store keeps, and without values.
 *
 * Keys are latin1 strings (`toMapKey`) in a sorted list of sorted leaves. Two levels are enough for millions of keys, and need no
 * rebalancing. A version is a row of numbers outside the V8 heap, so the garbage collector never visits it. The rows of a key form
 * a list from the newest to the oldest. A freed row is used again: code that keeps a row across an `await` must check its entry.
 *
 * The deletion of a range only marks the leaves that lie within it, so a million keys go in a millisecond. The keys of such a leaf get
 * their tombstones when the leaf is next used.
 */

/** The number of a row. */
export type Row = number;
export const noRow: Row = 0;

/** A version that has left the index. */
export interface Pruned {
  readonly name: string;
  readonly entry: number;
  readonly isDeletion: boolean;
  readonly bytes: number;
}

/** Versions that one step of `prune` removes, and leaves that it visits. */
const prunedMax = 1_024;
const prunedLeavesMax = 64;

/** The columns of a row: of 64 bits, and of 32 bits. `Rows.add` writes them in this order. */
const wide = { revision: 0, entry: 1, createRevision: 2, version: 3, cached: 4 } as const;
const narrow = {
  bytes: 0,
  valueBytes: 1,
  leaseHigh: 2,
  leaseLow: 3,
  previous: 4,
  next: 5,
} as const;
const [wideColumns, narrowColumns] = [5, 6];
const chunkBits = 12;
const chunkMask = (1 << chunkBits) - 1;

/** The table of versions. Row 0 holds zeros, so it reads as a deletion before the first revision. */
class Rows {
  /** Versions that the table holds. */
  size = 0;
  readonly #wide: Float64Array[] = [];
  readonly #narrow: Uint32Array[] = [];
  #count = 0;
  /** The first of the free rows, which are linked by `previous`. */
  #free = noRow;

  constructor() {
    this.#allocate();
  }

  revision(row: Row): number {
    return this.#getWide(row, wide.revision);
  }

  entry(row: Row): number {
    return this.#getWide(row, wide.entry);
  }

  exists(row: Row): boolean {
    return this.#getWide(row, wide.version) > 0;
  }

  /** Size of its record; 0: it has none, or the record is damaged and only the entry is certain. */
  bytes(row: Row): number {
    return this.#getNarrow(row, narrow.bytes);
  }

  valueBytes(row: Row): number {
    return this.#getNarrow(row, narrow.valueBytes);
  }

  lease(row: Row): string | undefined {
    const high = this.#getNarrow(row, narrow.leaseHigh);
    const low = this.#getNarrow(row, narrow.leaseLow);
    return high === 0 && low === 0 ? undefined : String((BigInt(high) << 32n) | BigInt(low));
  }

  describe(row: Row, value?: Uint8Array): KeyValue {
    return {
      value: value ?? noBytes,
      valueBytes: value === undefined ? this.valueBytes(row) : undefined,
      createRevision: this.#getWide(row, wide.createRevision),
      modRevision: this.revision(row),
      version: this.#getWide(row, wide.version),
      index: this.entry(row),
      lease: this.lease(row),
    };
  }

  /** The version of the same key before this one. */
  previous(row: Row): Row {
    return this.#getNarrow(row, narrow.previous);
  }

  /** The version of the same key after this one. */
  next(row: Row): Row {
    return this.#getNarrow(row, narrow.next);
  }

  /** The place of its record in the value cache; 0: the cache does not have it. */
  cached(row: Row): number {
    return this.#getWide(row, wide.cached);
  }

  setCached(row: Row, place: number): void {
    this.#setWide(row, wide.cached, place);
  }

  add(written: Written, bytes: number, previous: Row): Row {
    const { revision, index, createRevision, version, value, lease } = written;
    const row = this.#allocate();
    const chunk = row >>> chunkBits;
    const at = row & chunkMask;
    const high = lease === undefined ? 0 : Number(BigInt(lease) >> 32n);
    const low = lease === undefined ? 0 : Number(BigInt(lease) & 0xffffffffn);
    this.#wide[chunk]?.set([revision, index, createRevision, version, 0], at * wideColumns);
    this.#narrow[chunk]?.set(
      [bytes, value?.length ?? 0, high, low, previous, noRow],
      at * narrowColumns,
    );
    if (previous !== noRow) this.#setNarrow(previous, narrow.next, row);
    this.size += 1;
    return row;
  }

  /** Separates the versions before this one from it. They keep their own links. */
  unlinkBefore(row: Row): void {
    this.#setNarrow(this.previous(row), narrow.next, noRow);
    this.#setNarrow(row, narrow.previous, noRow);
  }

  free(row: Row): void {
    this.size -= 1;
    this.#setWide(row, wide.entry, 0);
    this.setCached(row, 0);
    this.#setNarrow(row, narrow.previous, this.#free);
    this.#free = row;
  }

  #allocate(): Row {
    const row = this.#free;
    if (row !== noRow) {
      this.#free = this.previous(row);
      return row;
    }
    if (this.#count >>> chunkBits === this.#wide.length) {
      this.#wide.push(new Float64Array(wideColumns << chunkBits));
      this.#narrow.push(new Uint32Array(narrowColumns << chunkBits));
    }
    this.#count += 1;
    return this.#count - 1;
  }

  #getWide(row: Row, column: number): number {
    return this.#wide[row >>> chunkBits]?.[(row & chunkMask) * wideColumns + column] ?? 0;
  }

  #getNarrow(row: Row, column: number): number {
    return this.#narrow[row >>> chunkBits]?.[(row & chunkMask) * narrowColumns + column] ?? 0;
  }

  #setWide(row: Row, column: number, value: number): void {
    const chunk = this.#wide[row >>> chunkBits] as Float64Array;
    chunk[(row & chunkMask) * wideColumns + column] = value;
  }

  #setNarrow(row: Row, column: number, value: number): void {
    const chunk = this.#narrow[row >>> chunkBits] as Uint32Array;
    chunk[(row & chunkMask) * narrowColumns + column] = value;
  }
}

/** Figures of the keys that exist in the newest state. */
interface Tally {
  keys: number;
  /** Of their records. */
  bytes: number;
  /** The sum of the entries that wrote them, modulo 2^32. A start checks by it that no record is missing. */
  entrySum: number;
}

interface Leaf extends Tally {
  readonly names: string[];
  /** The newest version of each key. */
  readonly rows: Row[];
  /** The newest revision that created or deleted a key of this leaf. */
  countedAt: number;
  /** A deletion of all its keys that the rows don't show yet. */
  deletion: Written | undefined;
}

function leafOf(names: string[], rows: Row[], countedAt: number): Leaf {
  return { names, rows, countedAt, deletion: undefined, keys: 0, bytes: 0, entrySum: 0 };
}

function addTo(tally: Tally, keys: number, bytes: number, entrySum: number): void {
  tally.keys += keys;
  tally.bytes += bytes;
  tally.entrySum = (tally.entrySum + entrySum) >>> 0;
}

export class KeyIndex {
  readonly rows = new Rows();
  readonly live: Tally = { keys: 0, bytes: 0, entrySum: 0 };
  /** Bytes of the records of all versions. */
  bytes = 0;
  readonly #leafKeysMax: number;
  readonly #leaves: Leaf[] = [leafOf([], [], 0)];
  /** Leaves with a `deletion`. Each write settles one, so that the value cache learns which versions are dead. */
  readonly #unsettled: Leaf[] = [];
  /** Leaf i holds the names above bound i - 1, through bound i. The last leaf has no bound. */
  readonly #bounds: string[] = [];

  constructor(leafKeysMax = 256) {
    this.#leafKeysMax = leafKeysMax;
  }

  get pastVersions(): number {
    return this.rows.size - this.live.keys;
  }

  /** The newest write of a key, which may be a deletion. */
  newest(name: string): Row {
    const { names, rows } = this.#leaf(search(this.#bounds, name));
    const at = search(names, name);
    return names[at] === name ? (rows[at] ?? noRow) : noRow;
  }

  /** The version of a key in the state at a revision; `noRow`: the key did not exist. */
  find(name: string, revision: number): Row {
    return this.#visible(this.newest(name), revision);
  }

  /** Adds the newest version of a key. @param bytes of its record */
  add(name: string, version: Written, bytes: number): Row {
    const unsettled = this.#unsettled.pop();
    if (unsettled !== undefined) this.#settle(unsettled);
    const place = search(this.#bounds, name);
    const leaf = this.#leaf(place);
    const at = search(leaf.names, name);
    const previous = leaf.names[at] === name ? (leaf.rows[at] ?? noRow) : noRow;
    const row = this.rows.add(version, bytes, previous);
    this.bytes += bytes;
    this.#tally(leaf, previous, -1);
    this.#tally(leaf, row, 1);
    if (this.rows.exists(row) !== this.rows.exists(previous)) {
      leaf.countedAt = Math.max(leaf.countedAt, version.revision);
    }
    if (previous !== noRow) leaf.rows[at] = row;
    else {
      leaf.names.splice(at, 0, name);
      leaf.rows.splice(at, 0, row);
      if (leaf.names.length > this.#leafKeysMax) this.#split(place);
    }
    return row;
  }

  /** Deletes the keys of a range. Their tombstones have no records of their own. */
  deleteRange(range: NameRange & Version): void {
    const { revision, index } = range;
    const deletion = { ...tombstone, revision, index };
    const { first, last } = this.#placesOf(range);
    for (let place = first; place <= last; place += 1) {
      const leaf = this.#leaves[place] as Leaf;
      if (leaf.keys === 0) continue;
      leaf.countedAt = revision;
      if (place > first && place < last) {
        for (const of of [this.live, leaf]) addTo(of, -leaf.keys, -leaf.bytes, -leaf.entrySum);
        leaf.deletion = deletion;
        this.#unsettled.push(leaf);
        continue;
      }
      const { begin, end } = sliceOf(leaf, range);
      for (const row of leaf.rows.slice(begin, end)) this.#tally(leaf, row, -1);
      this.#addTombstones(leaf, deletion, { begin, end });
    }
  }

  /** Visits the keys of the state at a revision in order, until `visit` returns false. */
  scan(
    range: NameRange,
    revision: number,
    reverse: boolean,
    visit: (name: string, row: Row) => boolean,
  ): void {
    const { first, last } = this.#placesOf(range);
    const step = reverse ? -1 : 1;
    for (let place = reverse ? last : first; place >= first && place <= last; place += step) {
      const { keys, countedAt } = this.#leaves[place] as Leaf;
      if (keys === 0 && countedAt <= revision) continue;
      const leaf = this.#leaf(place);
      const { begin, end } = sliceOf(leaf, range);
      for (let at = reverse ? end - 1 : begin; at >= begin && at < end; at += step) {
        const row = this.#visible(leaf.rows[at] ?? noRow, revision);
        if (row !== noRow && !visit(leaf.names[at] ?? '', row)) return;
      }
    }
  }

  /** Looks at single keys only in the first and the last leaf, and in leaves that gained or lost a key after the revision. */
  count(range: NameRange, revision: number): number {
    const { first, last } = this.#placesOf(range);
    let count = 0;
    for (let place = first; place <= last; place += 1) {
      const { keys, countedAt } = this.#leaves[place] as Leaf;
      if (place > first && place < last && countedAt <= revision) {
        count += keys;
        continue;
      }
      const leaf = this.#leaf(place);
      const { begin, end } = sliceOf(leaf, range);
      for (let at = begin; at < end; at += 1) {
        if (this.#visible(leaf.rows[at] ?? noRow, revision) !== noRow) count += 1;
      }
    }
    return count;
  }

  /**
   * Removes the versions that neither the state after an entry nor any later state shows, in steps, and each key's versions oldest
   * first. The index may change between two steps.
   */
  *prune(entry: number): Iterable<readonly Pruned[]> {
    const { rows } = this;
    const pruned: Pruned[] = [];
    for (let from: string | undefined = '', leaves = 1; from !== undefined; leaves += 1) {
      const place: number = search(this.#bounds, from);
      const bound: string | undefined = this.#bounds[place];
      from = bound === undefined ? undefined : `${bound}\0`;
      for (let [name, row] of this.#detach(place, entry)) {
        while (rows.previous(row) !== noRow) row = rows.previous(row);
        while (row !== noRow) {
          const bytes = rows.bytes(row);
          const next = rows.next(row);
          pruned.push({ name, entry: rows.entry(row), isDeletion: !rows.exists(row), bytes });
          this.bytes -= bytes;
          rows.free(row);
          row = next;
          if (pruned.length === prunedMax) yield pruned.splice(0);
        }
      }
      if (leaves % prunedLeavesMax === 0 || from === undefined) yield pruned.splice(0);
    }
  }

  /** Returns the newest detached row of each key. */
  #detach(place: number, entry: number): ReadonlyMap<string, Row> {
    const { rows } = this;
    const leaf = this.#leaf(place);
    const detached = new Map<string, Row>();
    for (let at = leaf.names.length - 1; at >= 0; at -= 1) {
      let row = leaf.rows[at] ?? noRow;
      while (rows.entry(row) > entry) row = rows.previous(row);
      if (rows.exists(row)) row = rows.previous(row);
      if (row === noRow) continue;
      detached.set(leaf.names[at] ?? '', row);
      if (rows.next(row) !== noRow) rows.unlinkBefore(rows.next(row));
      else {
        leaf.names.splice(at, 1);
        leaf.rows.splice(at, 1);
      }
    }
    if (leaf.names.length === 0 && place < this.#bounds.length) {
      this.#leaves.splice(place, 1);
      this.#bounds.splice(place, 1);
    }
    return detached;
  }

  #placesOf({ from, to }: NameRange): { readonly first: number; readonly last: number } {
    const last = to === undefined ? this.#bounds.length : search(this.#bounds, to);
    return { first: search(this.#bounds, from), last };
  }

  #leaf(place: number): Leaf {
    const leaf = this.#leaves[place] as Leaf;
    this.#settle(leaf);
    return leaf;
  }

  #settle(leaf: Leaf): void {
    if (leaf.deletion === undefined) return;
    this.#addTombstones(leaf, leaf.deletion, { begin: 0, end: leaf.rows.length });
    leaf.deletion = undefined;
  }

  #addTombstones(leaf: Leaf, deletion: Written, { begin, end }: Slice): void {
    for (let at = begin; at < end; at += 1) {
      const row = leaf.rows[at] ?? noRow;
      if (this.rows.exists(row)) leaf.rows[at] = this.rows.add(deletion, 0, row);
    }
  }

  #visible(newest: Row, revision: number): Row {
    const { rows } = this;
    let row = newest;
    while (rows.revision(row) > revision) row = rows.previous(row);
    return rows.exists(row) ? row : noRow;
  }

  /** Adds a version to the figures of the newest state, or takes it out of them. */
  #tally(leaf: Leaf, row: Row, sign: 1 | -1): void {
    if (!this.rows.exists(row)) return;
    const bytes = sign * this.rows.bytes(row);
    const entry = sign * (this.rows.entry(row) >>> 0);
    addTo(leaf, sign, bytes, entry);
    addTo(this.live, sign, bytes, entry);
  }

  #split(place: number): void {
    const left = this.#leaf(place);
    const half = left.names.length >>> 1;
    const right = leafOf(left.names.splice(half), left.rows.splice(half), left.countedAt);
    for (const row of right.rows) {
      this.#tally(left, row, -1);
      this.#tally(right, row, 1);
    }
    this.#leaves.splice(place + 1, 0, right);
    this.#bounds.splice(place, 0, left.names[half - 1] ?? '');
  }
}

/** Places in a leaf, without the end. */
interface Slice {
  readonly begin: number;
  readonly end: number;
}

function sliceOf({ names }: Leaf, { from, to }: NameRange): Slice {
  return { begin: search(names, from), end: to === undefined ? names.length : search(names, to) };
}

/** Binary search: returns the index of the first name that is not below `name`. */
function search(names: readonly string[], name: string): number {
  let low = 0;
  let high = names.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((names[middle] as string) < name) low = middle + 1;
    else high = middle;
  }
  return low;
}
