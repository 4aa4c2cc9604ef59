import type { Observable } from 'rxjs';
import { assert } from '../base/assert.js';
import { isDamage, KeychainError } from '../base/errors.js';
import { EntryId } from '../gen/keychaindb/v1/log.js';
import {
  type BatchWriter,
  cleanCloseKey,
  type DurableBatch,
  dropBlocksMax,
  type LogEnds,
} from './batch-writer.js';
import { type LogBlock, sameEntry } from './block.js';
import { PutInPieces, type StorageEngine, type WriteOp } from './engine/engine.js';
import { blockKey, blocksBetween } from './engine/keys.js';
import { putSealed } from './engine/record.js';
import { RecentBlocks } from './recent-blocks.js';
import { encodeStoredBlock, readStoredBlocks, type VersionRecord } from './stored-block.js';

export type { DurableBatch } from './batch-writer.js';
export { type LogBlock, origin, sameEntry } from './block.js';

/** Blocks that a cursor reads from the disk at a time. It reads no further one once it holds `readBytesMax`. */
const readBlocksMax = 64;
const readBytesMax = 2 << 20;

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

/** A reader's place in the log. The log forgets a cursor that has ended. */
interface Cursor {
  position: EntryId;
  /** The next blocks, if they were read from the disk. */
  loaded: LogBlock[];
}

/** The event log of one process: its blocks, and the readers that follow them. `openLog` opens a log, and looks for damage first. */
export class EventLog {
  /** Every durable batch, in order, after its sync. Errors never: a failed sync ends the process. */
  readonly durable$: Observable<DurableBatch>;
  /** Synced batches written since the start, and the entries that they carried. */
  readonly meter: Readonly<BatchWriter['meter']>;
  readonly #engine: StorageEngine;
  readonly #writer: BatchWriter;
  #start: EntryId;
  #last: EntryId;
  readonly #recent = new RecentBlocks();
  /** Cuts since the start: blocks that were read before a cut may be gone. */
  #cuts = 0;
  readonly #cursors = new Set<Cursor>();

  constructor(engine: StorageEngine, writer: BatchWriter, found: LogEnds) {
    this.durable$ = writer.durable$;
    this.meter = writer.meter;
    this.#engine = engine;
    this.#writer = writer;
    this.#start = found.start;
    this.#last = found.last;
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
    return this.#writer.synced;
  }

  /** Adds blocks to the collecting batch. Their versions are written atomically with them. */
  append(
    blocks: readonly LogBlock[],
    versionsOf?: (block: LogBlock) => readonly VersionRecord[],
  ): void {
    const ops = this.#writer.ops(true);
    for (const block of blocks) {
      assert(sameEntry(block.previous, this.#last), 'a block follows the end of the one before', {
        previous: block.previous,
        last: this.#last,
      });
      const versions = versionsOf?.(block) ?? [];
      for (const version of versions) ops.push(putVersion(version));
      ops.push(putSealed(blockKey(block.end.index), encodeStoredBlock(block, versions)));
      this.#writer.appended(block);
      this.#last = block.end;
      this.#recent.add(block, this.synced.index);
    }
  }

  /** Removes every block and version after `after`, which must be a block's end, in order with the appends. */
  cut(after: EntryId): void {
    if (sameEntry(after, this.#last)) return;
    const facts = { after, start: this.#start, last: this.#last };
    assert(after.index < this.#last.index, 'a cut makes the log shorter', facts);
    assert(after.index >= this.#start.index, 'what was dropped is not cut', facts);
    this.#writer.cut(after);
    this.#forgetAfter(after.index);
    this.#last = after;
  }

  /**
   * Forgets the blocks through `through`, a block's end that is on the disk. Does nothing if `through` is at or before `start`.
   * The same batch deletes at most `deleteMax` of the blocks: the others are never read, and may be deleted at leisure.
   */
  drop(through: EntryId, deleteMax = dropBlocksMax): void {
    if (through.index <= this.#start.index) return;
    const { synced } = this;
    assert(through.index <= synced.index, 'what is dropped is on the disk', { through, synced });
    this.#writer.drop(through, deleteMax);
    this.#start = through;
  }

  /** Forgets every block, for a state that came from elsewhere: the log goes on after `to`, atomically with the records of the batch. */
  reset(to: EntryId): void {
    this.#writer.reset(to);
    this.#forgetAfter(-1);
    this.#start = to;
    this.#last = to;
  }

  /** As `BatchWriter.settled`. */
  settled(): Promise<void> {
    return this.#writer.settled();
  }

  /** Durable blocks after `after` (a block's end), oldest first, checked; ends at `synced`. Throws CORRUPT and BlocksDropped. */
  async *read(after: EntryId): AsyncIterable<LogBlock> {
    const cursor: Cursor = { position: after, loaded: [] };
    const end = this.synced.index;
    this.#cursors.add(cursor);
    try {
      while (
        this.#cursors.has(cursor) &&
        cursor.position.index < Math.min(end, this.synced.index)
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
    if (!this.#writer.isClosed) this.#cursors.add(cursor);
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

  /** The block with the entry at this index, durable or not, if it is among the newest ones, which are in memory. */
  recentBlockOf(index: number): LogBlock | undefined {
    return index > this.#start.index ? this.#recent.after(index - 1) : undefined;
  }

  /** The next blocks after an entry, through an index, as the disk has them; none if there are none. Throws CORRUPT and BlocksDropped. */
  async readFromDisk(after: EntryId, through: number, limit = readBlocksMax): Promise<LogBlock[]> {
    const blocks = await this.#readBlocks(after.index, () => through, limit);
    refuseDropped(this, after);
    return blocks;
  }

  /** Writes everything that was handed over, and ends the log and its records; the engine stays open for its next user. */
  async release(): Promise<void> {
    if (this.#writer.isClosed) return;
    await this.settled();
    this.#writer.close();
    this.#endCursorsAfter(-1);
    this.#writer.durable$.complete();
  }

  /** As `release`, marks the end as clean, and closes the engine. */
  async close(): Promise<void> {
    if (this.#writer.isClosed) return;
    this.#writer.ops(true).push(putSealed(cleanCloseKey, EntryId.encode(this.#last).finish()));
    await this.release();
    await this.#engine.close();
  }

  #forgetAfter(index: number): void {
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
    const blocks = await this.#readBlocks(after.index, () => this.synced.index, readBlocksMax);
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
      const { isCutting } = this.#writer;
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
