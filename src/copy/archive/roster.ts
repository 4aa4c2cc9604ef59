import type { NodeState } from '../../chain/protocol/state.js';
import type { Member } from '../../gen/keychaindb/v1/coordinator.js';
import { nameKey, sameName, servingOf, tailOf } from '../../model/view.js';

/** R37: the last serving member that has an archive ships. The view does not say who has one, so each node asks, from the tail backwards. */
export class Roster {
  readonly #state: NodeState;
  /** By `nameKey`. A process gets no archive while it runs, and a new process is a new incarnation. */
  #withoutArchive: ReadonlySet<string> = new Set();

  constructor(state: NodeState) {
    this.#state = state;
  }

  /** As far as this node knows. Undefined: no serving member has an archive. */
  get shipper(): Member | undefined {
    const lacksArchive = (member: Member): boolean => this.#withoutArchive.has(nameKey(member));
    return servingOf(this.#state.seen).findLast((member) => !lacksArchive(member));
  }

  /** A tail waits for its authority. */
  get isOwnTurn(): boolean {
    const { authority, self, seen } = this.#state;
    if (authority) return true;
    const { shipper } = this;
    return shipper !== undefined && sameName(shipper, self) && shipper !== tailOf(seen);
  }

  /** True: there are serving members, and each has said that it has no archive. */
  get isVacant(): boolean {
    return this.shipper === undefined && tailOf(this.#state.seen) !== undefined;
  }

  noteWithoutArchive(member: Member): void {
    const known = servingOf(this.#state.seen)
      .map(nameKey)
      .filter((key) => this.#withoutArchive.has(key));
    this.#withoutArchive = new Set([...known, nameKey(member)]);
  }
}
