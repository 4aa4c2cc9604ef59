import { noBytes } from '../../base/bytes.js';
import type { Version } from '../../gen/keychaindb/v1/log.js';
import type { BlobAddress } from '../../log/engine/engine.js';
import type { NameRange } from '../../model/operations/key-range.js';
import type { KeyValue } from '../../model/operations/key-value.js';
import { tombstone } from '../ledger/fold.js';
import { LeafList, LeafNames } from './sorted-names.js';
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

/** The index needs no more of a value than its size. */
type Indexed = Omit<Written, 'value'> & Partial<Pick<Written, 'value'>>;

/** A version that has left the index. */
interface Pruned {
  readonly name: string;
  readonly entry: number;
  readonly isDeletion: boolean;
  readonly bytes: number;
}

/** Versions that one step of `prune` removes, and leaves that it visits. */
const prunedMax = 1_024;
const prunedLeavesMax = 64;

/** With this many leaves for each key of a full leaf, the names are packed: from about 150,000 keys on. */
const packedFactor = 4;

const chunkBits = 12;
const chunkMask = (1 << chunkBits) - 1;

/** A row fills one cache line: a look-up reads most of its numbers. */
const rowBytes = 64;

/** One number of each row: the one at `slot`, if a row is read as numbers of this type. */
class Column {
  readonly #chunks: readonly (Float64Array | Uint32Array)[];
  readonly #slot: number;
  readonly #slots: number;

  constructor(chunks: readonly (Float64Array | Uint32Array)[], slot: number) {
    this.#chunks = chunks;
    this.#slot = slot;
    this.#slots = (chunks[0] as Float64Array).length >>> chunkBits;
  }

  of(row: Row): number {
    return this.#chunks[row >>> chunkBits]?.[(row & chunkMask) * this.#slots + this.#slot] ?? 0;
  }

  set(row: Row, value: number): void {
    const chunk = this.#chunks[row >>> chunkBits] as Float64Array;
    chunk[(row & chunkMask) * this.#slots + this.#slot] = value;
  }
}

/** The table of versions. Row 0 holds zeros, so it reads as a deletion before the first revision. */
class Rows {
  /** Versions that the table holds. */
  size = 0;
  /** Two views of the same memory. It grows in chunks, so that no row is ever copied. */
  readonly #doubles = [new Float64Array(new ArrayBuffer(rowBytes << chunkBits))];
  readonly #words = this.#doubles.map(({ buffer }) => new Uint32Array(buffer));
  readonly revision = new Column(this.#doubles, 0);
  /** Log index of the entry that wrote the version. */
  readonly entry = new Column(this.#doubles, 1);
  /** Size of its record; 0: it has none, or the record is damaged and only the entry is certain. */
  readonly bytes = new Column(this.#words, 10);
  readonly valueBytes = new Column(this.#words, 11);
  /** The versions of the same key before and after this one. */
  readonly previous = new Column(this.#words, 12);
  readonly next = new Column(this.#words, 13);
  /** The place of its record in the value cache; 0: the cache does not have it. */
  readonly cached = new Column(this.#doubles, 2);
  readonly #createRevision = new Column(this.#doubles, 3);
  readonly #version = new Column(this.#doubles, 4);
  readonly #leaseHigh = new Column(this.#words, 14);
  readonly #leaseLow = new Column(this.#words, 15);
  /** In chunks like the rows. A chunk exists only if one of its records lies in a blob file. */
  readonly #addresses: (Float64Array | undefined)[] = [undefined];
  /** The first of the free rows, which are linked by `previous`. */
  #free = noRow;

  exists(row: Row): boolean {
    return this.#version.of(row) > 0;
  }

  address(row: Row): BlobAddress {
    return this.#addresses[row >>> chunkBits]?.[row & chunkMask] ?? 0;
  }

  setAddress(row: Row, address: BlobAddress): void {
    const place = row >>> chunkBits;
    if (address !== 0) this.#addresses[place] ??= new Float64Array(1 << chunkBits);
    const chunk = this.#addresses[place];
    if (chunk !== undefined) chunk[row & chunkMask] = address;
  }

  /** The first version of the same key. */
  oldest(row: Row): Row {
    let oldest = row;
    while (this.previous.of(oldest) !== noRow) oldest = this.previous.of(oldest);
    return oldest;
  }

  lease(row: Row): string | undefined {
    const high = this.#leaseHigh.of(row);
    const low = this.#leaseLow.of(row);
    return high === 0 && low === 0 ? undefined : String((BigInt(high) << 32n) | BigInt(low));
  }

  describe(row: Row, value?: Uint8Array): KeyValue {
    return {
      value: value ?? noBytes,
      valueBytes: value === undefined ? this.valueBytes.of(row) : undefined,
      createRevision: this.#createRevision.of(row),
      modRevision: this.revision.of(row),
      version: this.#version.of(row),
      index: this.entry.of(row),
      lease: this.lease(row),
    };
  }

  add(written: Indexed, bytes: number, valueBytes: number, previous: Row): Row {
    const { lease } = written;
    this.size += 1;
    // Without a free row, the rows from 1 on are all in use.
    const row = this.#free === noRow ? this.size : this.#free;
    this.#free = this.previous.of(this.#free);
    if (row >>> chunkBits === this.#doubles.length) {
      const chunk = new ArrayBuffer(rowBytes << chunkBits);
      this.#doubles.push(new Float64Array(chunk));
      this.#words.push(new Uint32Array(chunk));
      this.#addresses.push(undefined);
    }
    this.revision.set(row, written.revision);
    this.entry.set(row, written.index);
    this.bytes.set(row, bytes);
    this.valueBytes.set(row, valueBytes);
    this.previous.set(row, previous);
    this.next.set(row, noRow);
    this.cached.set(row, 0);
    this.#createRevision.set(row, written.createRevision);
    this.#version.set(row, written.version);
    this.#leaseHigh.set(row, lease === undefined ? 0 : Number(BigInt(lease) >> 32n));
    this.#leaseLow.set(row, lease === undefined ? 0 : Number(BigInt(lease) & 0xffffffffn));
    if (previous !== noRow) this.next.set(previous, row);
    return row;
  }

  free(row: Row): void {
    this.size -= 1;
    this.setAddress(row, 0);
    this.entry.set(row, 0);
    this.cached.set(row, 0);
    this.previous.set(row, this.#free);
    this.#free = row;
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
  readonly names: LeafNames;
  /** The newest version of each key. */
  readonly rows: Row[];
  /** The newest revision that created or deleted a key of this leaf. */
  countedAt: number;
  /** A deletion of all its keys that the rows don't show yet. */
  deletion: Written | undefined;
}

function leafOf(names: LeafNames, rows: Row[], countedAt: number): Leaf {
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
  readonly #leaves = new LeafList(leafOf(new LeafNames(), [], 0));
  /** Leaves with a `deletion`. Each write settles one, so that the value cache learns which versions are dead. */
  readonly #unsettled: Leaf[] = [];

  constructor(leafKeysMax = 256) {
    this.#leafKeysMax = leafKeysMax;
  }

  get pastVersions(): number {
    return this.rows.size - this.live.keys;
  }

  /** The newest write of a key, which may be a deletion. */
  newest(name: string): Row {
    const { names, rows } = this.#leaf(this.#leaves.search(name));
    const at = names.search(name);
    return names.isAt(at, name) ? (rows[at] ?? noRow) : noRow;
  }

  /** The version of a key in the state at a revision; `noRow`: the key did not exist. */
  find(name: string, revision: number): Row {
    return this.#visible(this.newest(name), revision);
  }

  /** Adds the newest version of a key. @param bytes of its record */
  add(
    name: string,
    version: Indexed,
    bytes: number,
    valueBytes: number = version.value?.length ?? 0,
  ): Row {
    const unsettled = this.#unsettled.pop();
    if (unsettled !== undefined) this.#settle(unsettled);
    const place = this.#leaves.search(name);
    const leaf = this.#leaf(place);
    const at = leaf.names.search(name);
    const previous = leaf.names.isAt(at, name) ? (leaf.rows[at] ?? noRow) : noRow;
    const row = this.rows.add(version, bytes, valueBytes, previous);
    this.bytes += bytes;
    this.#tally(leaf, previous, -1);
    this.#tally(leaf, row, 1);
    if (this.rows.exists(row) !== this.rows.exists(previous)) {
      leaf.countedAt = Math.max(leaf.countedAt, version.revision);
    }
    if (previous !== noRow) leaf.rows[at] = row;
    else {
      leaf.names.insert(at, name);
      leaf.rows.splice(at, 0, row);
      if (leaf.names.length > this.#leafKeysMax) this.#split(place);
      else if (this.#leaves.length > packedFactor * this.#leafKeysMax) leaf.names.packIfDue();
    }
    return row;
  }

  /** Deletes the keys of a range. Their tombstones have no records of their own. */
  deleteRange(range: NameRange & Version): void {
    const { revision, index } = range;
    const deletion = { ...tombstone, revision, index };
    const { first, last } = this.#placesOf(range);
    for (let place = first; place <= last; place += 1) {
      const leaf = this.#leaves.at(place);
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
      this.#addTombstones(leaf, deletion, begin, end);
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
      const { keys, countedAt } = this.#leaves.at(place);
      if (keys === 0 && countedAt <= revision) continue;
      const leaf = this.#leaf(place);
      const { begin, end } = sliceOf(leaf, range);
      for (let at = reverse ? end - 1 : begin; at >= begin && at < end; at += step) {
        const row = this.#visible(leaf.rows[at] ?? noRow, revision);
        if (row !== noRow && !visit(leaf.names.at(at), row)) return;
      }
    }
  }

  /** The middle key of at most so many leaves, each with the number of live keys that it stands for. */
  *sample(most: number): Iterable<readonly [name: string, keys: number]> {
    const stride = Math.ceil(this.#leaves.length / most);
    for (let place = 0; place < this.#leaves.length; place += stride) {
      const { names, keys } = this.#leaves.at(place);
      if (keys > 0) yield [names.at(names.length >> 1), keys * stride];
    }
  }

  /** Looks at single keys only in the first and the last leaf, and in leaves that gained or lost a key after the revision. */
  count(range: NameRange, revision: number): number {
    const { first, last } = this.#placesOf(range);
    let count = 0;
    for (let place = first; place <= last; place += 1) {
      const { keys, countedAt } = this.#leaves.at(place);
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
    let leaves = 0;
    for (const place of this.#places()) {
      for (const [name, newest] of this.#detach(place, entry)) {
        for (let row = rows.oldest(newest); row !== noRow; ) {
          const bytes = rows.bytes.of(row);
          const next = rows.next.of(row);
          pruned.push({ name, entry: rows.entry.of(row), isDeletion: !rows.exists(row), bytes });
          this.bytes -= bytes;
          rows.free(row);
          row = next;
          if (pruned.length === prunedMax) yield pruned.splice(0);
        }
      }
      leaves += 1;
      if (leaves % prunedLeavesMax === 0) yield pruned.splice(0);
    }
    yield pruned;
  }

  /** All versions through an entry, by key and oldest first. Between two of them the index may gain versions, but must lose none. */
  *versionsThrough(entry: number): Iterable<readonly [name: string, row: Row]> {
    const { rows } = this;
    for (const place of this.#places()) {
      const leaf = this.#leaf(place);
      const keys = leaf.rows.map((row, at) => [leaf.names.at(at), row] as const);
      for (const [name, newest] of keys) {
        let row = rows.oldest(newest);
        for (; row !== noRow && rows.entry.of(row) <= entry; row = rows.next.of(row))
          yield [name, row];
      }
    }
  }

  /** The place of each leaf, in order, while leaves are split and removed. */
  *#places(): Iterable<number> {
    for (let from: string | undefined = ''; from !== undefined; ) {
      const place: number = this.#leaves.search(from);
      const bound: string | undefined = this.#leaves.boundAt(place);
      from = bound === undefined ? undefined : `${bound}\0`;
      yield place;
    }
  }

  /** Returns the newest detached row of each key. */
  #detach(place: number, entry: number): ReadonlyMap<string, Row> {
    const { rows } = this;
    const leaf = this.#leaf(place);
    const detached = new Map<string, Row>();
    for (let at = leaf.names.length - 1; at >= 0; at -= 1) {
      let row = leaf.rows[at] ?? noRow;
      while (rows.entry.of(row) > entry) row = rows.previous.of(row);
      if (rows.exists(row)) row = rows.previous.of(row);
      if (row === noRow) continue;
      detached.set(leaf.names.at(at), row);
      const kept = rows.next.of(row);
      rows.next.set(row, noRow);
      if (kept !== noRow) rows.previous.set(kept, noRow);
      else {
        leaf.names.remove(at);
        leaf.rows.splice(at, 1);
      }
    }
    if (leaf.names.length === 0 && place < this.#leaves.length - 1) this.#leaves.remove(place);
    return detached;
  }

  #placesOf({ from, to }: NameRange): { readonly first: number; readonly last: number } {
    const last = to === undefined ? this.#leaves.length - 1 : this.#leaves.search(to);
    return { first: this.#leaves.search(from), last };
  }

  #leaf(place: number): Leaf {
    const leaf = this.#leaves.at(place);
    this.#settle(leaf);
    return leaf;
  }

  #settle(leaf: Leaf): void {
    if (leaf.deletion === undefined) return;
    this.#addTombstones(leaf, leaf.deletion, 0, leaf.rows.length);
    leaf.deletion = undefined;
  }

  #addTombstones(leaf: Leaf, deletion: Written, begin: number, end: number): void {
    for (let at = begin; at < end; at += 1) {
      const row = leaf.rows[at] ?? noRow;
      if (this.rows.exists(row)) leaf.rows[at] = this.rows.add(deletion, 0, 0, row);
    }
  }

  #visible(newest: Row, revision: number): Row {
    const { rows } = this;
    let row = newest;
    while (rows.revision.of(row) > revision) row = rows.previous.of(row);
    return rows.exists(row) ? row : noRow;
  }

  /** Adds a version to the figures of the newest state, or takes it out of them. */
  #tally(leaf: Leaf, row: Row, sign: 1 | -1): void {
    if (!this.rows.exists(row)) return;
    const bytes = sign * this.rows.bytes.of(row);
    const entry = sign * (this.rows.entry.of(row) >>> 0);
    addTo(leaf, sign, bytes, entry);
    addTo(this.live, sign, bytes, entry);
  }

  #split(place: number): void {
    const left = this.#leaf(place);
    const half = left.names.length >>> 1;
    const right = leafOf(left.names.splitOff(half), left.rows.splice(half), left.countedAt);
    for (const row of right.rows) {
      this.#tally(left, row, -1);
      this.#tally(right, row, 1);
    }
    this.#leaves.split(place, left.names.at(half - 1), right);
  }
}

/** The places of a range in a leaf, without the end. */
function sliceOf({ names }: Leaf, { from, to }: NameRange): { begin: number; end: number } {
  return { begin: names.search(from), end: to === undefined ? names.length : names.search(to) };
}
