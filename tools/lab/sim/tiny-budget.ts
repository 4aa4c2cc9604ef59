import type { Clock } from '../../../src/base/clock.js';
import type { Claim, Share } from '../../../src/rpc/budget.js';
import { ResponseMemory } from '../../../src/rpc/response-budget.js';
import type { Coverage } from './coverage.js';

/** A budget counts values above 4 KiB, and etcd's responses above 16 KiB. From 6 KiB on, version records are in pieces. */
export const countedValueBytes = 6 << 10;
const fetchMs = 100;

/** Memory for one response at a time, so that reads wait for each other while faults hit them. */
export class TinyResponseMemory extends ResponseMemory {
  readonly #coverage: Coverage;

  constructor(clock: Clock, coverage: Coverage) {
    super(clock, { heldBytesMax: countedValueBytes, askedBytesMax: countedValueBytes });
    this.#coverage = coverage;
  }

  /** A simulated client fetches a response at once, so the memory is kept for it here. */
  override count(share: Share, bytes: number): void {
    if (bytes >= 0) super.count(share, bytes);
    else this.clock.after(fetchMs, () => super.count(share, bytes));
  }

  override enqueue(share: Share, claim: Claim): void {
    this.#coverage.count('response waited for memory');
    super.enqueue(share, claim);
  }
}
