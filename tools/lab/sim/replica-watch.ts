import type { ChainEvent } from '../../../src/chain/protocol/events.js';
import { followsIn } from '../../../src/chain/protocol/views.js';
import type { NodeHandle } from '../../../src/chain/runtime.js';
import type { View } from '../../../src/gen/keychaindb/v1/coordinator.js';
import { check } from '../base/check.js';
import type { Coverage } from './coverage.js';
import type { SimProcess } from './process.js';

/** Milliseconds of running for which a replica may miss that it is behind. */
const overdueMsMax = 1_000;
/** A longer time between two turns of a process is a pause, in which it can notice nothing. */
const turnGapMsMax = 200;
/** Milliseconds that the conversion between clocks may be off. */
const roundingMs = 0.001;

/** What the ghost knows of G. Entry i + 1 stands at place i. */
interface Commits {
  readonly committed: readonly { readonly generation: number }[];
  readonly committedAt: readonly number[];
  readonly isTimely: boolean;
}

interface Watched {
  readonly process: SimProcess;
  readonly handle: NodeHandle;
  readonly active: View | undefined;
}

/** The part of the ghost that follows one incarnation while it is a replica (R32, R33). */
export class ReplicaWatch {
  readonly #ghost: Commits;
  readonly #coverage: Coverage;
  #turnAt = 0;
  #overdueMs = 0;
  #hasWatches = false;
  #isClosed = false;

  constructor(ghost: Commits, coverage: Coverage) {
    this.#ghost = ghost;
    this.#coverage = coverage;
  }

  follow({ active, handle, process }: Watched, event: ChainEvent): void {
    const { self, ledger } = handle.state;
    const { committed, committedAt, isTimely } = this.#ghost;
    const isSpare = active !== undefined && followsIn(active, self);
    if (event.type === 'BlockAppended' && isSpare) {
      const { end } = event.block;
      const isCommitted = committed[end.index - 1]?.generation === end.generation;
      check(isCommitted, 'spares', 'a spare gets committed entries only', { id: self.id, end });
    }
    if (event.type === 'TicketConfirmed' && isTimely) {
      const askedAt = process.simulatedTimeOf(event.askedAt);
      const missedAt = committedAt[ledger.watermark.index] ?? Number.POSITIVE_INFINITY;
      const facts = { id: self.id, watermark: ledger.watermark, askedAt, missedAt };
      const what = 'a replica has all that was committed before a confirmed query';
      check(missedAt > askedAt - roundingMs, 'replica reads', what, facts);
    }
    if (event.type === 'UpDialed' && event.isSpare) {
      const isInChain = active?.members.some(({ id }) => id === self.id) === true;
      const what = 'a store that may have to go on alone keeps its staged entries';
      check(!isInChain, 'spares', what, { id: self.id, epoch: active?.epoch });
    }
    if (event.type === 'ReplicaFellBehind') this.#coverage.count('replica fell behind');
    if (!isSpare) return;
    if (event.type === 'SpareReconciled') this.#coverage.count('replica fed by a replica');
    if (event.type === 'SnapshotInstalled') this.#coverage.count('snapshot to a spare');
  }

  /** The node refuses every request and has no ticks, while the rest of its server may still be stopping. */
  closed(): void {
    this.#isClosed = true;
  }

  /** Called after each turn of the process. */
  check({ handle, process }: Watched): void {
    if (this.#isClosed) return;
    const { replica, timing, self } = handle.state;
    const now = process.clock.monotonic();
    const isOverdue = replica.isCurrent && now - replica.confirmedAt > 2 * timing.detectionMs;
    const gap = now - this.#turnAt;
    this.#turnAt = now;
    this.#overdueMs = isOverdue ? this.#overdueMs + (gap < turnGapMsMax ? gap : 0) : 0;
    const what = 'a replica without a confirmed query stops being current';
    check(this.#overdueMs < overdueMsMax, 'replica reads', what, { id: self.id });
    const hasWatches = replica.isCurrent && handle.watches.count > 0;
    if (hasWatches && !this.#hasWatches) this.#coverage.count('watch at a replica');
    this.#hasWatches = hasWatches;
  }
}
