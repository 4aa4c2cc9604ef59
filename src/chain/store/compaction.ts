import { type Clock, nextTurn } from '../../base/clock.js';
import { isDamage } from '../../base/errors.js';
import { memoryBounds } from '../../base/memory-bounds.js';
import { Pace } from '../../base/pace.js';
import type { EntryId, Envelope } from '../../gen/keychaindb/v1/log.js';
import { blockPrefix, blocksBetween, rangeOfPrefix, versionPrefix } from '../../log/engine/keys.js';
import type { EventLog, LogBlock } from '../../log/event-log.js';
import type { Records } from '../../log/records.js';
import { deletedRangesOf, leap } from '../../model/operations/records.js';
import { servesIn } from '../../model/view.js';
import { decodeEntry, emptyRevision, revisionOf } from '../ledger/fold.js';
import type { Ledger } from '../ledger/ledger.js';
import type { LogBounds, LogMark } from '../ledger/log-range.js';
import type { ChainInput } from '../protocol/inputs.js';
import { logBoundsDefault } from '../protocol/limits.js';
import { fillOf, isBaseDue, isWorthBase } from '../protocol/retention.js';
import { canRewrite, isTight } from '../protocol/space.js';
import type { NodeState } from '../protocol/state.js';
import { chunkBytesMax, deleteRecords, readWholeBase, recordBase } from './base.js';
import { BaseBuilder } from './base-builder.js';
import { compactionShareDefault } from './limits.js';
import type { LogSummaries } from './log-summaries.js';
import type { CommittedPart } from './node-log.js';
import { StateHash } from './state-hash.js';
import { holdMs, type VersionStore } from './version-store.js';

/*
 * Frees what lies before the beginning of history (R17), beside the writes of the chain:
 *
 * 1. The old base and the log after it are folded into a new base. No live value is written again. If the base passes the saved
 *    index of a large store, the index is saved anew: without it a start reads all values.
 * 2. The core drops the log before the new base, once no follower needs it.
 * 3. The dropped blocks are deleted, and so are the versions that only states before the log show.
 * 4. A large index is saved when a third of it differs from the saved one.
 * 5. When enough records are deleted, the blob files are collected, and RocksDB rewrites its tables. The rewrite
 *    waits while clients write much: RocksDB's own merges then free the space.
 */

export interface CompactionOptions {
  readonly bounds: LogBounds;
  /** Share of the time for making a base, feeding a snapshot and deleting dropped records. */
  readonly share: number;
  /** Bytes of the records in one chunk; one record may be larger. */
  readonly chunkBytes: number;
  /** The index is not saved for fewer versions: a start reads 131,072 records in about two seconds. */
  readonly unsavedMin: number;
}

export const compactionDefault: CompactionOptions = {
  bounds: logBoundsDefault,
  share: compactionShareDefault,
  chunkBytes: chunkBytesMax,
  unsavedMin: 1 << 17,
};

interface CompactionParts {
  readonly state: NodeState;
  readonly log: EventLog;
  readonly records: Records;
  readonly versions: VersionStore;
  readonly summaries: LogSummaries;
  readonly clock: Clock;
  /** Resolves when everything that is committed by now is in the store. */
  readonly stored: () => Promise<void>;
  readonly give: (input: ChainInput) => void;
  readonly failed: (error: unknown) => void;
}

/** Milliseconds after a run that failed, e.g. for want of a file handle, before the next one. */
const retryMs = 60_000;
/** Milliseconds of work between two rests. */
const sliceMs = 5;
/** The work is urgent above this part of the log's bound. A joining member replays the log, which takes longer than a snapshot of the same size. */
const restingFillMax = 1.05;
/** It is also urgent once clients have written this part of the data since it began: they fill the disk faster than it frees it. */
const outrunShare = 1 / 32;
/** Blob files are collected when deleted values amount to this part of the kept versions. */
const collectedShare = 1 / 8;
/**
 * Urgent work keeps to this share of the time while clients write at most so many bytes: it is still several times faster than they are.
 * Without rests, a write waits for a slice in each of its turns, and writes pile up during a garbage collection.
 */
const urgentShare = 0.5;
const lightBytesPerMs = 500;
/** `reclaim` spares only the lists that have read a page within this many milliseconds. */
const activeListMs = 1_000;
/** RocksDB merges no new tables during a rewrite, and throttles writes from 20 of them on. These bytes fill 12. */
const besideRewriteBytesMax = 6 * memoryBounds.writeBuffers.all;
/** The speed of a rewrite, about. */
const rewrittenBytesPerMs = 100_000;
/** Milliseconds over which the rate of writes is measured. */
const rateMs = 10_000;

export class Compaction {
  readonly #parts: CompactionParts;
  readonly #options: CompactionOptions;
  readonly #pace: Pace;
  #running: Promise<void> | undefined;
  #sliceEnd = 0;
  /** The log's last entry when the previous slice ended. */
  #indexAtSliceEnd = 0;
  /** Monotonic milliseconds before which nothing is tried; after damage, for ever. */
  #notBefore = 0;
  /** The ledger that the run began with; after a snapshot the state has another one. */
  #ledger: Ledger;
  /** The ledger counts bytes from this entry on. The bytes before it are an estimate. */
  #countedFrom: number;
  /** Of the ledger that the start has loaded, until a fold gives the same. Summaries would carry its damage into the base. */
  #unverifiedHash: string | undefined;
  /** The ledger as it was at the last attempt at a base. */
  #tried = { historyFrom: 0, bytes: 0, index: 0 };
  #hasDropped = true;
  /** The ledger's bytes when the run began. */
  #bytesAtStart = 0;
  /** Bytes of deleted records that may still be in RocksDB's tables. */
  #deletedBytes = 0;
  /** Bytes of deleted versions that may still be in blob files. */
  #sweptBytes: number;
  /** The ledger's bytes at a monotonic time, and their rate before it. */
  #written = { at: -Infinity, bytes: 0, perMs: 0 };
  /** Callers of `reclaim` that wait: the work is urgent. */
  #hurried = 0;
  /** The oldest state that was kept when space was last freed because it was short (R31). A list may have held it. */
  #reclaimedFrom = emptyRevision;

  constructor(parts: CompactionParts, options: CompactionOptions) {
    this.#parts = parts;
    this.#options = options;
    this.#pace = new Pace(parts.clock, options.share);
    this.#ledger = parts.state.ledger;
    this.#countedFrom = this.#ledger.watermark.index;
    this.#unverifiedHash = new StateHash().with(this.#ledger);
    // An earlier process has swept at least this much.
    const usedBytes = parts.versions.index.bytes + this.#ledger.stagedBytes;
    this.#sweptBytes = Math.max(0, parts.records.blobBytes - usedBytes);
  }

  /** A base is being made, or records are being deleted. */
  get isRunning(): boolean {
    return this.#running !== undefined;
  }

  /** Starts a run if there is something to do. */
  look(): void {
    const { clock, state, versions, failed } = this.#parts;
    this.#measureWrites(clock.monotonic(), state.ledger.bytes);
    if (this.isRunning || this.#pace.isStopped || clock.monotonic() < this.#notBefore) return;
    const { bytes, live } = versions.index;
    const keptFrom = this.#keptFrom(activeListMs);
    const mayGain = keptFrom > this.#reclaimedFrom && bytes > live.bytes;
    // A full heap refuses the writes that would make a base due.
    const isShort = isTight(state) || state.space.reading.isHeapFull === true;
    if (mayGain && isShort && canRewrite(state, live.bytes)) {
      this.#reclaimedFrom = keptFrom;
      this.reclaim().catch(failed);
      return;
    }
    const isDue = this.#isBaseDue();
    const mayFree = this.#isCollectionDue() || this.#isRewriteDue();
    if (isDue || this.#hasDropped || this.#isSaveDue() || mayFree)
      this.#start({ isDue, isAll: false }).catch(failed);
  }

  /** Frees all that history does not need, however little. Resolves when the disk has the space back. */
  async reclaim(): Promise<void> {
    this.#hurried += 1;
    try {
      while (this.#running !== undefined) await this.#running;
      if (!this.#pace.isStopped) await this.#start({ isDue: true, isAll: true });
    } finally {
      this.#hurried -= 1;
    }
  }

  /** The log begins later now: its dropped blocks are deleted at leisure. */
  dropped(): void {
    this.#hasDropped = true;
  }

  /** Ends the present run. */
  async close(): Promise<void> {
    this.#pace.stop();
    await this.#running;
  }

  #isBaseDue(): boolean {
    const { state, versions } = this.#parts;
    const { ledger } = state;
    const tried = this.#tried;
    if (!isBaseDue(state, versions.index.bytes - versions.index.live.bytes)) return false;
    return (
      ledger !== this.#ledger ||
      this.#keptFrom(holdMs) > tried.historyFrom ||
      isWorthBase(state, ledger.bytes - tried.bytes, ledger.watermark.index - tried.index)
    );
  }

  #measureWrites(now: number, bytes: number): void {
    const last = this.#written;
    if (now - last.at < rateMs) return;
    this.#written = { at: now, bytes, perMs: (bytes - last.bytes) / (now - last.at) };
  }

  #isRewriteDue(): boolean {
    const { state, versions } = this.#parts;
    const { bytes } = versions.index;
    const besideBytes = (this.#written.perMs * bytes) / rewrittenBytesPerMs;
    const isCalm = besideBytes <= besideRewriteBytesMax;
    return this.#isMuch(this.#deletedBytes) && isCalm && canRewrite(state, bytes);
  }

  #isCollectionDue(): boolean {
    const { state, records, versions } = this.#parts;
    if (records.blobBytes === 0 || this.#sweptBytes === 0 || state.incomplete) return false;
    const inFiles = Math.min(this.#sweptBytes, records.blobBytes);
    const isWorth =
      inFiles >= collectedShare * versions.index.bytes && isWorthBase(state, inFiles, 0);
    return isWorth || isTight(state) || this.#isMuch(this.#sweptBytes);
  }

  #isMuch(deletedBytes: number): boolean {
    const { state, versions } = this.#parts;
    return deletedBytes >= versions.index.bytes / 2 && isWorthBase(state, deletedBytes, 0);
  }

  #isSaveDue(): boolean {
    const { unsaved, index } = this.#parts.versions;
    return unsaved >= Math.max(this.#options.unsavedMin, index.versions / 3) && this.#maySave();
  }

  /** Would a large store lose its saved index if the log began after this entry? An index of mostly past versions is saved after its sweep. */
  #isSaveDueBefore(entry: number): boolean {
    const { savedThrough = Infinity, index } = this.#parts.versions;
    const isWorth = index.live.keys >= Math.max(this.#options.unsavedMin, index.versions / 3);
    return savedThrough < entry && isWorth && this.#maySave();
  }

  /** A node that catches up would save its index again and again. And a second copy for one entry would overwrite the first. */
  #maySave(): boolean {
    const { state, versions } = this.#parts;
    const { active, self, replica, ledger } = state;
    if (versions.savedThrough === ledger.watermark.index) return false;
    return (
      !isTight(state) && (replica.isCurrent || (active !== undefined && servesIn(active, self)))
    );
  }

  /** The oldest state that history has, or that a list has read within this time. A log far above its bound waits for no list. */
  #keptFrom(withinMs: number): number {
    const { state, versions, clock } = this.#parts;
    const held =
      fillOf(state) > 1.5 ? Infinity : versions.holds.oldest(clock.monotonic() - withinMs);
    return Math.min(state.ledger.historyFrom, held);
  }

  #start(work: { readonly isDue: boolean; readonly isAll: boolean }): Promise<void> {
    const run = this.#run(work.isDue, work.isAll);
    this.#running = run
      .catch((error: unknown) => {
        // Damage lasts: the log keeps growing, and the operator is told.
        this.#notBefore = isDamage(error) ? Infinity : this.#parts.clock.monotonic() + retryMs;
        this.#hasDropped = true;
        this.#tried = { historyFrom: 0, bytes: 0, index: 0 };
      })
      .finally(() => {
        this.#running = undefined;
      });
    return run;
  }

  async #run(isDue: boolean, isAll: boolean): Promise<void> {
    const { state, records, versions } = this.#parts;
    this.#pace.begin();
    if (this.#ledger !== state.ledger) {
      this.#ledger = state.ledger;
      this.#countedFrom = 0;
      this.#unverifiedHash = undefined;
    }
    this.#bytesAtStart = this.#ledger.bytes;
    if (isDue && !this.#isOver) await this.#moveBase(isAll);
    if (this.#hasDropped && !this.#isOver) await this.#deleteDropped();
    if (!this.#hasDropped && !this.#isOver && this.#isSaveDue()) await this.#saveIndex();
    if (!this.#isOver && (isAll || this.#isCollectionDue()))
      await this.#collect(isAll || isTight(state));
    const rewrites = isAll ? canRewrite(state, versions.index.bytes) : this.#isRewriteDue();
    if (this.#isOver || !rewrites) return;
    this.#deletedBytes = 0;
    await records.reclaim(rangeOfPrefix(versionPrefix, blockPrefix));
  }

  async #collect(isAll: boolean): Promise<void> {
    await this.#parts.records.collect({ isAll, goesOn: (hasBlocked) => this.#goesOn(hasBlocked) });
    this.#sweptBytes = 0;
  }

  /** The run may write nothing more: the incarnation ends, or a snapshot replaces the content of the store. */
  get #isOver(): boolean {
    const { ledger, incomplete, removed } = this.#parts.state;
    return this.#pace.isStopped || incomplete || removed || ledger !== this.#ledger;
  }

  get #isOutrun(): boolean {
    const { state, versions } = this.#parts;
    const written = this.#ledger.bytes - this.#bytesAtStart;
    return written >= outrunShare * versions.index.live.bytes && isWorthBase(state, written, 0);
  }

  /** Lets other work run after each slice. False: the run is over. */
  async #goesOn(hasBlockedSyncs = false): Promise<boolean> {
    const { state, clock } = this.#parts;
    if (clock.monotonic() >= this.#sliceEnd) {
      const mayYield = state.ledger.last.index > this.#indexAtSliceEnd && !isTight(state);
      this.#indexAtSliceEnd = state.ledger.last.index;
      const isHurried = this.#hurried > 0 && !(hasBlockedSyncs && mayYield);
      // Full rests would let the log grow faster than it shrinks.
      if (isHurried || this.#isOver || fillOf(state) > restingFillMax || this.#isOutrun) {
        if (mayYield && !this.#isOver && this.#written.perMs <= lightBytesPerMs)
          await this.#pace.rest(Infinity, urgentShare);
        await nextTurn(clock);
        this.#pace.begin();
      } else await this.#pace.rest();
      this.#sliceEnd = clock.monotonic() + sliceMs;
    }
    return !this.#isOver;
  }

  async #moveBase(isAll: boolean): Promise<void> {
    const { records, summaries, clock, stored, give } = this.#parts;
    const committed = {
      ...this.#ledger,
      historyFrom: this.#keptFrom(isAll ? activeListMs : holdMs),
    };
    const { watermark, historyFrom } = committed;
    this.#tried = { historyFrom, bytes: committed.bytes, index: watermark.index };
    await stored();
    const old = await readWholeBase(records);
    const next = new BaseBuilder(this.#ledger.epochRanges, () => this.#goesOn());
    if (!(await next.begin(old)) || this.#isOver) return;
    const from = next.at.index;
    const base = await this.#advance(next, committed, isAll);
    if (base === undefined) return;
    if (!this.#isOver && this.#isSaveDueBefore(base.id.index)) await this.#saveIndex();
    if (this.#isOver || base.id.index === from) return;
    const whole = await next.finish();
    if (whole === undefined || this.#isOver) return;
    records.write(recordBase(whole, old?.base, this.#options.chunkBytes), { sync: true });
    await records.settled();
    if (this.#isOver) return;
    summaries.dropBefore(base.id.index);
    give({ type: 'BaseWritten', base, now: clock.monotonic() });
  }

  /** Folds the log until its summaries may be used, applies them, and folds the rest. Undefined: the run is over. */
  async #advance(
    next: BaseBuilder,
    committed: CommittedPart,
    isAll: boolean,
  ): Promise<LogMark | undefined> {
    const { state, log, summaries } = this.#parts;
    let { bytes } = state.kept.base;
    /** False: the fold has ended before the condition was met. */
    const foldUntil = async (isMet: () => boolean): Promise<boolean> => {
      for await (const block of log.read(next.at)) {
        if (!(await this.#goesOn())) break;
        if (next.at.index === this.#countedFrom && next.hash === this.#unverifiedHash)
          this.#unverifiedHash = undefined;
        if (isMet()) return true;
        if (!(await this.#isBeforeHistory(block, next.revision, committed, isAll))) break;
        if (!isAll && this.#isInTail(block.end, bytes + block.bytes.length)) break;
        next.fold(block);
        bytes = block.end.index === this.#countedFrom ? 0 : bytes + block.bytes.length;
      }
      return false;
    };
    const usable = summaries.all
      .filter(({ end }) => end.revision < committed.historyFrom)
      .filter(({ end }) => isAll || !this.#isInTail(end.id, end.bytes));
    const starts = new Set(usable.map(({ after }) => after));
    if (await foldUntil(() => starts.has(next.at.index) && this.#mayUseSummaries())) {
      const rest = usable.filter(({ after }) => after >= next.at.index);
      if (!(await next.apply(rest, log))) return undefined;
      bytes = rest.at(-1)?.end.bytes ?? bytes;
      await foldUntil(() => false);
    }
    return this.#isOver ? undefined : { id: next.at, bytes, revision: next.revision };
  }

  /** A fold also checks the log before it is dropped (R18). Only urgent work is worth omitting that check. */
  #mayUseSummaries(): boolean {
    const { state } = this.#parts;
    const { damage, suspicion, disputes } = state.findings;
    const isInDoubt = damage !== undefined || suspicion !== undefined || disputes.length > 0;
    if (isInDoubt || this.#unverifiedHash !== undefined) return false;
    return this.#hurried > 0 || fillOf(state) > 1 || this.#isOutrun;
  }

  /** A watch may begin with the first revision of history, so the log keeps the writes of that revision (R24). */
  async #isBeforeHistory(
    block: LogBlock,
    revisionBefore: number,
    committed: CommittedPart,
    isAll: boolean,
  ): Promise<boolean> {
    const { watermark, historyFrom, committedRevision } = committed;
    const revision = revisionOf(block.entries.at(-1) ?? block.end);
    if (block.end.index > watermark.index || revision > historyFrom) return false;
    const isWritten = revision > revisionBefore && revision - revisionBefore < leap;
    if (revision < historyFrom || !isWritten) return true;
    // Entries that change no key may fill the log after the newest revision. And deleted values must not wait for another compaction.
    const isFreeing = block.entries.some((entry) => frees(entry, isAll));
    if (historyFrom < committedRevision) return isFreeing && this.#wasNewest(block, revision);
    return isFreeing || fillOf(this.#parts.state) > 1;
  }

  /** Was the block's revision still the newest when it was compacted? Each member gives the same answer, however late it asks. */
  async #wasNewest({ previous }: LogBlock, revision: number): Promise<boolean> {
    for await (const { entries } of this.#parts.log.read(previous)) {
      for (const entry of entries) {
        if (revisionOf(entry) > revision) return false;
        const { record } = decodeEntry(entry);
        if (record?.$case === 'compacted' && record.value.revision === revision) return true;
      }
      if (!(await this.#goesOn())) break;
    }
    return false;
  }

  /** The end of the log stays for a follower that was away, as far as it costs less than a snapshot would. */
  #isInTail(end: EntryId, bytesThrough: number): boolean {
    const { bytesMax, entriesMax } = this.#options.bounds;
    const tailBytes = Math.min(bytesMax, this.#parts.versions.index.live.bytes) / 4;
    const { bytes, last } = this.#ledger;
    return bytes - bytesThrough < tailBytes && last.index - end.index < entriesMax / 4;
  }

  async #deleteDropped(): Promise<void> {
    const { log, records, versions } = this.#parts;
    const { start } = log;
    this.#hasDropped = false;
    if (start.index === 0) return;
    const goesOn = (): Promise<boolean> => this.#goesOn();
    this.#deletedBytes += await versions.deleteOldCopies(goesOn);
    this.#deletedBytes += await deleteRecords(records, blocksBetween(0, start.index), goesOn);
    if (this.#isOver) return;
    for await (const bytes of versions.sweep(start.index)) {
      this.#deletedBytes += bytes;
      this.#sweptBytes += bytes;
      if (!(await this.#goesOn())) return;
    }
  }

  async #saveIndex(): Promise<void> {
    const { versions, stored } = this.#parts;
    const { watermark, committedRevision: revision } = this.#ledger;
    const { chunkBytes } = this.#options;
    const goesOn = (): Promise<boolean> => this.#goesOn();
    await stored();
    if (!this.#isOver)
      await versions.save({ entry: watermark.index, revision, chunkBytes, goesOn });
    if (!this.#isOver) this.#deletedBytes += await versions.deleteOldCopies(goesOn);
  }
}

/** Does an entry delete a range, or with `isAll` any key? */
function frees(entry: Envelope, isAll: boolean): boolean {
  const { record, writes } = decodeEntry(entry);
  if (deletedRangesOf(record).length > 0) return true;
  return isAll && writes.some(({ value, isChange }) => value === undefined && isChange);
}
