import { Subject } from 'rxjs';
import { assert } from '../base/assert.js';
import { KeychainError } from '../base/errors.js';
import { EntryId } from '../gen/keychaindb/v1/log.js';
import type { DiskSpace, Page, ScanRange, StorageEngine, WriteOp } from './engine.js';
import {
  type DurableBatch,
  type EventLog,
  isDamage,
  type LiveReader,
  type LogBlock,
  refuseDropped,
  sameEntry,
  type VersionRecord,
} from './event-log.js';
import type { HighWater } from './high-water.js';
import {
  blockIndexOf,
  blockKey,
  blockPrefix,
  encodeMarker,
  endOfPrefix,
  markerKey,
  metaKey,
  parseVersionKey,
  versionPrefix,
  versionsBetween,
} from './keys.js';
import { dropBlocksMax, markersMax, readBlocksMax, readBytesMax } from './limits.js';
import { RecentBlocks } from './recent-blocks.js';
import { seal, unseal } from './record.js';
import { decodeStoredBlock, encodeStoredBlock, versionsIn } from './stored-block.js';

export const cleanCloseKey = metaKey('clean-close');
/** The end of the newest block that was dropped. */
export const logStartKey = metaKey('log-start');

/** The ends of the log, as found at opening. */
export interface LogStart {
  /** The end of the newest block that was dropped. */
  readonly start: EntryId;
  readonly last: EntryId;
  /** Number of the newest marker (a batch without a block, or with a cut). */
  readonly marker: number;
}

/** One atomic write in the making. */
class Batch {
  ops: WriteOp[] = [];
  blocks: LogBlock[] = [];
  /** Blocks on the disk after this entry are deleted; expanded to single deletes when the batch is written. */
  cutAfter: EntryId | undefined;
  /** Blocks on the disk through this entry are dropped; this batch deletes at most `deleteMax` of them. */
  dropThrough: EntryId | undefined;
  deleteMax = dropBlocksMax;
  /** All earlier blocks are deleted; the log goes on after `cutAfter`. */
  isReset = false;
  sync = false;
  end: EntryId;
  readonly done: Promise<void>;
  finish: () => void = () => undefined;

  constructor(end: EntryId) {
    this.end = end;
    this.done = new Promise((resolve) => {
      this.finish = resolve;
    });
  }
}

/** EventLog on a StorageEngine. Opened by `openLog`, which looks for damage first. */
export class DurableLog implements EventLog {
  readonly durable$ = new Subject<DurableBatch>();
  readonly meter = { batches: 0, entries: 0 };
  readonly #engine: StorageEngine;
  readonly #highWater: HighWater;
  readonly #fatal: (error: unknown) => void;
  #start: EntryId;
  #last: EntryId;
  #synced: EntryId;
  #collecting: Batch | undefined;
  #inFlight: Batch | undefined;
  #scheduled = false;
  #marker: number;
  readonly #recent = new RecentBlocks();
  /** Cuts since the start: blocks that were read before a cut may be gone. */
  #cuts = 0;
  readonly #cursors = new Set<Cursor>();
  #closed = false;

  constructor(
    engine: StorageEngine,
    highWater: HighWater,
    start: LogStart,
    fatal: (error: unknown) => void,
  ) {
    this.#engine = engine;
    this.#highWater = highWater;
    this.#start = start.start;
    this.#last = start.last;
    this.#synced = start.last;
    this.#marker = start.marker;
    this.#fatal = fatal;
  }

  get start(): EntryId {
    return this.#start;
  }

  get last(): EntryId {
    return this.#last;
  }

  get synced(): EntryId {
    return this.#synced;
  }

  append(
    blocks: readonly LogBlock[],
    ops: readonly WriteOp[] = [],
    versionsOf?: (block: LogBlock) => readonly VersionRecord[],
  ): void {
    const batch = this.#batch();
    for (const block of blocks) {
      assert(sameEntry(block.previous, this.#last), 'a block follows the end of the one before', {
        previous: block.previous,
        last: this.#last,
      });
      const versions = versionsOf?.(block) ?? [];
      for (const { key, bytes } of versions) {
        batch.ops.push({ type: 'put', key, value: seal(key, bytes) });
      }
      const key = blockKey(block.end.index);
      batch.ops.push({ type: 'put', key, value: seal(key, encodeStoredBlock(block, versions)) });
      batch.blocks.push(block);
      this.#last = block.end;
      this.#recent.add(block, this.#synced.index);
    }
    batch.end = this.#last;
    batch.sync = true;
    this.#add(batch, ops);
    for (const cursor of this.#cursors) if (cursor.ahead !== undefined) cursor.move();
  }

  cut(after: EntryId): void {
    if (sameEntry(after, this.#last)) return;
    assert(after.index < this.#last.index, 'a cut makes the log shorter', {
      after,
      last: this.#last,
    });
    assert(after.index >= this.#start.index, 'what was dropped is not cut', {
      after,
      start: this.#start,
    });
    const batch = this.#batch();
    batch.blocks = batch.blocks.filter((block) => block.end.index <= after.index);
    batch.cutAfter =
      batch.cutAfter === undefined || batch.cutAfter.index > after.index ? after : batch.cutAfter;
    batch.ops = batch.ops.filter(({ key }) => entryOfRecord(key) <= after.index);
    batch.sync = true;
    batch.end = after;
    this.#last = after;
    this.#cuts += 1;
    if (this.#synced.index > after.index) this.#synced = after;
    this.#recent.cutAfter(after.index);
    for (const cursor of this.#cursors) {
      if (cursor.position.index > after.index) cursor.end();
    }
    this.#schedule();
  }

  drop(through: EntryId, deleteMax = dropBlocksMax): void {
    if (through.index <= this.#start.index) return;
    assert(through.index <= this.#synced.index, 'what is dropped is on the disk', {
      through,
      synced: this.#synced,
    });
    const batch = this.#batch();
    batch.dropThrough = through;
    batch.deleteMax = deleteMax;
    batch.sync = true;
    this.#start = through;
    this.#recent.dropThrough(through.index);
    this.#schedule();
  }

  reset(to: EntryId): void {
    const batch = this.#batch();
    batch.ops = batch.ops.filter(({ key }) => key[0] !== blockPrefix[0]);
    batch.blocks = [];
    batch.cutAfter = to;
    batch.dropThrough = to;
    batch.isReset = true;
    batch.sync = true;
    batch.end = to;
    this.#start = to;
    this.#last = to;
    this.#synced = to;
    this.#cuts += 1;
    this.#recent.cutAfter(0);
    for (const cursor of this.#cursors) cursor.end();
    this.#schedule();
  }

  record(ops: readonly WriteOp[], { sync }: { readonly sync: boolean }): void {
    const batch = this.#batch();
    batch.sync = batch.sync || sync;
    this.#add(batch, ops);
  }

  settled(): Promise<void> {
    return this.#collecting?.done ?? this.#inFlight?.done ?? Promise.resolve();
  }

  async *read(after: EntryId): AsyncIterable<LogBlock> {
    const cursor = new Cursor(after);
    const end = this.#synced;
    this.#cursors.add(cursor);
    try {
      while (cursor.position.index < Math.min(end.index, this.#synced.index)) {
        for (const block of this.#fromMemory(cursor) ?? (await this.#fromDisk(cursor))) {
          if (block.end.index > end.index) return;
          yield block;
        }
        if (cursor.ended) return;
      }
    } finally {
      this.#cursors.delete(cursor);
    }
  }

  async blockEndingAt(index: number): Promise<LogBlock | undefined> {
    const block = await this.blockOf(index);
    return block?.end.index === index ? block : undefined;
  }

  async blockOf(index: number): Promise<LogBlock | undefined> {
    const [block] = await this.#readBlocks(index - 1, () => this.#last.index, 1);
    return block !== undefined && block.previous.index < index ? block : undefined;
  }

  async follow(after: EntryId, { signal, ahead, isBounded, take }: LiveReader): Promise<void> {
    const cursor = new Cursor(after, ahead, isBounded);
    const stop = (): void => cursor.end();
    signal.addEventListener('abort', stop);
    this.#cursors.add(cursor);
    try {
      while (!cursor.ended && !signal.aborted && !this.#closed) {
        if (cursor.position.index >= this.#endFor(cursor)) {
          await cursor.moved();
          continue;
        }
        for (const block of this.#fromMemory(cursor) ?? (await this.#fromDisk(cursor))) {
          const busy = take(block);
          if (busy !== undefined) await busy;
        }
      }
    } finally {
      signal.removeEventListener('abort', stop);
      this.#cursors.delete(cursor);
    }
  }

  wake(): void {
    for (const cursor of this.#cursors) if (cursor.isBounded) cursor.move();
  }

  async get(key: Uint8Array): Promise<Uint8Array | undefined> {
    const sealed = await this.#engine.get(key);
    return sealed === undefined ? undefined : unseal(key, sealed);
  }

  async *scan(
    prefix: Uint8Array,
    through = prefix,
  ): AsyncIterable<readonly [key: Uint8Array, value: Uint8Array]> {
    for await (const page of this.sealedPages({ gte: prefix, lt: endOfPrefix(through) })) {
      for (const [key, sealed] of page) yield [key, unseal(key, sealed)];
    }
  }

  sealedPages(range: ScanRange): AsyncIterable<Page> {
    return this.#engine.pages(range);
  }

  async reclaim(range: Pick<ScanRange, 'gte' | 'lt'>): Promise<void> {
    await this.#engine.reclaim?.(range);
  }

  space(): DiskSpace | undefined {
    return this.#engine.space?.();
  }

  async release(): Promise<void> {
    if (this.#closed) return;
    await this.settled();
    this.#closed = true;
    for (const cursor of this.#cursors) cursor.end();
    this.durable$.complete();
    await this.#highWater.settled();
  }

  async close(): Promise<void> {
    if (this.#closed) return;
    this.record([{ type: 'put', key: cleanCloseKey, value: EntryId.encode(this.#last).finish() }], {
      sync: true,
    });
    await this.release();
    await this.#engine.close();
  }

  #batch(): Batch {
    assert(!this.#closed, 'a closed log takes nothing');
    this.#collecting ??= new Batch(this.#last);
    return this.#collecting;
  }

  #add(batch: Batch, ops: readonly WriteOp[]): void {
    for (const op of ops) {
      batch.ops.push(
        op.type === 'put' ? { type: 'put', key: op.key, value: seal(op.key, op.value) } : op,
      );
    }
    this.#schedule();
  }

  /** All writes of one turn go in one batch; while a batch is in flight the next one collects. */
  #schedule(): void {
    if (this.#scheduled || this.#inFlight !== undefined) return;
    this.#scheduled = true;
    queueMicrotask(() => {
      this.#scheduled = false;
      void this.#flush();
    });
  }

  async #flush(): Promise<void> {
    const batch = this.#collecting;
    if (batch === undefined || this.#inFlight !== undefined) return;
    this.#collecting = undefined;
    this.#inFlight = batch;
    try {
      const ops = await this.#written(batch);
      await this.#engine.write(ops, { sync: batch.sync });
    } catch (error) {
      // Nothing after this is ever acknowledged: `done` stays pending.
      this.#fatal(error);
      return;
    }
    this.#inFlight = undefined;
    this.#schedule();
    this.#finished(batch);
  }

  async #written(batch: Batch): Promise<readonly WriteOp[]> {
    const { cutAfter, ops } = batch;
    const dropped = await this.#dropped(batch);
    if (cutAfter === undefined) {
      // A lost batch without blocks would leave no gap in the log, but its marker leaves a gap.
      const marker = batch.blocks.length > 0 ? [] : this.#nextMarker(undefined);
      return [...dropped, ...ops, ...marker];
    }
    const blocks = { gte: blockKey(cutAfter.index + 1), lt: endOfPrefix(blockPrefix) };
    // The caller of a reset deletes the versions: they may be too many for one batch.
    const versions = batch.isReset ? [] : [versionsBetween(cutAfter.index, lastEntry)];
    const dels: WriteOp[] = [];
    for (const range of [blocks, ...versions]) {
      for await (const [key] of this.#engine.scan(range)) dels.push({ type: 'del', key });
    }
    // The marker names the cut, so that a log that was cut on purpose is not taken for one that has lost data.
    return [...dropped, ...dels, ...ops, ...this.#nextMarker(cutAfter)];
  }

  /** Blocks that aren't deleted now lie before the log's start: they are never read, and a later drop deletes them. */
  async #dropped({ dropThrough, deleteMax }: Batch): Promise<readonly WriteOp[]> {
    if (dropThrough === undefined) return [];
    const value = seal(logStartKey, EntryId.encode(dropThrough).finish());
    const ops: WriteOp[] = [{ type: 'put', key: logStartKey, value }];
    if (deleteMax === 0) return ops;
    const range = { gte: blockKey(0), lt: blockKey(dropThrough.index + 1), limit: deleteMax };
    for await (const [key] of this.#engine.scan(range)) ops.push({ type: 'del', key });
    return ops;
  }

  #nextMarker(cutAfter: EntryId | undefined): readonly WriteOp[] {
    this.#marker += 1;
    const key = markerKey(this.#marker);
    const put: WriteOp = { type: 'put', key, value: seal(key, encodeMarker(cutAfter)) };
    if (this.#marker <= markersMax) return [put];
    return [put, { type: 'del', key: markerKey(this.#marker - markersMax) }];
  }

  #finished(batch: Batch): void {
    // A reset that came since then replaces everything in this batch.
    const isReplaced = this.#collecting?.isReset === true;
    if (batch.sync && !isReplaced) {
      // A cut that came since then may have made the log shorter than this batch.
      const shorter = this.#collecting?.cutAfter;
      this.#synced = shorter !== undefined && shorter.index < batch.end.index ? shorter : batch.end;
      this.meter.batches += 1;
      for (const block of batch.blocks) this.meter.entries += block.entries.length;
      this.#highWater.write({ entry: batch.end, marker: this.#marker });
    }
    batch.finish();
    if (batch.sync && !isReplaced) {
      const synced = this.#synced;
      const blocks = batch.blocks.filter(({ end }) => end.index <= synced.index);
      this.durable$.next({ blocks, synced });
    }
    for (const cursor of this.#cursors) cursor.move();
  }

  /** The next blocks of a cursor; undefined if only the disk has them. */
  #fromMemory(cursor: Cursor): Iterable<LogBlock> | undefined {
    refuseDropped(this, cursor.position);
    const recent = this.#recent.between({
      after: cursor.position.index,
      through: this.#endFor(cursor),
      limit: readBlocksMax,
    });
    return recent.length > 0 ? this.#passed(cursor, recent, this.#cuts) : undefined;
  }

  async #fromDisk(cursor: Cursor): Promise<Iterable<LogBlock>> {
    const cuts = this.#cuts;
    return this.#passed(cursor, await this.#readSome(cursor.position), cuts);
  }

  /**
   * Moves a cursor over blocks. The cursor stops at a new cut, because the cut may have removed the blocks.
   * @param cuts the number of cuts before the blocks were read
   */
  *#passed(cursor: Cursor, blocks: readonly LogBlock[], cuts: number): Iterable<LogBlock> {
    for (const block of blocks) {
      if (cursor.ended || cuts !== this.#cuts) return;
      if (cursor.isBounded && block.end.index > this.#endFor(cursor)) return;
      refuseDropped(this, cursor.position);
      if (!sameEntry(block.previous, cursor.position)) {
        throw new KeychainError(
          'CORRUPT',
          `the log has a gap: block ${block.end.index} follows ${block.previous.index}, not ${cursor.position.index}`,
        );
      }
      cursor.position = block.end;
      yield block;
    }
  }

  /** The index through which this cursor may read now. */
  #endFor({ ahead, isBounded }: Cursor): number {
    const through = Math.max(isBounded ? 0 : this.#synced.index, ahead?.() ?? 0);
    return Math.min(this.#last.index, through);
  }

  async #readSome(after: EntryId): Promise<readonly LogBlock[]> {
    const cuts = this.#cuts;
    const blocks = await this.#readBlocks(after.index, () => this.#synced.index, readBlocksMax);
    refuseDropped(this, after);
    if (blocks.length === 0 && cuts === this.#cuts) {
      throw new KeychainError('CORRUPT', `the log has a gap: nothing follows entry ${after.index}`);
    }
    return blocks;
  }

  /**
   * The first blocks that end after one entry and through another; none if that entry was dropped. A block and its values are read
   * one after the other, so a cut or a drop in between looks like damage: then they are read again.
   */
  async #readBlocks(
    after: number,
    through: () => number,
    limit: number,
  ): Promise<readonly LogBlock[]> {
    while (after >= this.#start.index) {
      const cuts = this.#cuts;
      const isCutting = (this.#collecting?.cutAfter ?? this.#inFlight?.cutAfter) !== undefined;
      try {
        const range = { gte: blockKey(after + 1), lt: blockKey(through() + 1), limit };
        return await readStoredBlocks(this.#engine, range);
      } catch (error) {
        const isOvertaken = isCutting || cuts !== this.#cuts || after < this.#start.index;
        if (!isDamage(error) || !isOvertaken) throw error;
        await this.settled();
      }
    }
    return [];
  }
}

const lastEntry = Number.MAX_SAFE_INTEGER - 1;

/** The last entry of a block, or the entry of a version; 0 for any other record. */
function entryOfRecord(key: Uint8Array): number {
  if (key[0] === blockPrefix[0]) return blockIndexOf(key);
  return key[0] === versionPrefix[0] ? parseVersionKey(key).entry : 0;
}

async function readStoredBlocks(engine: StorageEngine, range: ScanRange): Promise<LogBlock[]> {
  const blocks: LogBlock[] = [];
  let bytes = 0;
  for await (const [key, sealed] of engine.scan(range)) {
    const block = await decodeStoredBlock(versionsIn(engine), unseal(key, sealed));
    assert(block.end.index === blockIndexOf(key), 'a block is stored under its last index', {
      end: block.end,
    });
    blocks.push(block);
    bytes += block.bytes.length;
    if (bytes >= readBytesMax) break;
  }
  return blocks;
}

/** A reader's place in the log. */
class Cursor {
  position: EntryId;
  /** The index through which the reader also gets blocks that aren't on the disk yet. */
  readonly ahead: (() => number) | undefined;
  readonly isBounded: boolean;
  ended = false;
  #wake: (() => void) | undefined;

  constructor(position: EntryId, ahead?: () => number, isBounded = false) {
    this.position = position;
    this.isBounded = isBounded;
    this.ahead = ahead;
  }

  /** Resolves when there is something more, or the cursor ended. */
  moved(): Promise<void> {
    return new Promise((resolve) => {
      this.#wake = resolve;
      if (this.ended) this.move();
    });
  }

  move(): void {
    this.#wake?.();
    this.#wake = undefined;
  }

  end(): void {
    this.ended = true;
    this.move();
  }
}
