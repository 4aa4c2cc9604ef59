import { equalBytes } from '../../../src/base/bytes.js';
import type { Timing } from '../../../src/base/timing.js';
import type { View } from '../../../src/gen/keychaindb/v1/coordinator.js';
import { servingOf } from '../../../src/model/view.js';
import type { RaftStatus } from '../../../src/raft/raft.js';
import type { Ghost } from './ghost.js';
import type { Machine, Place, PlaceKind } from './machine.js';

/** The part of `SimCluster` that the operator looks at. */
interface World {
  readonly ghost: Ghost;
  readonly leader: Place | undefined;
  readonly timing: Timing;
  named(id: string): Machine;
  of(kind: PlaceKind): readonly Place[];
}

/**
 * With a minimum of one copy, R10 may leave a member alone before anybody knows that its store is damaged. When that store is set
 * aside, the chain needs `chain recover`. The operator helps only then: any other loss of the last store is the product's fault.
 */
export class LastStore {
  /** The simulated time at which a leader appended each entry of Raft's log, by index. */
  readonly #proposedAt = new Map<number, number>();
  /** When the leader proposed the change that left one member alone. */
  #leftAloneAt = Number.POSITIVE_INFINITY;
  #proposed = '';

  followRaft({ role, term, last }: RaftStatus, now: number): void {
    const entry = `${term}/${last.index}`;
    if (role !== 'leader' || last.generation !== term || entry === this.#proposed) return;
    this.#proposed = entry;
    this.#proposedAt.set(last.index, now);
  }

  /** @param index of the entry of Raft's log that made the view */
  followView(before: View | undefined, view: View, index: number): void {
    if (before === undefined || view.epoch <= before.epoch) return;
    if (servingOf(before).length > 1 && servingOf(view).length === 1)
      this.#leftAloneAt = this.#proposedAt.get(index) ?? Number.POSITIVE_INFINITY;
  }

  /** Does what `status` advises: gives up the lost member, and continues with the longest log. */
  recover(cluster: World): void {
    const { ghost, leader, timing } = cluster;
    const view = ghost.decided;
    if (view === undefined || (view.minCopies ?? 1) > 1) return;
    const [last, ...others] = servingOf(view);
    if (last === undefined || others.length > 0) return;
    const { node, hurt } = cluster.named(last.id).role('node');
    const isLost =
      node === undefined
        ? hurt === last.incarnation
        : !equalBytes(node.state.self.storeId, last.storeId);
    if (!isLost) return;
    const endedAt = ghost.processOf(last)?.endedAt ?? Number.NEGATIVE_INFINITY;
    if (this.#leftAloneAt > endedAt + timing.detectionMs / 2) return;
    const logs = cluster.of('node').flatMap(({ node }) => node?.state ?? []);
    const [kept] = logs.sort((a, b) => b.ledger.last.index - a.ledger.last.index);
    if (kept === undefined || kept.ledger.last.index < ghost.committed.length) return;
    ghost.recoveries.add(view.epoch + 1);
    const request = { id: kept.self.id, lostIds: [last.id], expectedEpoch: view.epoch };
    leader?.coordinator?.operator.recoverChain(request, 1_000).catch(() => undefined);
  }
}
