import { Subject } from 'rxjs';
import { assert } from '../base/assert.js';
import { noBytes } from '../base/bytes.js';
import { afterTurn } from '../base/clock.js';
import { isDamage, KeychainError } from '../base/errors.js';
import { EntryId } from '../gen/keychaindb/v1/log.js';
import { type LogBlock, sameEntry } from './block.js';
import {
  type Collection,
  type DiskSpace,
  del,
  type Page,
  PutInPieces,
  put,
  type ScanRange,
  type StorageEngine,
  type StoredRecord,
  type WriteOp,
} from './engine/engine.js';
import {
  blockKey,
  blockPrefix,
  blocksBetween,
  encodeMarker,
  lastEntry,
  markerKey,
  metaKey,
  numberOf,
  rangeOfPrefix,
  receiptKey,
  versionPrefix,
  versionsBetween,
} from './engine/keys.js';
import { getChecked, putSealed, seal, unseal } from './engine/record.js';
import { encodeHighWater } from './high-water.js';
import { readVersions, type WantedVersion } from './read-versions.js';
import { RecentBlocks } from './recent-blocks.js';
import { encodeStoredBlock, readStoredBlocks, type VersionRecord } from './stored-block.js';

export { type LogBlock, origin, sameEntry } from './block.js';

export const cleanCloseKey = metaKey('clean-close');
/** The end of the newest block that was dropped. */
export const logStartKey = metaKey('log-start');

/** Markers that are kept, of batches without a block or with a cut, so that a missing batch is noticed. */
export const markersMax = 16_384;
/** Blocks that a cursor reads from the disk at a time. It reads no further one once it holds `readBytesMax`. */
const readBlocksMax = 64;
const readBytesMax = 2 << 20;
/** Dropped blocks that one batch deletes. */
const dropBlocksMax = 4_096;

/** The part of the log that one synced batch made durable, in log order. */
export interface DurableBatch {
  /** Blocks that became durable with this batch; none if it carried only a cut or records. */
  readonly blocks: readonly LogBlock[];
  /** Everything up to here is on the disk. */
  readonly synced: EntryId;
}

/** Reads the blocks of a log in order, also those that are not on the disk yet. It gives no more after its place was cut away. */
export interface LogCursor {
  /** Of the last entry that it has given. */
  readonly index: number;
  /** The next block, if it begins before `through`. A promise: the disk is being read; ask again then. Throws and rejects as `read`. */
  next(through: number): LogBlock | Promise<void> | undefined;
  close(): void;
}

/** A reader wants blocks that the log doesn't keep any more. This is no damage. */
export class BlocksDropped extends Error {
  override readonly name = 'BlocksDropped';
}

/** Throws BlocksDropped unless the log has everything after this entry. */
export function refuseDropped({ start }: Pick<EventLog, 'start'>, after: EntryId): void {
  if (after.index >= start.index) return;
  throw new BlocksDropped(
    `the log begins after entry ${start.index}: what follows entry ${after.index} was dropped`,
  );
}

/** Where a stored log begins and ends, and the numbers of its newest marker and receipt. */
export interface LogEnds {
  readonly start: EntryId;
  readonly last: EntryId;
  readonly marker: number;
  readonly receipt: number;
}

/** One atomic write in the making. */
class Batch {
  ops: WriteOp[] = [];
  /** Written before the rest, and not atomically with it. */
  readonly loaded: WriteOp[] = [];
  blocks: LogBlock[] = [];
  /** Blocks on the disk after this entry are deleted; expanded to single deletes when the batch is written. */
  cutAfter: EntryId | undefined;
  /** Blocks on the disk through this entry are dropped; this batch deletes at most `deleteMax` of them. */
  dropThrough: EntryId | undefined;
  deleteMax = dropBlocksMax;
  /** All earlier blocks are deleted; the log goes on after `cutAfter`. */
  isReset = false;
  sync = false;
  /** False: the batch has only records that wait for company. */
  isDue = false;
  /** Most batches have no caller that waits, and need no promise. */
  done: Promise<void> | undefined;
  finish: (() => void) | undefined;
}

/** A reader's place in the log. The log forgets a cursor that has ended. */
interface Cursor {
  position: EntryId;
  /** The next blocks, if they were read from the disk. */
  loaded: LogBlock[];
}

/**
 * The event log of one process, on a StorageEngine: blocks, and any other record beside them in the same atomic batches. One batch
 * is in flight, the next one collects; there are no timers. `openLog` opens a log, and looks for damage first.
 */
export class EventLog {
  /** Every durable batch, in order, after its sync. Errors never: a failed sync ends the process. */
  readonly durable$ = new Subject<DurableBatch>();
  /** Synced batches written since the start, and the entries that they carried. */
  readonly meter = { batches: 0, entries: 0 };
  readonly #engine: StorageEngine;
  readonly #fatal: (error: unknown) => void;
  #start: EntryId;
  #last: EntryId;
  #synced: EntryId;
  /** Number of the newest marker: of a batch without a block, or with a cut. */
  #marker: number;
  /** Number of the newest batch. */
  #receipt: number;
  #collecting: Batch | undefined;
  #inFlight: Batch | undefined;
  #isScheduled = false;
  readonly #recent = new RecentBlocks();
  /** Cuts since the start: blocks that were read before a cut may be gone. */
  #cuts = 0;
  readonly #cursors = new Set<Cursor>();
  #isClosed = false;

  constructor(engine: StorageEngine, found: LogEnds, fatal: (error: unknown) => void) {
    this.#engine = engine;
    this.#start = found.start;
    this.#last = found.last;
    this.#synced = found.last;
    this.#marker = found.marker;
    this.#receipt = found.receipt;
    this.#fatal = fatal;
  }

  /** The end of the newest block that was dropped; `origin` if none was. Every kept block follows this entry. */
  get start(): EntryId {
    return this.#start;
  }

  /** The end of the newest block, durable or not. */
  get last(): EntryId {
    return this.#last;
  }

  /** Everything up to here is on the disk. Invariant: synced.index <= last.index. */
  get synced(): EntryId {
    return this.#synced;
  }

  /** Adds blocks to the collecting batch. The records in `ops` are written atomically with them, and so are their versions. */
  append(
    blocks: readonly LogBlock[],
    ops: readonly WriteOp[] = [],
    versionsOf?: (block: LogBlock) => readonly VersionRecord[],
  ): void {
    const batch = this.#batch(true);
    for (const block of blocks) {
      assert(sameEntry(block.previous, this.#last), 'a block follows the end of the one before', {
        previous: block.previous,
        last: this.#last,
      });
      const versions = versionsOf?.(block) ?? [];
      for (const version of versions) batch.ops.push(putVersion(version));
      batch.ops.push(putSealed(blockKey(block.end.index), encodeStoredBlock(block, versions)));
      batch.blocks.push(block);
      this.#last = block.end;
      this.#recent.add(block, this.#synced.index);
    }
    addRecords(batch.ops, ops);
  }

  /** Removes every block and version after `after`, which must be a block's end, in order with the appends. */
  cut(after: EntryId): void {
    if (sameEntry(after, this.#last)) return;
    const facts = { after, start: this.#start, last: this.#last };
    assert(after.index < this.#last.index, 'a cut makes the log shorter', facts);
    assert(after.index >= this.#start.index, 'what was dropped is not cut', facts);
    const batch = this.#batch(true);
    if (after.index < (batch.cutAfter?.index ?? Infinity)) batch.cutAfter = after;
    batch.ops = batch.ops.filter(({ key }) => {
      const isOfEntry = key[0] === blockPrefix[0] || key[0] === versionPrefix[0];
      return !isOfEntry || numberOf(key) <= after.index;
    });
    this.#forgetAfter(batch, after.index);
    this.#last = after;
    if (this.#synced.index > after.index) this.#synced = after;
  }

  /**
   * Forgets the blocks through `through`, a block's end that is on the disk. Does nothing if `through` is at or before `start`.
   * The same batch deletes at most `deleteMax` of the blocks: the others are never read, and may be deleted at leisure.
   */
  drop(through: EntryId, deleteMax = dropBlocksMax): void {
    if (through.index <= this.#start.index) return;
    const synced = this.#synced;
    assert(through.index <= synced.index, 'what is dropped is on the disk', { through, synced });
    const batch = this.#batch(true);
    batch.dropThrough = through;
    batch.deleteMax = deleteMax;
    this.#start = through;
  }

  /** Forgets every block, for a state that came from elsewhere: the log goes on after `to`, atomically with the records of the batch. */
  reset(to: EntryId): void {
    const batch = this.#batch(true);
    batch.ops = batch.ops.filter(({ key }) => key[0] !== blockPrefix[0]);
    batch.cutAfter = to;
    batch.dropThrough = to;
    batch.isReset = true;
    this.#forgetAfter(batch, -1);
    this.#start = to;
    this.#last = to;
    this.#synced = to;
  }

  /**
   * Adds records to the collecting batch. Without `sync` they go with the next synced batch, or unsynced when the disk is idle. With
   * `waits` they cause no write of their own until `settled` is called.
   */
  record(
    ops: readonly WriteOp[],
    options: { readonly sync: boolean; readonly waits?: boolean },
  ): void {
    addRecords(this.#batch(options.sync, options.waits !== true).ops, ops);
  }

  /**
   * As an unsynced `record`, for the versions of a store that does not count yet (`StorageEngine.load`). They may overtake records
   * that are not settled. They need no receipt: only the write-ahead log loses batches, and they leave it before the next receipt.
   */
  load(ops: readonly WriteOp[]): void {
    const batch = this.#batch(false);
    addRecords(this.#engine.load === undefined ? batch.ops : batch.loaded, ops);
  }

  /** Resolves when everything handed over before the call has been written, and synced if a sync was asked for. */
  settled(): Promise<void> {
    const batch = this.#collecting ?? this.#inFlight;
    if (batch === undefined) return Promise.resolve();
    if (!batch.isDue) this.#wake();
    batch.isDue = true;
    batch.done ??= new Promise((resolve) => {
      batch.finish = resolve;
    });
    return batch.done;
  }

  /** Durable blocks after `after` (a block's end), oldest first, checked; ends at `synced`. Throws CORRUPT and BlocksDropped. */
  async *read(after: EntryId): AsyncIterable<LogBlock> {
    const cursor: Cursor = { position: after, loaded: [] };
    const end = this.#synced.index;
    this.#cursors.add(cursor);
    try {
      while (
        this.#cursors.has(cursor) &&
        cursor.position.index < Math.min(end, this.#synced.index)
      ) {
        const block = this.#advance(cursor);
        if (block === undefined) await this.#load(cursor);
        else if (block.end.index <= end) yield block;
      }
    } finally {
      this.#cursors.delete(cursor);
    }
  }

  /** @param after the end of a block */
  cursor(after: EntryId): LogCursor {
    const cursor: Cursor = { position: after, loaded: [] };
    if (!this.#isClosed) this.#cursors.add(cursor);
    return {
      get index() {
        return cursor.position.index;
      },
      next: (through) => {
        const isAtEnd = cursor.position.index >= Math.min(through, this.#last.index);
        if (isAtEnd || !this.#cursors.has(cursor)) return undefined;
        return this.#advance(cursor) ?? this.#load(cursor);
      },
      close: () => this.#cursors.delete(cursor),
    };
  }

  /** The collecting batch is written after this turn, so that all writes of a turn go in one batch. */
  #wake(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    afterTurn(this.#run);
  }

  /** The durable block that ends at this index; undefined if there is none. */
  async blockEndingAt(index: number): Promise<LogBlock | undefined> {
    const block = await this.blockOf(index);
    return block?.end.index === index ? block : undefined;
  }

  /** The durable block with the entry at this index; undefined if the log does not have the entry. Throws CORRUPT. */
  async blockOf(index: number): Promise<LogBlock | undefined> {
    const [block] = await this.#readBlocks(index - 1, () => this.#last.index, 1);
    return block !== undefined && block.previous.index < index ? block : undefined;
  }

  /** The next blocks after an entry, through an index, as the disk has them; none if there are none. Throws CORRUPT and BlocksDropped. */
  async readFromDisk(after: EntryId, through: number, limit = readBlocksMax): Promise<LogBlock[]> {
    const blocks = await this.#readBlocks(after.index, () => through, limit);
    refuseDropped(this, after);
    return blocks;
  }

  /** A checked record; undefined if there is none. Throws CORRUPT. Doesn't see the collecting batch. */
  get(key: Uint8Array): Promise<Uint8Array | undefined> {
    return getChecked(this.#engine, key);
  }

  /**
   * As `get`, for many version records. Waits for those that are not synced yet: until then, the disk may hold the record of an entry
   * that was cut, under the same key and with a valid checksum.
   */
  getVersions(
    wanted: readonly WantedVersion[],
    mayScan: boolean,
  ): Promise<(Uint8Array | undefined)[]> {
    const read = () => readVersions(this.#engine, wanted, mayScan);
    const isSynced = wanted.every(({ key }) => numberOf(key) <= this.#synced.index);
    return isSynced ? read() : this.settled().then(read);
  }

  /** Checked records under a prefix, or from one prefix through another, as they were when the scan began. */
  async *scan(prefix: Uint8Array, through = prefix): AsyncIterable<StoredRecord> {
    for await (const page of this.sealedPages(rangeOfPrefix(prefix, through))) {
      for (const [key, sealed] of page) yield [key, unseal(key, sealed)];
    }
  }

  /** The records of a range, page by page, as they were when the first page was asked for. The caller unseals them. */
  sealedPages(range: ScanRange): AsyncIterable<Page> {
    return this.#engine.pages(range);
  }

  /** Gives the disk back what deleted records of a range need. */
  async reclaim(range: ScanRange): Promise<void> {
    await this.#engine.reclaim?.(range);
  }

  /** As `StorageEngine.collect`. */
  async collect(collection: Collection): Promise<void> {
    await this.#engine.collect?.(collection);
  }

  /** As `StorageEngine.blobBytes`. */
  get blobBytes(): number {
    return this.#engine.blobBytes ?? 0;
  }

  /** As `StorageEngine.verify`. */
  async verify(range: ScanRange, rest?: () => Promise<void>): Promise<void> {
    await this.#engine.verify?.(range, rest);
  }

  /** As `StorageEngine.damage`. */
  get damage(): string | undefined {
    return this.#engine.damage;
  }

  /** Undefined: the engine does not know. */
  space(): DiskSpace | undefined {
    return this.#engine.space?.();
  }

  /** Writes everything that was handed over, and ends the log; the engine stays open for its next user. */
  async release(): Promise<void> {
    if (this.#isClosed) return;
    await this.settled();
    this.#isClosed = true;
    this.#endCursorsAfter(-1);
    this.durable$.complete();
  }

  /** As `release`, marks the end as clean, and closes the engine. */
  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#batch(true).ops.push(putSealed(cleanCloseKey, EntryId.encode(this.#last).finish()));
    await this.release();
    await this.#engine.close();
  }

  #batch(sync: boolean, isDue = true): Batch {
    assert(!this.#isClosed, 'a closed log takes nothing');
    this.#collecting ??= new Batch();
    this.#collecting.sync ||= sync;
    this.#collecting.isDue ||= isDue;
    if (isDue) this.#wake();
    return this.#collecting;
  }

  #forgetAfter(batch: Batch, index: number): void {
    batch.blocks = batch.blocks.filter(({ end }) => end.index <= index);
    this.#cuts += 1;
    this.#recent.cutAfter(Math.max(0, index));
    this.#endCursorsAfter(index);
  }

  #endCursorsAfter(index: number): void {
    for (const cursor of this.#cursors) {
      cursor.loaded = [];
      if (cursor.position.index > index) this.#cursors.delete(cursor);
    }
  }

  readonly #run = (): void => {
    this.#isScheduled = false;
    const batch = this.#collecting;
    if (batch?.isDue !== true || this.#inFlight !== undefined) return;
    this.#collecting = undefined;
    this.#inFlight = batch;
    const end = this.#last;
    const written =
      batch.cutAfter === undefined && batch.dropThrough === undefined && batch.loaded.length === 0
        ? this.#write(batch, batch.ops)
        : this.#writeInSteps(batch);
    // After a failure nothing is ever acknowledged: the batch stays in flight.
    written.then(() => this.#finish(batch, end), this.#fatal);
  };

  async #writeInSteps(batch: Batch): Promise<void> {
    if (batch.loaded.length > 0) await this.#engine.load?.(batch.loaded);
    const ops = (await this.#deletions(batch)).concat(batch.ops);
    if (ops.length > 0 || batch.sync) await this.#write(batch, ops);
  }

  /**
   * A lost batch without blocks would leave no gap in the log, but its marker leaves a gap. A marker also names a cut, so that a log
   * that was cut on purpose is not taken for one that has lost data.
   *
   * Each batch also replaces the receipt of the batch before it by its own. If the engine loses a batch in the middle, an old receipt
   * stays for ever, even after the blocks around the hole are dropped.
   */
  #write({ blocks, cutAfter, sync }: Batch, ops: WriteOp[]): Promise<void> {
    if (blocks.length === 0 || cutAfter !== undefined) {
      this.#marker += 1;
      ops.push(putSealed(markerKey(this.#marker), encodeMarker(cutAfter)));
      if (this.#marker > markersMax) ops.push(del(markerKey(this.#marker - markersMax)));
    }
    ops.push(del(receiptKey(this.#receipt)));
    this.#receipt += 1;
    ops.push(putSealed(receiptKey(this.#receipt), noBytes));
    return this.#engine.write(ops, { sync });
  }

  async #deletions({ cutAfter, dropThrough, deleteMax, isReset }: Batch): Promise<WriteOp[]> {
    const ops: WriteOp[] = [];
    const ranges: ScanRange[] = [];
    if (dropThrough !== undefined) {
      ops.push(putSealed(logStartKey, EntryId.encode(dropThrough).finish()));
      // Blocks that aren't deleted now lie before the log's start: they are never read, and a later drop deletes them.
      if (deleteMax > 0) ranges.push({ ...blocksBetween(0, dropThrough.index), limit: deleteMax });
    }
    if (cutAfter !== undefined) {
      ranges.push(blocksBetween(cutAfter.index, lastEntry));
      // The caller of a reset deletes the versions: they may be too many for one batch.
      if (!isReset) ranges.push(versionsBetween(cutAfter.index, lastEntry));
    }
    for (const range of ranges) {
      for await (const [key] of this.#engine.scan({ ...range, ignoresValues: true }))
        ops.push(del(key));
    }
    return ops;
  }

  #finish(batch: Batch, end: EntryId): void {
    this.#inFlight = undefined;
    this.#wake();
    batch.finish?.();
    // A reset that came since then replaces everything in this batch.
    if (!batch.sync || this.#collecting?.isReset === true) return;
    // A cut that came since then may have made the log shorter than this batch.
    const cut = this.#collecting?.cutAfter;
    const synced = cut !== undefined && cut.index < end.index ? cut : end;
    this.#synced = synced;
    this.meter.batches += 1;
    for (const block of batch.blocks) this.meter.entries += block.entries.length;
    try {
      this.#engine.writeHighWater(encodeHighWater({ entry: end, marker: this.#marker }));
    } catch {
      // A lost rewrite only makes the file prove less.
    }
    const blocks = batch.blocks.filter((block) => block.end.index <= synced.index);
    this.durable$.next({ blocks, synced });
  }

  /** Moves a cursor over its next block. Undefined: only the disk has that block. */
  #advance(cursor: Cursor): LogBlock | undefined {
    const { position } = cursor;
    refuseDropped(this, position);
    const block = cursor.loaded.shift() ?? this.#recent.after(position.index);
    if (block === undefined) return undefined;
    if (!sameEntry(block.previous, position)) {
      const what = `block ${block.end.index} follows ${block.previous.index}, not ${position.index}`;
      throw new KeychainError('CORRUPT', `the log has a gap: ${what}`);
    }
    cursor.position = block.end;
    return block;
  }

  async #load(cursor: Cursor): Promise<void> {
    const cuts = this.#cuts;
    const after = cursor.position;
    const blocks = await this.#readBlocks(after.index, () => this.#synced.index, readBlocksMax);
    refuseDropped(this, after);
    if (cuts !== this.#cuts) return;
    if (blocks.length === 0) {
      throw new KeychainError('CORRUPT', `the log has a gap: nothing follows entry ${after.index}`);
    }
    cursor.loaded = blocks;
  }

  /**
   * The first blocks that end after one entry and through another; none if that entry was dropped. A block and its values are read
   * one after the other, so a cut or a drop in between looks like damage: then they are read again.
   */
  async #readBlocks(after: number, through: () => number, limit: number): Promise<LogBlock[]> {
    while (after >= this.#start.index) {
      const cuts = this.#cuts;
      const isCutting = (this.#collecting?.cutAfter ?? this.#inFlight?.cutAfter) !== undefined;
      try {
        const range = { ...blocksBetween(after, through()), limit };
        return await readStoredBlocks(this.#engine, range, readBytesMax);
      } catch (error) {
        const isOvertaken = isCutting || cuts !== this.#cuts || after < this.#start.index;
        if (!isDamage(error) || !isOvertaken) throw error;
        await this.settled();
      }
    }
    return [];
  }
}

function putVersion(owner: VersionRecord): WriteOp {
  const { key, pieces } = owner;
  if (pieces !== undefined) return new PutInPieces(key, pieces, owner);
  return { type: 'put', key, value: owner.sealed, owner };
}

function addRecords(to: WriteOp[], ops: readonly WriteOp[]): void {
  for (const op of ops) {
    to.push(op.type === 'put' ? put(op.key, op.sealed ?? seal(op.key, op.value)) : op);
  }
}
