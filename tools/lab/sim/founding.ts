import { toHex } from '../../../src/base/bytes.js';
import { votersMax } from '../../../src/model/servers.js';
import { listedIn, servingOf } from '../../../src/model/view.js';
import { isMajority, votersOf } from '../../../src/raft/group.js';
import type { Clients } from './clients.js';
import type { SimCluster } from './cluster.js';
import type { Machine } from './machine.js';

/* R35: faults hit servers with `--cluster` from their first start on, in any order, and without regard to what a cluster can survive. */

/** Milliseconds after which every fault is over, and empty servers would have founded a cluster. */
const settleMs = 7_000;

/** Resolves with false if the faults have destroyed the cluster. Unless it needs a recovery, all servers must join by themselves. */
export async function survivesFounding(
  cluster: SimCluster,
  clients: Clients,
  faults: () => Promise<void>,
): Promise<boolean> {
  const { random, machines, histories } = cluster;
  if (random.chance(0.7)) {
    const founders = 1 + random.int(machines.length);
    const haveBegun = (): boolean =>
      machines.filter(({ disk }) => histories.on(disk)).length >= founders;
    await cluster.until('the founding begins', haveBegun, { everyMs: 5 });
    await cluster.pass(random.pick([0, 300, 2_000, 2_000]));
  }
  const first = histories.newest;
  const isGone = (): boolean =>
    first.id !== '' && machines.every(({ disk }) => histories.on(disk) !== first);
  cluster.checkers.add(() => isGone() && clients.abandon());
  await faults();
  cluster.startAll();
  await cluster.pass(settleMs);
  const facts = (): unknown => machines.map(({ raft }) => raft?.status.group);
  const told = new Set<Machine>();
  const isOver = (): boolean => {
    cluster.undoRemovalsGivenUp();
    readmitReturned(cluster, told);
    return isComplete(cluster) || needsRecovery(cluster);
  };
  await cluster.until('every server joins', isOver, { facts });
  if (isComplete(cluster) && !isGone()) {
    cluster.coverage.count('founding survived');
    return true;
  }
  // The empty servers must not found a second cluster now.
  await cluster.pass(settleMs);
  if (!isGone()) await clients.disconnect();
  return false;
}

/** S5: a replaced disk that returns at another address stays out. Its successor is gone, so the operator runs the two commands that it prints. */
function readmitReturned(cluster: SimCluster, told: Set<Machine>): void {
  const { view, operator } = cluster.leader?.coordinator ?? {};
  if (view === undefined || operator === undefined) return;
  for (const machine of cluster.machines) {
    const { id, address, lastWarning, formerDisk } = machine;
    if (formerDisk !== undefined && lastWarning.includes('if that server is lost'))
      told.add(machine);
    if (!told.has(machine)) continue;
    const listed = listedIn(view).find((m) => m.id === id);
    if (listed === undefined) cluster.addMember(operator, machine, false);
    else if (listed.address !== address)
      operator.removeMember({ id, expectedEpoch: view.epoch }, 1_000).catch(() => undefined);
  }
}

/** Do these servers serve at their addresses, and does every voter run? */
export function isComplete(
  cluster: SimCluster,
  machines: readonly Machine[] = cluster.machines,
): boolean {
  const view = cluster.ghost.decided;
  const group = machines.find(({ raft }) => raft?.status.isCurrent)?.raft?.status.group;
  if (view === undefined || group === undefined) return false;
  const serves = ({ id, address, node }: Machine): boolean =>
    servingOf(view).some(
      (m) => m.id === id && m.address === address && m.incarnation === node?.state.self.incarnation,
    );
  const running = group.members.filter(({ id, address, learner }) =>
    machines.some(
      (m) =>
        !learner &&
        m.raft?.id === id &&
        m.address === address &&
        m.raft.status.leader !== undefined,
    ),
  );
  const votersMin = Math.max(votersOf(group).length, Math.min(machines.length, votersMax));
  return machines.every(serves) && running.length >= votersMin;
}

/** Is a majority of the votes lost, or every copy of the newest data? Then the servers must wait for an operator. */
function needsRecovery({ machines, histories, ghost, leader }: SimCluster): boolean {
  if (machines.every(({ disk }) => histories.on(disk) === undefined)) return false;
  const isKept = (id: string): boolean =>
    machines.some(({ disk }) => disk === histories.newest.disks.get(id));
  // A founder that has not voted yet still can, if it has its first disk.
  const mayVote = (id: string): boolean =>
    isKept(id) || machines.some((m) => m.id === id && !m.formerDisk);
  const groups = machines.flatMap(({ raft }) => raft?.status.group ?? []);
  const hasMajority = groups.length > 0 && groups.every((group) => isMajority(group, mayVote));
  if (leader === undefined) return !hasMajority;
  const view = ghost.decided;
  if (view?.eligible?.isNewChain) return false;
  const complete = view ? [...servingOf(view), ...(view.eligible?.stores ?? [])] : [];
  return complete.length > 0 && !complete.some(({ storeId }) => isKept(toHex(storeId)));
}
