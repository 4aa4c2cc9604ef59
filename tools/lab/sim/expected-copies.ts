import { MemberState, type View } from '../../../src/gen/keychaindb/v1/coordinator.js';
import { isFullMember, listedIn, nodesOf, servingOf } from '../../../src/model/view.js';
import { check } from '../base/check.js';

/** How the simulated operator has made a cluster. */
export interface Origin {
  /** The data servers of the first list, or those that answered a recovery. Empty: the cluster consists of separate roles. */
  readonly founders: readonly string[];
  readonly hasWitness: boolean;
}

/** The manual's table of the default minimum, by the number of servers that count. */
const copiesByServers = {
  alone: [1, 1, 2, 2, 3, 3, 4, 4, 5, 5, 6],
  besideWitness: [1, 1, 2, 2, 2, 3, 3, 4, 4, 5, 5],
} as const;

/**
 * C1: the number of disks that must have a committed entry. It follows from the servers that the simulator has started, and from the
 * commands of its operator. The minimum that a view names is never read.
 */
export class ExpectedCopies {
  readonly #origin: Origin;
  readonly #askedMinimums: ReadonlySet<number>;
  readonly #members: Set<string>;
  /** The replicas that have served. */
  readonly #replicas = new Set<string>();
  readonly #byEpoch = new Map<number, number>();
  #newest: View | undefined;

  /** @param askedMinimums the counts that the operator has given to `chain min-copies` */
  constructor(origin: Origin, askedMinimums: ReadonlySet<number>) {
    this.#origin = origin;
    this.#askedMinimums = askedMinimums;
    this.#members = new Set(origin.founders);
  }

  inEpoch(epoch: number): number {
    const copies = this.#byEpoch.get(epoch);
    check(copies !== undefined, 'copies', 'a committing view was decided', { epoch });
    return copies;
  }

  follow(view: View): void {
    const before = this.#newest;
    if (before !== undefined && view.epoch <= before.epoch) return;
    this.#newest = view;
    const isRecovered = before !== undefined && view.lineage !== before.lineage;
    if (isRecovered) this.#keepOnly(answering(view));
    else if (before !== undefined) this.#forgetRemoved(before, view);
    for (const node of servingOf(view))
      (isFullMember(node) ? this.#members : this.#replicas).add(node.id);
    // A cluster begins with its minimum. Later the minimum rises only when so many members serve.
    const hasBegun = before !== undefined && before.members.length > 0 && !isRecovered;
    const reached = hasBegun
      ? Math.max(this.inEpoch(before.epoch), servingOf(view).length)
      : Infinity;
    this.#byEpoch.set(view.epoch, Math.min(reached, this.#target(view)));
  }

  #forgetRemoved(before: View, view: View): void {
    const listed = new Set(listedIn(view).map(({ id }) => id));
    const removed = new Set(listedIn(before).flatMap(({ id }) => (listed.has(id) ? [] : id)));
    this.#keepOnly(this.#members.union(this.#replicas).difference(removed));
  }

  #keepOnly(ids: ReadonlySet<string>): void {
    for (const counted of [this.#members, this.#replicas])
      for (const id of counted.difference(ids)) counted.delete(id);
  }

  #target({ length, minCopiesOverride: override }: View): number {
    const all = this.#members.union(this.#replicas).size;
    const servers = Math.max(1, this.#members.size, Math.min(length, all));
    if (override !== undefined) {
      const isAsked = this.#askedMinimums.has(override);
      check(isAsked, 'copies', 'only an operator sets the minimum', { override });
      return Math.min(override, servers);
    }
    const { founders, hasWitness } = this.#origin;
    const copies = copiesByServers[hasWitness ? 'besideWitness' : 'alone'][servers];
    check(copies !== undefined, 'copies', 'the table has so many servers', { servers });
    return founders.length === 0 ? 1 : copies;
  }
}

/** The nodes that ran when an operator recovered the chain. */
function answering(view: View): ReadonlySet<string> {
  return new Set(
    nodesOf(view).flatMap(({ id, state }) => (state === MemberState.OFFLINE ? [] : id)),
  );
}
