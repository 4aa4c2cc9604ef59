import { Subject } from 'rxjs';
import { assert } from '../base/assert.js';
import { noBytes } from '../base/bytes.js';
import { afterTurn } from '../base/clock.js';
import { EntryId } from '../gen/keychaindb/v1/log.js';
import type { LogBlock } from './block.js';
import { del, type ScanRange, type StorageEngine, type WriteOp } from './engine/engine.js';
import {
  blockPrefix,
  blocksBetween,
  encodeMarker,
  lastEntry,
  markerKey,
  metaKey,
  numberOf,
  receiptKey,
  versionPrefix,
  versionsBetween,
} from './engine/keys.js';
import { putSealed } from './engine/record.js';
import { encodeHighWater } from './high-water.js';

export const cleanCloseKey = metaKey('clean-close');
/** The end of the newest block that was dropped. */
export const logStartKey = metaKey('log-start');

/** Markers that are kept, of batches without a block or with a cut, so that a missing batch is noticed. */
export const markersMax = 16_384;
/** Dropped blocks that one batch deletes. */
export const dropBlocksMax = 4_096;

/** The part of the log that one synced batch made durable, in log order. */
export interface DurableBatch {
  /** Blocks that became durable with this batch; none if it carried only a cut or records. */
  readonly blocks: readonly LogBlock[];
  /** Everything up to here is on the disk. */
  readonly synced: EntryId;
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
  /** The end of the log after this batch. Undefined: as after the batch before it. */
  end: EntryId | undefined;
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

/**
 * The only writer of a store. The log and the records hand their writes to it, so that all writes of one turn are atomic. One batch is
 * in flight, the next one collects; there are no timers.
 */
export class BatchWriter {
  /** Every durable batch, in order, after its sync. Errors never: a failed sync ends the process. */
  readonly durable$ = new Subject<DurableBatch>();
  /** Synced batches written since the start, and the entries that they carried. */
  readonly meter = { batches: 0, entries: 0 };
  readonly #engine: StorageEngine;
  readonly #fatal: (error: unknown) => void;
  /** The end of the log after the newest batch that was given to the engine. */
  #end: EntryId;
  #synced: EntryId;
  /** Number of the newest marker: of a batch without a block, or with a cut. */
  #marker: number;
  /** Number of the newest batch. */
  #receipt: number;
  #collecting: Batch | undefined;
  #inFlight: Batch | undefined;
  #isScheduled = false;
  #isClosed = false;

  constructor(engine: StorageEngine, found: LogEnds, fatal: (error: unknown) => void) {
    this.#engine = engine;
    this.#end = found.last;
    this.#synced = found.last;
    this.#marker = found.marker;
    this.#receipt = found.receipt;
    this.#fatal = fatal;
  }

  /** The log is on the disk through this entry. */
  get synced(): EntryId {
    return this.#synced;
  }

  /** A cut has not reached the disk yet. */
  get isCutting(): boolean {
    return (this.#collecting?.cutAfter ?? this.#inFlight?.cutAfter) !== undefined;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** The sealed writes of the collecting batch, for the caller to add its own. Unless `isDue`, they wait for other writes or for `settled`. */
  ops(sync: boolean, isDue = true): WriteOp[] {
    return this.#batch(sync, isDue).ops;
  }

  /** As `ops`, for a bulk load. An engine without bulk loads gets them with the other writes. */
  loadedOps(): WriteOp[] {
    const batch = this.#batch(false);
    return this.#engine.load === undefined ? batch.ops : batch.loaded;
  }

  /** Notes a block whose writes the caller has added to `ops`. */
  appended(block: LogBlock): void {
    const batch = this.#batch(true);
    batch.blocks.push(block);
    batch.end = block.end;
  }

  /** Deletes the blocks and versions after an entry, on the disk and in the collecting batch. */
  cut(after: EntryId): void {
    const batch = this.#batch(true);
    if (after.index < (batch.cutAfter?.index ?? Infinity)) batch.cutAfter = after;
    batch.ops = batch.ops.filter(({ key }) => {
      const isOfEntry = key[0] === blockPrefix[0] || key[0] === versionPrefix[0];
      return !isOfEntry || numberOf(key) <= after.index;
    });
    batch.blocks = batch.blocks.filter(({ end }) => end.index <= after.index);
    batch.end = after;
    if (this.#synced.index > after.index) this.#synced = after;
  }

  /** Stores a later start of the log, and deletes at most `deleteMax` of the blocks before it. */
  drop(through: EntryId, deleteMax: number): void {
    const batch = this.#batch(true);
    batch.dropThrough = through;
    batch.deleteMax = deleteMax;
  }

  /** Deletes every block, and stores `to` as the start of the log. */
  reset(to: EntryId): void {
    const batch = this.#batch(true);
    batch.ops = batch.ops.filter(({ key }) => key[0] !== blockPrefix[0]);
    batch.blocks = [];
    batch.cutAfter = to;
    batch.dropThrough = to;
    batch.isReset = true;
    batch.end = to;
    this.#synced = to;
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

  /** Takes no more writes. The caller has awaited `settled`. */
  close(): void {
    this.#isClosed = true;
  }

  #batch(sync: boolean, isDue = true): Batch {
    assert(!this.#isClosed, 'a closed log takes nothing');
    this.#collecting ??= new Batch();
    this.#collecting.sync ||= sync;
    this.#collecting.isDue ||= isDue;
    if (isDue) this.#wake();
    return this.#collecting;
  }

  /** The collecting batch is written after this turn, so that all writes of a turn go in one batch. */
  #wake(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    afterTurn(this.#run);
  }

  readonly #run = (): void => {
    this.#isScheduled = false;
    const batch = this.#collecting;
    if (batch?.isDue !== true || this.#inFlight !== undefined) return;
    this.#collecting = undefined;
    this.#inFlight = batch;
    this.#end = batch.end ?? this.#end;
    const end = this.#end;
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
}
