import type { Observable } from 'rxjs';
import { KeychainError } from '../base/errors.js';
import type { EntryId, Envelope } from '../gen/keychaindb/v1/log.js';
import type { DiskSpace, Page, ScanRange, WriteOp } from './engine.js';

/** The end of the block before the first one. */
export const origin: EntryId = { generation: 0, index: 0 };

export function sameEntry(a: EntryId, b: EntryId): boolean {
  return a.index === b.index && a.generation === b.generation;
}

/** A block as it is stored and sent, and its decoded content. `entries` hold views into `bytes`. */
export interface LogBlock {
  readonly bytes: Uint8Array;
  readonly chainId: number;
  /** End of the block before it. */
  readonly previous: EntryId;
  /** Its last entry. */
  readonly end: EntryId;
  readonly entries: readonly Envelope[];
}

/** One version of a key. It is stored and cut with the block that writes it, and stays when the block is dropped. */
export interface VersionRecord {
  /** From `versionKey`. */
  readonly key: Uint8Array;
  readonly bytes: Uint8Array;
  /** The place of the value in `bytes`: the stored block need not repeat it. */
  readonly valueStart: number;
  readonly valueBytes: number;
}

/** The part of the log that one synced batch made durable, in log order. */
export interface DurableBatch {
  /** Blocks that became durable with this batch; none if it carried only a cut or records. */
  readonly blocks: readonly LogBlock[];
  /** Everything up to here is on the disk. */
  readonly synced: EntryId;
}

/** Does this error mean damage? A record that was dropped is no damage. */
export function isDamage(error: unknown): boolean {
  return KeychainError.from(error).reason === 'CORRUPT' && !(error instanceof BlocksDropped);
}

/** A reader wants blocks that the log doesn't keep any more. */
export class BlocksDropped extends Error {
  override readonly name = 'BlocksDropped';

  constructor(after: EntryId, start: EntryId) {
    super(
      `the log begins after entry ${start.index}: what follows entry ${after.index} was dropped`,
    );
  }
}

/** Throws BlocksDropped unless the log has everything after this entry. */
export function refuseDropped({ start }: Pick<EventLog, 'start'>, after: EntryId): void {
  if (after.index < start.index) throw new BlocksDropped(after, start);
}

export interface LogMeter {
  /** Synced batches written since the start, and the entries that they carried. */
  readonly batches: number;
  readonly entries: number;
}

/**
 * The event log of one process, on a StorageEngine: blocks under prefix `l`, any other record beside
 * them in the same atomic batches. One synced batch is in flight, the next one collects; no timers.
 */
export interface EventLog {
  /** The end of the newest block that was dropped; `origin` if none was. Every kept block follows this entry. */
  readonly start: EntryId;
  /** Newest block's end, durable or not. Moves: up on append and reset, down on cut and reset. */
  readonly last: EntryId;
  /** Everything up to here is on the disk. Invariant: synced.index <= last.index. */
  readonly synced: EntryId;
  readonly meter: LogMeter;
  /** Every durable batch, in order, after its sync. Errors never: a failed sync ends the process. */
  readonly durable$: Observable<DurableBatch>;
  /**
   * Adds blocks to the collecting batch. Each must follow the one before: asserted by `previous`.
   * Records in `ops` go out atomically with them, and so do the versions of each block.
   */
  append(
    blocks: readonly LogBlock[],
    ops?: readonly WriteOp[],
    versionsOf?: (block: LogBlock) => readonly VersionRecord[],
  ): void;
  /** Removes every block and version after `after`, which must be a block's end, in order with the appends. */
  cut(after: EntryId): void;
  /**
   * Forgets the blocks through `through`, a block's end that is on the disk. Does nothing if `through` is at or before `start`.
   * The same batch deletes at most `deleteMax` of the blocks: the others are never read, and may be deleted at leisure.
   */
  drop(through: EntryId, deleteMax?: number): void;
  /**
   * Forgets every block: the log goes on after `to`, atomically with the records of the same batch. For a state that
   * came from elsewhere.
   */
  reset(to: EntryId): void;
  /** Adds records to the collecting batch. Without `sync` they go with the next synced batch, or unsynced when the disk is idle. */
  record(ops: readonly WriteOp[], options: { readonly sync: boolean }): void;
  /** Resolves when everything handed over before the call has been written, and synced if a sync was asked for. */
  settled(): Promise<void>;
  /**
   * Durable blocks after `after` (a block's end), oldest first, checked; ends at `synced`. Throws KeychainError CORRUPT,
   * and BlocksDropped if the next block was dropped.
   */
  read(after: EntryId): AsyncIterable<LogBlock>;
  /** The durable block that ends at this index; undefined if there is none. */
  blockEndingAt(index: number): Promise<LogBlock | undefined>;
  /** The durable block with the entry at this index; undefined if the log does not have the entry. Throws KeychainError CORRUPT. */
  blockOf(index: number): Promise<LogBlock | undefined>;
  /**
   * Gives a reader all blocks after `after`, then new blocks as they come, but never during `append`. Resolves when the signal aborts, the
   * log closes, or the reader's place is cut away; rejects with the errors of `read`.
   */
  follow(after: EntryId, reader: LiveReader): Promise<void>;
  /** Lets the bounded readers look for further blocks. */
  wake(): void;
  /** A checked record; undefined if there is none. Throws KeychainError CORRUPT if it is damaged. Doesn't see the collecting batch. */
  get(key: Uint8Array): Promise<Uint8Array | undefined>;
  /** Checked records under a prefix, or from one prefix through another, as they were when the scan began. */
  scan(
    prefix: Uint8Array,
    through?: Uint8Array,
  ): AsyncIterable<readonly [key: Uint8Array, value: Uint8Array]>;
  /** The records of a range, page by page, as they were when the first page was asked for. The caller unseals them. */
  sealedPages(range: ScanRange): AsyncIterable<Page>;
  /** Gives the disk back what deleted records of a range need. */
  reclaim(range: Pick<ScanRange, 'gte' | 'lt'>): Promise<void>;
  /** Undefined: the engine does not know. */
  space(): DiskSpace | undefined;
  /** Writes everything that was handed over, and ends the log; the engine stays open for its next user. */
  release(): Promise<void>;
  /** As `release`, marks the end as clean, and closes the engine. */
  close(): Promise<void>;
}

/** Gets the blocks of a log as they come. */
export interface LiveReader {
  readonly signal: AbortSignal;
  /** The log index through which the reader also gets blocks that aren't on the disk yet. */
  readonly ahead?: () => number;
  /** The reader gets no block beyond `ahead`, not even one that is on the disk. Call `wake` when that index rises. */
  readonly isBounded?: boolean;
  /** If `take` returns a promise, the next block waits for the promise. */
  readonly take: (block: LogBlock) => Promise<void> | undefined;
}
