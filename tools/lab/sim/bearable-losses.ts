import { MemberState } from '../../../src/gen/keychaindb/v1/coordinator.js';
import { servingOf } from '../../../src/model/view.js';
import { isMajority } from '../../../src/raft/group.js';
import type { SimCluster } from './cluster.js';
import type { Machine, Place } from './machine.js';

/* Synced data that disks may lose without a loss for the cluster: faults ask here first. */

/** Does a store that was hurt still count as a member's? Another loss now would be more than a chain can bear. */
export function isFragile(cluster: SimCluster): boolean {
  const members = cluster.ghost.decided?.members ?? [];
  if (cluster.machines.some(({ hasForgotten }) => hasForgotten)) return true;
  return cluster
    .of('node')
    .some(
      ({ id, hurt }) =>
        hurt !== undefined && members.some((m) => m.id === id && m.incarnation === hurt),
    );
}

/** R10: may this server forget synced data, whatever else is going on? Only if it is a minority together with the absent ones. */
export function isMinority(cluster: SimCluster, forgetful: Machine): boolean {
  const view = cluster.ghost.decided;
  const { minCopies = 1 } = view ?? {};
  const lost = cluster.machines.filter((each) => each === forgetful || isAbsent(cluster, each));
  const votes = (id: string): boolean =>
    cluster.of('coordinator').some((p) => p.lastStatus?.id === id && !lost.includes(p.machine));
  // Of every group that a coordinator knows: one of them may be in the middle of a change.
  const groups = cluster.of('coordinator').flatMap(({ lastStatus }) => lastStatus?.group ?? []);
  const members = view ? [...servingOf(view), ...(view.eligible?.stores ?? [])] : [];
  const holders = members.filter(({ id }) => !lost.some((machine) => machine.id === id));
  return (
    lost.filter(({ isWitness }) => !isWitness).length < minCopies &&
    holders.length > 0 &&
    groups.every((group) => group.members.length === 0 || isMajority(group, votes))
  );
}

/** The others can't count on this machine now. */
export function isAbsent(cluster: SimCluster, machine: Machine): boolean {
  const { network, schedule } = cluster;
  const isUnwell = (place: Place): boolean =>
    !cluster.isWell(place) ||
    (place.kind !== 'proxy' && place.needsRefill) ||
    place.older === true ||
    place.disk?.isFailing === true ||
    place.stalledUntil > schedule.now;
  return (
    machine.roles.some(isUnwell) ||
    machine.process?.isStarved === true ||
    network.isImpaired(machine.id)
  );
}

/** May this coordinator lose synced data? Only if all the others have the same, and one of them leads. */
export function canForget(cluster: SimCluster, place: Place): boolean {
  const others = cluster.of('coordinator').filter((p) => p !== place && !p.machine.isLost);
  const leader = others.find(({ raft }) => raft?.status.isCurrent === true)?.raft?.state;
  if (leader === undefined) return false;
  const { term, log } = leader.durable;
  return others.every(({ raft }) => {
    if (raft === undefined) return false;
    const { synced, durable, leader: followed } = raft.state;
    const isSame = synced === log.last.index && durable.log.termAt(synced) === log.last.generation;
    return isSame && durable.term === term && followed === leader.id;
  });
}

/** May this node lose synced data? Only if others serve, are well, and no change of the view is under way. */
export function canSpare(cluster: SimCluster, place: Place): boolean {
  const view = cluster.ghost.decided;
  const { leader } = cluster;
  if (view === undefined || leader?.raft === undefined || isFragile(cluster)) return false;
  const { state } = leader.raft;
  if (state.durable.log.last.index !== state.applied) return false;
  const serving = view.members.filter((m) => m.state === MemberState.SERVING);
  const well = serving.filter((m) => {
    const at = cluster.of('node').find(({ id }) => id === m.id);
    return (
      at !== undefined &&
      at !== place &&
      cluster.isWell(at) &&
      at.rotten !== true &&
      at.node?.state.self.incarnation === m.incarnation &&
      at.node.state.active?.epoch === view.epoch
    );
  });
  return well.length > 0 && well.length >= serving.length - 1;
}
