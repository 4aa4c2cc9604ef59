import type { ChainInput } from '../protocol/inputs.js';
import { parkedReadsMax } from '../protocol/limits.js';
import { isConfirmed, nextTicket } from '../protocol/replica-reads.js';
import type { NodeState } from '../protocol/state.js';

/**
 * The reads at a replica that wait for the confirmation of their ticket (R33). Their keys and tokens are looked at only afterwards: the
 * replica may not have the user yet.
 */
export class HeldReads<Read> {
  readonly #state: NodeState;
  readonly #give: (input: ChainInput) => void;
  /** By rising ticket. */
  readonly #held: { readonly ticket: number; readonly reads: Read[] }[] = [];
  #count = 0;

  constructor(state: NodeState, give: (input: ChainInput) => void) {
    this.#state = state;
    this.#give = give;
  }

  get count(): number {
    return this.#count;
  }

  /** False: there is no room for them. */
  hold(reads: Read[], now: number): boolean {
    if (this.#count + reads.length > parkedReadsMax) return false;
    this.#count += reads.length;
    const ticket = nextTicket(this.#state);
    const last = this.#held.at(-1);
    if (last?.ticket === ticket) last.reads.push(...reads);
    else {
      this.#held.push({ ticket, reads });
      this.#give({ type: 'TicketTaken', now });
    }
    return true;
  }

  /** Hands over the reads that are confirmed; all, if the node is no current replica any more. */
  release(take: (reads: readonly Read[], ticket: number) => void): void {
    for (let [first] = this.#held; first !== undefined; [first] = this.#held) {
      if (this.#state.replica.isCurrent && !isConfirmed(this.#state, first.ticket)) return;
      this.#held.shift();
      this.#count -= first.reads.length;
      take(first.reads, first.ticket);
    }
  }
}
