import { everyoneIn, mayEnter, servingOf } from '../../../src/model/view.js';
import { isMajority } from '../../../src/raft/group.js';
import type { SeededRandom } from '../base/seeded-random.js';
import type { Clients } from './clients.js';
import type { SimCluster } from './cluster.js';
import { operatorSettings } from './copies.js';
import { Core, shuffled } from './core.js';
import type { Machine } from './machine.js';

/*
 * C1 to C5: a random minority of the servers is destroyed, and the faults end. The others must serve every acknowledged write,
 * with no operator to help. A damaged or lost disk counts toward the minority until it is refilled.
 */

/** Resolves with the servers that are left. @param isWhole every member serves, so any of them has all commits */
export async function destroyMinority(
  cluster: SimCluster,
  clients: Clients,
  random: SeededRandom,
  isWhole: boolean,
): Promise<Core> {
  if (!tolerates(cluster, [], isWhole)) return Core.all(cluster);
  const destroyed: Machine[] = [];
  // The loss of a server that is out of the chain proves little.
  const serving = random.chance(0.7) ? cluster.serving.map(({ machine }) => machine) : [];
  const { machines } = cluster;
  const { zone } =
    machines[0]?.zone !== undefined && random.chance(0.5) ? random.pick(machines) : {};
  for (const machine of new Set([
    ...machines.filter((each) => zone !== undefined && each.zone === zone),
    ...shuffled(serving, random),
    ...shuffled(cluster.machines, random),
  ]))
    if (tolerates(cluster, [...destroyed, machine], isWhole)) destroyed.push(machine);
  return destroy(cluster, clients, destroyed);
}

/** Resolves with the servers that are left, when they have taken writes and served every key. */
export async function destroy(
  cluster: SimCluster,
  { workload }: Clients,
  destroyed: readonly Machine[],
): Promise<Core> {
  const view = cluster.ghost.decided;
  if (view === undefined) return Core.all(cluster);
  for (const machine of destroyed) {
    cluster.trace(machine.id, 'is destroyed');
    cluster.crash(machine, true);
    machine.isLost = true;
  }
  const core = Core.without(cluster, destroyed);
  // A command from the time of the faults may still commit, and change what a minority is.
  const isVoid = (): boolean =>
    operatorSettings(cluster.ghost.decided ?? view) !== operatorSettings(view);
  let { revision } = cluster.ghost;
  cluster.hasOperator = false;
  await cluster.until('a majority takes writes without an operator', () => {
    core.heal();
    if (!cluster.serving.every((place) => cluster.isWell(place)) || cluster.leader === undefined)
      revision = cluster.ghost.revision;
    return isVoid() || cluster.ghost.revision > revision + 1;
  });
  if (!isVoid()) await cluster.done('a majority serves every key', workload.readAll(['']));
  cluster.hasOperator = true;
  if (isVoid()) {
    for (const machine of destroyed) machine.isLost = false;
    return Core.all(cluster);
  }
  if (destroyed.length > 0) cluster.coverage.count('minority destroyed');
  const left = cluster.machines.filter(({ isLost }) => !isLost);
  if (destroyed.some(({ zone }) => left.every((machine) => machine.zone !== zone)))
    cluster.coverage.count('zone destroyed');
  return core;
}

function tolerates(cluster: SimCluster, destroyed: readonly Machine[], isWhole: boolean): boolean {
  const left = cluster.machines.filter((machine) => !destroyed.includes(machine));
  return haveQuorum(cluster, left) && haveCopies(cluster, left, isWhole);
}

/** Of every group that a coordinator knows: one of them may be in the middle of a change. */
function haveQuorum(cluster: SimCluster, left: readonly Machine[]): boolean {
  const voters = left
    .map((machine) => machine.role('coordinator'))
    .filter(({ hasTakenPart, needsRefill, older }) => hasTakenPart && !needsRefill && !older);
  const votes = (id: string): boolean => voters.some(({ lastStatus }) => lastStatus?.id === id);
  const groups = cluster.of('coordinator').flatMap(({ lastStatus }) => lastStatus?.group ?? []);
  return groups.every((group) => group.members.length === 0 || isMajority(group, votes));
}

/** Only numbers count, not who has which data. With the default minimum this allows any minority of the members. */
function haveCopies(cluster: SimCluster, left: readonly Machine[], isWhole: boolean): boolean {
  const view = cluster.ghost.decided;
  if (view === undefined || view.members.length === 0) return false;
  const { minCopies = 1, length } = view;
  const isIntact = ({ id }: Pick<Machine, 'id'>): boolean =>
    left.some((machine) => machine.id === id && !machine.role('node').needsRefill);
  const lost = cluster.machines.filter((each) => !each.isWitness && !isIntact(each)).length;
  const able = cluster.nodesOf(
    everyoneIn(view).filter((m) => !m.spare || (length > 0 && mayEnter(view, m))),
  );
  return (
    lost < (isWhole ? servingOf(view).length : minCopies) &&
    able.filter(isIntact).length >= minCopies
  );
}
