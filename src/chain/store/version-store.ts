import { copyOf, fromMapKey, lengthOf, toMapKey } from '../../base/bytes.js';
import { KeychainError, leaveDamage } from '../../base/errors.js';
import { RunningReads } from '../../base/running-reads.js';
import type { Version } from '../../gen/keychaindb/v1/log.js';
import type { SavedIndex } from '../../gen/keychaindb/v1/store.js';
import { type BlobAddress, del, put, type WriteOp } from '../../log/engine/engine.js';
import {
  indexChunksOf,
  indexPrefix,
  lastEntry,
  metaKey,
  numberOf,
  parseVersionKey,
  rangeDeletionKey,
  rangeOfPrefix,
  versionKey,
  versionKeys,
  versionsBetween,
} from '../../log/engine/keys.js';
import { checksumBytes, nameOf, unseal } from '../../log/engine/record.js';
import type { Store } from '../../log/open-log.js';
import type { WantedVersion } from '../../log/read-versions.js';
import type { NameRange } from '../../model/operations/key-range.js';
import type { KeyValue } from '../../model/operations/key-value.js';
import { tombstone } from '../ledger/fold.js';
import type { StagedVersion } from '../ledger/ledger.js';
import { deleteRecords } from './base.js';
import { KeyIndex } from './key-index.js';
import { readWatermark } from './node-store.js';
import { isUsable, loadIndex, recordSaved, type Saving, saveIndex } from './saved-index.js';
import { ValueCache } from './value-cache.js';
import { Figures, type Ticket } from './version-figures.js';
import { decodeRangeDeletion, decodeVersion, recordOf, valueEndOf } from './version-record.js';

/** Figures of the newest state, stored with the watermark. An iterator skips damaged parts of a table without an error. */
const tallyKey = metaKey('version-tally');

/** A key and its version. */
export type Located = readonly [name: string, version: Figures];

/**
 * Why values are read. Those of a list are cached only if all values fit: they would push more useful ones out. Those of a snapshot
 * are never cached: no client has asked for them, and a growing cache causes full garbage collections. A comparison of
 * replicas must see what the keyspace holds (R18), so it uses no cache, no scan and no blob address.
 */
export type Purpose = 'key' | 'list' | 'snapshot' | 'comparison';

interface VersionStoreOptions {
  /** Limit of the value cache; 0: no value is kept in memory. */
  readonly cacheBytes: number;
  readonly pageBytes?: number | undefined;
}

/** Milliseconds for which a page of a list holds its state. */
export const holdMs = 60_000;

/** The states that lists are reading: for each second of the last minute, the oldest one. */
class Holds {
  readonly #revisions = new Map<number, number>();
  /** R37: the oldest revision that the archive needs. It is asked each time, so that this hold can end at once. */
  ofArchive = (): number => Infinity;

  add(revision: number, now: number): void {
    const second = Math.ceil(now / 1_000) * 1_000;
    this.#revisions.set(second, Math.min(revision, this.#revisions.get(second) ?? revision));
    for (const at of this.#revisions.keys()) if (at < now - holdMs) this.#revisions.delete(at);
  }

  /** The oldest revision that was read since a time; Infinity: none was. */
  oldest(since: number): number {
    const ofLists = [...this.#revisions].flatMap(([at, read]) => (at >= since ? read : []));
    return Math.min(this.ofArchive(), ...ofLists);
  }
}

/**
 * The committed versions of all keys (R14, R20): their index, their cached values, and their records in the log. A version never
 * changes, so a loaded value can't be stale.
 */
export class VersionStore {
  index: KeyIndex;
  readonly holds = new Holds();
  hits = 0;
  misses = 0;
  readonly #store: Store;
  readonly #options: VersionStoreOptions;
  #cache: ValueCache;
  /** The keys of the records that delete ranges, oldest first. */
  #rangeDeletions: Uint8Array[] = [];
  #saved: SavedIndex | undefined;
  /** Versions of the saved index that sweeps have deleted since. */
  #swept = 0;
  /** Bytes of the records that were added since the saved index. */
  #addedBytes = 0;
  #pastDamage: { readonly damage: string; readonly before: number } | undefined;
  readonly #loads = new RunningReads();

  constructor(store: Store, options: VersionStoreOptions) {
    this.#store = store;
    this.#options = options;
    [this.index, this.#cache] = emptyIndex(options);
  }

  /** Bytes of the value cache. */
  get bytes(): number {
    return this.#cache.bytes;
  }

  /** As `ValueCache.fit`. */
  fitCache(isMemoryShort: boolean): void {
    this.#cache.fit(isMemoryShort);
  }

  /** Forgets all versions: the content of the store is being replaced. */
  clear(): void {
    [this.index, this.#cache] = emptyIndex(this.#options);
    this.#rangeDeletions = [];
    this.#saved = undefined;
    this.#addedBytes = 0;
    this.#pastDamage = undefined;
  }

  /**
   * Builds index and cache from the saved index, and the records after it through the stored watermark. A damaged record becomes a
   * version that can't be read, so that the last copy of the data still serves its other keys. Returns the first such damage, or that
   * of a table. Throws CORRUPT if records are missing.
   */
  async open(watermark: number): Promise<string | undefined> {
    this.clear();
    const loading = this.index;
    const saved = await loadIndex(this.#store, loading, watermark).catch(leaveDamage);
    if (loading !== this.index) throw replaced();
    if (saved === undefined) this.clear();
    this.#saved = saved;
    this.#rangeDeletions = [...(saved?.rangeDeletions ?? [])];
    const { index } = this;
    this.#swept = (saved?.versions ?? 0) - index.versions;
    const unsaved = versionsBetween(saved?.entry ?? 0, watermark);
    const ofTables = await this.#store.records
      .verify(unsaved)
      .then(() => undefined, messageOfDamage);
    let damage: string | undefined;
    let revision = saved?.revision ?? 0;
    for await (const page of this.#store.records.sealedPages(unsaved)) {
      if (index !== this.index) throw replaced();
      for (const [key, sealed, address] of page) {
        const { entry, name, isDeletion, isRange } = parseVersionKey(key);
        let record: Uint8Array;
        try {
          record = unseal(key, sealed);
        } catch (error) {
          if (isRange) throw error;
          damage ??= KeychainError.from(error).message;
          // The records of a snapshot do not lie in the order of their revisions.
          const [newest] = index.history(name);
          const known = { revision: Math.max(revision, newest?.revision ?? 0), index: entry };
          index.add(name, Figures.of({ ...tombstone, ...known, version: isDeletion ? 0 : 1 }, 0));
          continue;
        }
        if (isRange) this.deleteRange(decodeRangeDeletion(record, entry));
        else revision = this.add(name, entry, record, address).revision;
      }
    }
    const stored = await this.#store.records.get(tallyKey);
    const expected = stored === undefined ? '' : toMapKey(stored);
    if (expected.startsWith(`${watermark} `) && expected !== tallyOf(index, watermark)) {
      const what = `records of versions through entry ${watermark} are missing`;
      throw new KeychainError('CORRUPT', what);
    }
    if (ofTables === undefined) return damage;
    // Only the tally shows that the scan has found the newest version of each key.
    if (!expected.startsWith(`${watermark} `)) throw new KeychainError('CORRUPT', ofTables);
    const before = Math.max(revision, (await readWatermark(this.#store.records)).revision);
    this.#pastDamage = { damage: ofTables, before };
    return damage ?? ofTables;
  }

  /** The error for a read at this revision, if the start has met damage that may hide a version of it. */
  whyUnreadable(revision: number): KeychainError | undefined {
    const { damage, before = 0 } = this.#pastDamage ?? {};
    if (revision >= before) return undefined;
    const message = `${damage}. Revisions before ${before} may lack versions, and are not served; later ones are`;
    return new KeychainError('CORRUPT', message);
  }

  /** Takes the record of the newest version of a key: at a start, or from a snapshot. */
  add(name: string, entry: number, record: Uint8Array, address: BlobAddress = 0): Figures {
    const { value, createRevision, modRevision, version, lease } = decodeVersion(record, entry);
    const written = { revision: modRevision, index: entry, value, createRevision, version, lease };
    const figures = Figures.of(written, record.length);
    figures.address = address;
    // In a full cache each value would only push another one out.
    if (version > 0 && this.#cache.holdsAll) figures.ticket = this.#cache.put(record);
    this.index.add(name, figures);
    this.#addedBytes += record.length;
    return figures;
  }

  /** The number of versions that a start would read from their records, or skip in the saved index. */
  get unsaved(): number {
    // An index that may lack versions is not saved, so that every start meets the damage.
    if (this.#pastDamage !== undefined) return 0;
    const [saved, size] = [this.#valid, this.index.versions];
    if (saved === undefined) return size;
    // A start reads the record of each added version, and skips each swept one.
    const added = size - (saved.versions - this.#swept);
    return added + this.#swept;
  }

  /** The bytes of the records that a start would read, at most. */
  get unsavedBytes(): number {
    if (this.#pastDamage !== undefined) return 0;
    return Math.min(this.index.bytes, this.#valid === undefined ? Infinity : this.#addedBytes);
  }

  /** The entry through which the index is saved; undefined: a start would read all records. */
  get savedThrough(): number | undefined {
    return this.#valid?.entry;
  }

  get #valid(): SavedIndex | undefined {
    return isUsable(this.#saved, this.#store.log) ? this.#saved : undefined;
  }

  /** No sweep may run meanwhile. */
  async save(saving: Saving): Promise<void> {
    if (this.#pastDamage !== undefined) return;
    const [index, addedBytes] = [this.index, this.#addedBytes];
    const ranges = this.#rangeDeletions.filter((key) => numberOf(key) <= saving.entry);
    const saved = await saveIndex(this.#store, index, ranges, saving);
    if (index !== this.index || saved === undefined) return;
    this.#saved = saved;
    this.#swept = 0;
    this.#addedBytes -= addedBytes;
  }

  /** Deletes the copies of the index that no start would use, also unfinished ones. Returns their bytes. */
  async deleteOldCopies(goesOn: Saving['goesOn']): Promise<number> {
    const all = rangeOfPrefix(indexPrefix);
    const kept = rangeOfPrefix(indexChunksOf(this.savedThrough ?? lastEntry));
    const older = await deleteRecords(this.#store.records, { gte: all.gte, lt: kept.gte }, goesOn);
    return older + (await deleteRecords(this.#store.records, { gte: kept.lt, lt: all.lt }, goesOn));
  }

  /** The record that lets the next start check its index; it belongs into the batch of the watermark. */
  recordTally(watermark: number): WriteOp {
    return put(tallyKey, fromMapKey(tallyOf(this.index, watermark)));
  }

  /** Takes a committed write. Its record went to the log with its block. */
  commit(key: Uint8Array, version: StagedVersion, name = toMapKey(key)): void {
    const { index } = this;
    if (version.value === undefined && index.find(name) === undefined) return;
    const record = recordOf(key, version);
    const pieces = record.pieces?.slice(0, -1) ?? [record.bytes];
    const bytes = lengthOf(pieces);
    const figures = Figures.of(version, bytes);
    this.#addedBytes += bytes;
    figures.address = record.address;
    if (figures.exists) figures.ticket = this.#cache.put(...pieces);
    index.add(name, figures);
  }

  deleteRange(deletion: NameRange & Version): void {
    this.index.deleteRange(deletion);
    this.#rangeDeletions.push(rangeDeletionKey(deletion.index, fromMapKey(deletion.from)));
  }

  /** Throws CORRUPT if the record of a version was damaged at the start. */
  refuseDamaged(name: string, version: Figures): void {
    if (version.isDamaged) throw withRemedy(damaged(name, version.entry, 'is damaged'));
  }

  isCached(ticket: Ticket): boolean {
    return this.#cache.has(ticket);
  }

  /** A part of a record, if that is in memory. Copy its bytes before anything else is committed or loaded. */
  cachedRecord(ticket: Ticket, start: number, end: number): Uint8Array | undefined {
    const record = this.#cache.find(ticket, start, end);
    if (record !== undefined) this.hits += 1;
    return record;
  }

  /** A version with a copy of its value, if the value is in memory. */
  cachedObject(version: Figures): KeyValue | undefined {
    const end = valueEndOf(version.bytes, version.lease);
    const value = this.cachedRecord(version.ticket, end - version.valueBytes, end);
    return value && version.describe(copyOf(value));
  }

  async object(name: string, version: Figures, purpose: Purpose = 'key'): Promise<KeyValue> {
    const cached = purpose === 'comparison' ? undefined : this.cachedObject(version);
    return cached ?? ((await this.load([[name, version]], purpose, decodeVersion))[0] as KeyValue);
  }

  async objects(located: readonly Located[], purpose: Purpose): Promise<readonly KeyValue[]> {
    const cached =
      purpose === 'comparison' ? [] : located.map(([, each]) => this.cachedObject(each));
    const missing = located.filter((_, at) => cached[at] === undefined);
    const loaded = (await this.load(missing, purpose, decodeVersion)).reverse();
    return located.map((_, at) => cached[at] ?? (loaded.pop() as KeyValue));
  }

  /** Reads the records of puts that the index has now from the disk, and maps them by `take`. A sweep waits for the read. Throws CORRUPT. */
  async load<T>(
    located: readonly Located[],
    purpose: Purpose,
    take: (record: Uint8Array, entry: number, at: number) => T,
  ): Promise<T[]> {
    if (located.length === 0) return [];
    const { index } = this;
    const wanted = located.map(([name, { entry, bytes, address }]) => ({
      key: versionKey(entry, keyOf(name), false),
      length: bytes + checksumBytes,
      address: purpose === 'comparison' ? 0 : address,
    }));
    if (purpose !== 'comparison') this.misses += located.length;
    const records = await this.#read(wanted, purpose);
    if (index !== this.index) throw replaced();
    const isCached = purpose === 'key' || (purpose === 'list' && this.#cache.mayHoldAll);
    return located.map(([name, { entry, bytes, address }], at) => {
      const [record, found = 0] = [records[at], wanted[at]?.address];
      if (record === undefined) throw withRemedy(damaged(name, entry, 'is missing'));
      const isNews = isCached || found !== address;
      if (isNews && bytes === record.length)
        this.#remember(name, entry, found, isCached ? record : undefined);
      return take(record, entry, at);
    });
  }

  /** Notes where a read has found a version, and caches its record. Meanwhile another read may have done so, or a sweep removed it. */
  #remember(name: string, entry: number, address: BlobAddress, record?: Uint8Array): void {
    const cache = this.#cache;
    this.index.update(name, entry, (version, isNewest) => {
      version.address = address;
      if (record === undefined || cache.has(version.ticket)) return;
      version.ticket = cache.putMissed(record);
      if (!isNewest) cache.replaced(version.ticket);
    });
  }

  async #read(
    wanted: readonly WantedVersion[],
    purpose: Purpose,
  ): Promise<(Uint8Array | undefined)[]> {
    const mayScan = purpose === 'list' || purpose === 'snapshot';
    const group = this.#loads.begin();
    try {
      const records = await this.#store.records.getVersions(wanted, mayScan);
      if (!records.includes(undefined)) return records;
      // The versions of a block that a start has found in the log may still wait for their batch.
      await this.#store.records.settled();
      return await this.#store.records.getVersions(wanted, mayScan);
    } catch (error) {
      throw withRemedy(error);
    } finally {
      this.#loads.end(group);
    }
  }

  /**
   * Deletes the versions that only states before an entry show; the log must begin after that entry. Each step deletes a batch, and
   * yields its bytes. The versions of a key go oldest first, and the deletions of ranges last: otherwise a crash could bring a deleted
   * key back.
   */
  async *sweep(entry: number): AsyncGenerator<number, void> {
    const { index } = this;
    for (const pruned of index.prune(entry)) {
      const keys = versionKeys(pruned);
      await this.#loads.ended();
      if (index !== this.index) return;
      this.#swept += pruned.length;
      await this.#delete(keys);
      yield pruned.reduce((sum, { bytes }) => sum + bytes, 0);
    }
    if (index !== this.index) return;
    const ranges = this.#rangeDeletions.filter((key) => numberOf(key) <= entry);
    this.#rangeDeletions.splice(0, ranges.length);
    await this.#delete(ranges);
    const saved = this.#valid;
    if (saved !== undefined && this.#swept > 0)
      await recordSaved(this.#store.records, { ...saved, sweptThrough: entry });
  }

  async #delete(keys: readonly Uint8Array[]): Promise<void> {
    if (keys.length === 0) return;
    this.#store.records.write(keys.map(del), { sync: false });
    await this.#store.records.settled();
  }

  /** The version that a later write has replaced; undefined: it was swept, or damaged at the start. A promise: the disk is being read. Rejects with CORRUPT. */
  replacedObject(
    name: string,
    replaced: Version,
  ): KeyValue | undefined | Promise<KeyValue | undefined> {
    const version = this.index.writtenBy(name, replaced.index);
    if (version === undefined) {
      const unreadable = this.whyUnreadable(replaced.revision);
      return unreadable && Promise.reject(unreadable);
    }
    if (version.isDamaged) return undefined;
    return this.cachedObject(version) ?? this.object(name, version, 'list');
  }
}

function emptyIndex({ cacheBytes, pageBytes }: VersionStoreOptions): [KeyIndex, ValueCache] {
  const index = new KeyIndex({ pageBytes, replaced: (ticket) => cache.replaced(ticket) });
  const cache: ValueCache = new ValueCache(index.live, cacheBytes);
  return [index, cache];
}

/** As `fromMapKey`, but cheaper: the bytes lie in Node's pool. */
export function keyOf(name: string): Uint8Array {
  return Buffer.from(name, 'latin1');
}

function messageOfDamage(error: unknown): string {
  return leaveDamage(error) ?? KeychainError.from(error).message;
}

function tallyOf({ live }: KeyIndex, watermark: number): string {
  return `${watermark} ${live.keys} ${live.entrySum}`;
}

export function damaged(name: string, entry: number, how: string): KeychainError {
  const record = nameOf(versionKey(entry, fromMapKey(name), false));
  return new KeychainError('CORRUPT', `record ${record} ${how}`, { record });
}

/** Tells the user what to do about the damaged record of a key. Other errors pass. */
function withRemedy(thrown: unknown): unknown {
  const { reason, message, metadata } = KeychainError.from(thrown);
  if (reason !== 'CORRUPT' || metadata['record'] === undefined) return thrown;
  const remedy = 'if no other server has a copy, overwrite or delete this key, or restore a backup';
  return new KeychainError(reason, `${message}: ${remedy}`, { ...metadata, remedy });
}

/** A snapshot replaces the data of this node. Only a local read can meet this: a serving node never gets one (R17). */
export function replaced(): KeychainError {
  return new KeychainError('NOT_SERVING', 'the data of this node is being replaced');
}
