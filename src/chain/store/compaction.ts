import { isDamage } from '../../base/errors.js';
import { blockPrefix, blocksBetween, rangeOfPrefix, versionPrefix } from '../../log/engine/keys.js';
import { emptyRevision } from '../ledger/fold.js';
import { fillOf } from '../protocol/compaction/retention.js';
import {
  type Garbage,
  isSaveDueBefore,
  type Job,
  type JobFacts,
  type JobType,
  needsFullPass,
  nextJob,
} from '../protocol/compaction/store-jobs.js';
import { logBoundsDefault } from '../protocol/limits.js';
import { canRewrite } from '../protocol/writes/space.js';
import { chunkBytesMax, deleteRecords } from './base.js';
import { Checkpointer, type CheckpointOptions, type CheckpointParts } from './checkpointer.js';
import { Throttle } from './throttle.js';
import { holdMs } from './version-store.js';

export interface CompactionOptions extends CheckpointOptions {
  /** The index is not saved for fewer small versions: a start reads 131,072 records in about two seconds. */
  readonly unsavedMin: number;
}

export const compactionDefault: CompactionOptions = {
  ...logBoundsDefault,
  chunkBytes: chunkBytesMax,
  unsavedMin: 1 << 17,
};

interface CompactionParts extends CheckpointParts {
  readonly failed: (error: unknown) => void;
}

/** Milliseconds after a pass that failed, e.g. for want of a file handle, before the next one. */
const retryMs = 60_000;
/** A full pass spares only the lists that have read a page within this many milliseconds. */
const activeListMs = 1_000;

/** Runs the jobs that `protocol/compaction/store-jobs.ts` chooses, one at a time, beside the writes of the chain. */
export class Compaction {
  readonly #parts: CompactionParts;
  readonly #options: CompactionOptions;
  readonly #throttle: Throttle;
  readonly #checkpointer: Checkpointer;
  readonly #garbage: Garbage;
  #running: Promise<void> | undefined;
  /** Monotonic milliseconds before which nothing is tried; after damage, for ever. */
  #notBefore = 0;
  /** The oldest state that was kept when space was last freed because it was short (R31). A list may have held it. */
  #reclaimedFrom = emptyRevision;
  #erasedThrough = 0;

  constructor(parts: CompactionParts, options: CompactionOptions) {
    this.#parts = parts;
    this.#options = options;
    this.#throttle = new Throttle(parts, options.compactionShare);
    this.#checkpointer = new Checkpointer(parts, options, this.#throttle);
    // An earlier process has swept at least this much.
    const usedBytes = parts.versions.index.bytes + parts.state.ledger.stagedBytes;
    const sweptBytes = Math.max(0, parts.records.blobBytes - usedBytes);
    this.#garbage = { hasDropped: true, deletedBytes: 0, sweptBytes };
  }

  get isRunning(): boolean {
    return this.#running !== undefined;
  }

  /** Starts a pass if a job is due. */
  tick(): void {
    const { clock, failed } = this.#parts;
    const now = clock.monotonic();
    this.#throttle.tick(now);
    if (this.isRunning || this.#throttle.isClosed || now < this.#notBefore) return;
    const facts = this.#facts({ isFullPass: false });
    const keptFrom = this.#keptFrom(activeListMs);
    if (needsFullPass(facts, { keptFrom, reclaimedFrom: this.#reclaimedFrom })) {
      this.#reclaimedFrom = keptFrom;
      this.reclaim().catch(failed);
    } else if (nextJob(facts) !== undefined) this.#start(facts).catch(failed);
  }

  /** Frees all that history does not need, however little. Resolves when the disk has the space back. */
  async reclaim(): Promise<void> {
    this.#throttle.waiters += 1;
    try {
      while (this.#running !== undefined) await this.#running;
      if (!this.#throttle.isClosed) await this.#start(this.#facts({ isFullPass: true }));
    } finally {
      this.#throttle.waiters -= 1;
    }
  }

  /**
   * A full pass for R42. True: no file has a value any more that was replaced by this revision. False: a follower, a list or the archive
   * still needs the log, or the disk has no room for a rewrite.
   */
  async erase(revision: number): Promise<boolean> {
    const { state, versions } = this.#parts;
    const { start, base } = state.kept;
    // The pass itself uses space before it decides on the rewrite.
    if (!canRewrite(state, 2 * versions.index.bytes)) return false;
    const isHeld = base.revision >= revision || this.#keptFrom(activeListMs) < revision;
    if (start.revision < revision && isHeld) return false;
    this.#erasedThrough = Math.max(this.#erasedThrough, revision);
    await this.reclaim();
    const isSwept = state.kept.start.revision >= revision && !this.#garbage.hasDropped;
    return isSwept && canRewrite(state, versions.index.bytes) && !this.#throttle.isCancelled;
  }

  /** The log begins later now. A later pass sweeps its dropped blocks. */
  dropped(): void {
    this.#garbage.hasDropped = true;
  }

  /** Cancels the present pass. */
  async close(): Promise<void> {
    this.#throttle.close();
    await this.#running;
  }

  #facts(pass: { readonly isFullPass: boolean; readonly after?: JobType }): JobFacts {
    const { state, versions, records } = this.#parts;
    const isSameLedger = state.ledger === this.#throttle.ledger;
    return {
      state,
      after: pass.after,
      isFullPass: pass.isFullPass,
      index: versions.index,
      savedThrough: versions.savedThrough,
      unsaved: versions.unsaved,
      unsavedBytes: versions.unsavedBytes,
      unsavedMin: this.#options.unsavedMin,
      keptFrom: this.#keptFrom(holdMs),
      lastAttempt: isSameLedger ? this.#checkpointer.lastAttempt : undefined,
      garbage: this.#garbage,
      blobBytes: records.blobBytes,
      writtenBytesPerMs: this.#throttle.writtenBytesPerMs,
    };
  }

  /** The oldest state that history has, or that a list has read within this time. A log far above its bound waits for no list. */
  #keptFrom(withinMs: number): number {
    const { state, versions, clock } = this.#parts;
    const held =
      fillOf(state) > 1.5 ? Infinity : versions.holds.oldest(clock.monotonic() - withinMs);
    return Math.min(state.ledger.historyFrom, held);
  }

  #start(facts: JobFacts): Promise<void> {
    const pass = this.#runPass(facts);
    this.#running = pass
      .catch((error: unknown) => {
        // Damage lasts: the log keeps growing, and the operator is notified.
        this.#notBefore = isDamage(error) ? Infinity : this.#parts.clock.monotonic() + retryMs;
        this.#garbage.hasDropped = true;
        this.#checkpointer.forgetAttempt();
      })
      .finally(() => {
        this.#running = undefined;
      });
    return pass;
  }

  async #runPass(facts: JobFacts): Promise<void> {
    const { state, isFullPass } = facts;
    if (state.ledger !== this.#throttle.ledger) this.#checkpointer.ledgerReplaced();
    this.#throttle.beginPass();
    let job = nextJob(facts);
    while (job !== undefined && !this.#throttle.isCancelled) {
      await this.#jobs[job.type](job);
      job = nextJob(this.#facts({ isFullPass, after: job.type }));
    }
  }

  readonly #jobs: Readonly<Record<JobType, (job: Job) => Promise<void>>> = {
    checkpoint: ({ isAll }) => this.#checkpoint(isAll),
    sweep: () => this.#sweep(),
    saveIndex: () => this.#saveIndex(),
    collect: ({ isAll }) => this.#collect(isAll),
    rewrite: () => this.#rewrite(),
  };

  #checkpoint(isAll: boolean): Promise<void> {
    return this.#checkpointer.run({
      keptFrom: this.#keptFrom(isAll ? activeListMs : holdMs),
      isAll,
      erasedThrough: this.#erasedThrough,
      saveIndexBefore: (entry) =>
        isSaveDueBefore(this.#facts({ isFullPass: isAll }), entry) ? this.#saveIndex() : undefined,
    });
  }

  async #sweep(): Promise<void> {
    const { log, records, versions } = this.#parts;
    const { start } = log;
    const { proceed } = this.#throttle;
    const garbage = this.#garbage;
    garbage.hasDropped = false;
    if (start.index === 0) return;
    garbage.deletedBytes += await versions.deleteOldCopies(proceed);
    garbage.deletedBytes += await deleteRecords(records, blocksBetween(0, start.index), proceed);
    if (this.#throttle.isCancelled) return;
    for await (const bytes of versions.sweep(start.index)) {
      garbage.deletedBytes += bytes;
      garbage.sweptBytes += bytes;
      if (!(await proceed())) return;
    }
  }

  async #saveIndex(): Promise<void> {
    const { versions, stored } = this.#parts;
    const { ledger, proceed: goesOn } = this.#throttle;
    const { watermark, committedRevision: revision } = ledger;
    const { chunkBytes } = this.#options;
    await stored();
    if (this.#throttle.isCancelled) return;
    await versions.save({ entry: watermark.index, revision, chunkBytes, goesOn });
    if (this.#throttle.isCancelled) return;
    this.#garbage.deletedBytes += await versions.deleteOldCopies(goesOn);
  }

  async #collect(isAll: boolean): Promise<void> {
    await this.#parts.records.collect({ isAll, goesOn: this.#throttle.proceed });
    this.#garbage.sweptBytes = 0;
  }

  #rewrite(): Promise<void> {
    this.#garbage.deletedBytes = 0;
    return this.#parts.records.reclaim(rangeOfPrefix(versionPrefix, blockPrefix));
  }
}
