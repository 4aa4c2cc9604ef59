import type { Clock } from '../../base/clock.js';
import type { EntryId, Envelope } from '../../gen/keychaindb/v1/log.js';
import type { EventLog, LogBlock } from '../../log/event-log.js';
import type { Records } from '../../log/records.js';
import { deletedRangesOf, leap } from '../../model/operations/records.js';
import { decodeEntry, revisionOf } from '../ledger/fold.js';
import type { LogBounds, LogMark } from '../ledger/log-range.js';
import { fillOf } from '../protocol/compaction/retention.js';
import type { CheckpointAttempt } from '../protocol/compaction/store-jobs.js';
import type { ChainInput } from '../protocol/inputs.js';
import type { NodeState } from '../protocol/state.js';
import { readWholeBase, recordBase } from './base.js';
import { BaseBuilder } from './base-builder.js';
import type { LogSummaries } from './log-summaries.js';
import type { CommittedPart } from './node-log.js';
import { StateHash } from './state-hash.js';
import type { Throttle } from './throttle.js';
import type { VersionStore } from './version-store.js';

export interface CheckpointParts {
  readonly state: NodeState;
  readonly log: EventLog;
  readonly records: Records;
  readonly versions: VersionStore;
  readonly summaries: LogSummaries;
  readonly clock: Clock;
  /** Resolves when everything that is committed by now is in the store. */
  readonly stored: () => Promise<void>;
  readonly give: (input: ChainInput) => void;
}

export interface CheckpointOptions extends LogBounds {
  /** Bytes of the records in one chunk; one record may be larger. */
  readonly chunkBytes: number;
}

interface CheckpointJob {
  /** The oldest revision that must stay readable. */
  readonly keptFrom: number;
  /** Keeps no end of the log for followers, and frees every deleted key. */
  readonly isAll: boolean;
  /** The writes of this revision and of earlier ones go, even if a watch could still begin with them. */
  readonly erasedThrough: number;
  /** Saves the index if it would be lost with the log through this entry. Undefined: there is nothing to wait for. */
  saveIndexBefore(entry: number): Promise<void> | undefined;
}

const noAttempt: CheckpointAttempt = { historyFrom: 0, bytes: 0, index: 0 };

/** Folds the old checkpoint (the base of the log) and the log after it into a new one (R17). No live value is written again. */
export class Checkpointer {
  readonly #parts: CheckpointParts;
  readonly #options: CheckpointOptions;
  readonly #throttle: Throttle;
  /** The ledger counts bytes from this entry on. The bytes before it are an estimate. */
  #countedFrom: number;
  /** Of the ledger that the start has loaded, until a fold gives the same. Summaries would carry its damage into the checkpoint. */
  #unverifiedHash: string | undefined;
  #lastAttempt = noAttempt;

  constructor(parts: CheckpointParts, options: CheckpointOptions, throttle: Throttle) {
    const { ledger } = parts.state;
    this.#parts = parts;
    this.#options = options;
    this.#throttle = throttle;
    this.#countedFrom = ledger.watermark.index;
    this.#unverifiedHash = new StateHash().with(ledger);
  }

  get lastAttempt(): CheckpointAttempt {
    return this.#lastAttempt;
  }

  /** After a failure, the same checkpoint may be tried again. */
  forgetAttempt(): void {
    this.#lastAttempt = noAttempt;
  }

  /** A snapshot has replaced the ledger that the start loaded. */
  ledgerReplaced(): void {
    this.#countedFrom = 0;
    this.#unverifiedHash = undefined;
  }

  async run(job: CheckpointJob): Promise<void> {
    const { keptFrom: historyFrom, saveIndexBefore } = job;
    const { records, summaries, clock, stored, give } = this.#parts;
    const throttle = this.#throttle;
    const committed = { ...throttle.ledger, historyFrom };
    this.#lastAttempt = { historyFrom, bytes: committed.bytes, index: committed.watermark.index };
    await stored();
    const old = await readWholeBase(records);
    const next = new BaseBuilder(throttle.ledger.epochRanges, throttle.proceed);
    if (!(await next.begin(old)) || throttle.isCancelled) return;
    const from = next.at.index;
    const base = await this.#advance(next, committed, job);
    if (base === undefined || throttle.isCancelled) return;
    const saving = saveIndexBefore(base.id.index);
    if (saving !== undefined) await saving;
    if (throttle.isCancelled || base.id.index === from) return;
    const complete = await next.finish();
    if (complete === undefined || throttle.isCancelled) return;
    records.write(recordBase(complete, old?.base, this.#options.chunkBytes), { sync: true });
    await records.settled();
    if (throttle.isCancelled) return;
    summaries.dropBefore(base.id.index);
    give({ type: 'BaseWritten', base, now: clock.monotonic() });
  }

  /** Folds the log until its summaries may be used, applies them, and folds the rest. Undefined: the pass is cancelled. */
  async #advance(
    next: BaseBuilder,
    committed: CommittedPart,
    job: CheckpointJob,
  ): Promise<LogMark | undefined> {
    const { isAll } = job;
    const { state, log, summaries } = this.#parts;
    let { bytes } = state.kept.base;
    /** False: the fold has ended before the condition was met. */
    const foldUntil = async (isMet: () => boolean): Promise<boolean> => {
      for await (const block of log.read(next.at)) {
        if (!(await this.#throttle.proceed())) break;
        if (next.at.index === this.#countedFrom && next.hash === this.#unverifiedHash)
          this.#unverifiedHash = undefined;
        if (isMet()) return true;
        if (!(await this.#isBeforeHistory(block, next.revision, committed, job))) break;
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
    return this.#throttle.isCancelled ? undefined : { id: next.at, bytes, revision: next.revision };
  }

  /** A fold also checks the log before it is dropped (R18). Only urgent work is worth omitting that check. */
  #mayUseSummaries(): boolean {
    const { state } = this.#parts;
    const { damage, suspicion, disputes } = state.findings;
    const isInDoubt = damage !== undefined || suspicion !== undefined || disputes.length > 0;
    if (isInDoubt || this.#unverifiedHash !== undefined) return false;
    return this.#throttle.isUrgentAbove(1);
  }

  /** A watch may begin with the first revision of history, so the log keeps the writes of that revision (R24). */
  async #isBeforeHistory(
    block: LogBlock,
    revisionBefore: number,
    committed: CommittedPart,
    { isAll, erasedThrough }: CheckpointJob,
  ): Promise<boolean> {
    const { watermark, historyFrom, committedRevision } = committed;
    const revision = revisionOf(block.entries.at(-1) ?? block.end);
    if (block.end.index > watermark.index || revision > historyFrom) return false;
    const isWritten = revision > revisionBefore && revision - revisionBefore < leap;
    if (revision < historyFrom || !isWritten || revisionBefore < erasedThrough) return true;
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
      if (!(await this.#throttle.proceed())) break;
    }
    return false;
  }

  /** The end of the log stays for a follower that was away, as far as it costs less than a snapshot would. */
  #isInTail(end: EntryId, bytesThrough: number): boolean {
    const { logBytesMax, logEntriesMax } = this.#options;
    const tailBytes = Math.min(logBytesMax, this.#parts.versions.index.live.bytes) / 4;
    const { bytes, last } = this.#throttle.ledger;
    return bytes - bytesThrough < tailBytes && last.index - end.index < logEntriesMax / 4;
  }
}

/** Does an entry delete a range, or with `isAll` any key? */
function frees(entry: Envelope, isAll: boolean): boolean {
  const { record, writes } = decodeEntry(entry);
  if (deletedRangesOf(record).length > 0) return true;
  return isAll && writes.some(({ value, isChange }) => value === undefined && isChange);
}
