import { type Clock, nextTurn } from '../../base/clock.js';
import { Pace } from '../../base/pace.js';
import type { Ledger } from '../ledger/ledger.js';
import { fillOf, isWorthBase } from '../protocol/compaction/retention.js';
import type { NodeState } from '../protocol/state.js';
import { isTight } from '../protocol/writes/space.js';
import type { VersionStore } from './version-store.js';

/** Milliseconds of work between two pauses. */
const sliceMs = 5;
/** The work is urgent above this part of the log's bound. A joining member replays the log, which takes longer than a snapshot of the same size. */
const throttledFillMax = 1.05;
/** It is also urgent once clients have written this part of the data since it began: they fill the disk faster than it frees it. */
const outrunShare = 1 / 32;
/**
 * Urgent work keeps to this share of the time while clients write at most so many bytes: it is still several times faster than they are.
 * Without pauses, a write waits for a slice in each of its turns, and writes pile up during a garbage collection.
 */
const urgentShare = 0.5;
const lightBytesPerMs = 500;
/** Milliseconds over which the rate of writes is measured. */
const rateMs = 10_000;

interface ThrottleParts {
  readonly state: NodeState;
  readonly versions: Pick<VersionStore, 'index'>;
  readonly clock: Clock;
}

/** Keeps the passes of a compaction to their share of the time, and tells their jobs when to stop. */
export class Throttle {
  /** Callers that wait for a pass: its work is urgent. */
  waiters = 0;
  readonly #parts: ThrottleParts;
  readonly #pace: Pace;
  /** The ledger that the last pass began with, and its bytes at that time. */
  #begun: { readonly ledger: Ledger; readonly bytes: number };
  #sliceEnd = 0;
  /** The log's last entry when the previous slice ended. */
  #indexAtSliceEnd = 0;
  /** The ledger's bytes at a monotonic time, and their rate before it. */
  #written = { at: -Infinity, bytes: 0, perMs: 0 };

  constructor(parts: ThrottleParts, share: number) {
    this.#parts = parts;
    this.#pace = new Pace(parts.clock, share);
    this.#begun = { ledger: parts.state.ledger, bytes: 0 };
  }

  /** The ledger that the last pass began with. After a snapshot the state has another one. */
  get ledger(): Ledger {
    return this.#begun.ledger;
  }

  get writtenBytesPerMs(): number {
    return this.#written.perMs;
  }

  get isClosed(): boolean {
    return this.#pace.isStopped;
  }

  /** The pass may write nothing more: the incarnation ends, or a snapshot replaces the content of the store. */
  get isCancelled(): boolean {
    const { ledger, incomplete, removed } = this.#parts.state;
    return this.isClosed || incomplete || removed || ledger !== this.ledger;
  }

  /** A caller waits, writes outrun the pass, or the log is filled above this part of its bound. */
  isUrgentAbove(fill: number): boolean {
    return this.waiters > 0 || this.#isBehind(fill);
  }

  #isBehind(fill: number): boolean {
    const { state, versions } = this.#parts;
    if (fillOf(state) > fill) return true;
    const written = this.ledger.bytes - this.#begun.bytes;
    return written >= outrunShare * versions.index.live.bytes && isWorthBase(state, written, 0);
  }

  /** Measures the rate of writes. */
  tick(now: number): void {
    const { bytes } = this.#parts.state.ledger;
    const last = this.#written;
    if (now - last.at < rateMs) return;
    this.#written = { at: now, bytes, perMs: (bytes - last.bytes) / (now - last.at) };
  }

  beginPass(): void {
    const { ledger } = this.#parts.state;
    this.#pace.begin();
    this.#begun = { ledger, bytes: ledger.bytes };
  }

  /** A job calls this between its steps. It lets other work run after each slice. False: the pass is cancelled. */
  readonly proceed = async (hasBlockedSyncs = false): Promise<boolean> => {
    const { state, clock } = this.#parts;
    if (clock.monotonic() >= this.#sliceEnd) {
      const mayYield = state.ledger.last.index > this.#indexAtSliceEnd && !isTight(state);
      this.#indexAtSliceEnd = state.ledger.last.index;
      const isHurried = this.waiters > 0 && !(hasBlockedSyncs && mayYield);
      // Full pauses would let the log grow faster than it shrinks.
      if (isHurried || this.isCancelled || this.#isBehind(throttledFillMax)) {
        if (mayYield && !this.isCancelled && this.#written.perMs <= lightBytesPerMs)
          await this.#pace.rest(Infinity, urgentShare);
        await nextTurn(clock);
        this.#pace.begin();
      } else await this.#pace.rest();
      this.#sliceEnd = clock.monotonic() + sliceMs;
    }
    return !this.isCancelled;
  };

  /** Cancels the present pass and all later ones. */
  close(): void {
    this.#pace.stop();
  }
}
