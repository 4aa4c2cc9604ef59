import { votersMax } from '../../../src/model/servers.js';
import { isShort, nodesOf, servingOf } from '../../../src/model/view.js';
import type { SeededRandom } from '../base/seeded-random.js';
import type { SimCluster } from './cluster.js';
import { isComplete } from './founding.js';
import type { Machine } from './machine.js';
import { type Fault, pickUp } from './weather.js';

/* R9, C1: while one server copies for long, others restart, fail or are removed. A majority with the data never waits for that copy. */

/** Simulated milliseconds. A server may be held back, or wait for a read lease of a second. */
const withinMs = 20_000;

/** A node restarts, and then takes long to catch up, beside any other fault. */
export const slowCopy: Fault = (weather, random) => {
  const { cluster } = weather;
  const place = pickUp(weather, random, cluster.of('node'));
  if (place === undefined) return;
  weather.did('slow copy', place.id, 'restarts, and copies slowly');
  cluster.crash(place, random.chance(0.5));
  weather.restartLater(random, place);
  cluster.slowCopies.add(place.id);
  weather.undo(random.between(2_000, 8_000), () => cluster.slowCopies.delete(place.id));
};

export const copyCauses = ['added', 'replaced'] as const;
export const copyEvents = ['restarts', 'cannot be dialled', 'fails', 'is removed'] as const;

/** For a complete cluster of servers. It leaves servers down, and the copy slow. */
export async function strikeDuringCopy(
  cluster: SimCluster,
  random: SeededRandom,
  cause = random.pick(copyCauses),
  event = random.pick(copyEvents),
): Promise<void> {
  const view = cluster.ghost.decided;
  const { machines } = cluster;
  if (view?.minCopiesOverride !== undefined || nodesOf(view).some(({ spare }) => spare)) return;
  if (view === undefined || view.length > 0 || machines.length < 3 || !isComplete(cluster)) return;
  if (cause === 'added' && machines.length >= votersMax) return;
  const copier = cause === 'added' ? cluster.add() : random.pick(machines);
  const others = machines.filter((machine) => machine !== copier);
  cluster.trace(copier.id, `is ${cause}, and copies slowly`);
  cluster.slowCopies.add(copier.id);
  if (cause === 'replaced') {
    cluster.changeDisk(copier);
    copier.replaces = true;
  }
  const isListed = (): boolean => {
    if (nodesOf(cluster.ghost.decided).some(({ id }) => id === copier.id)) return true;
    const operator = cluster.leader?.coordinator?.operator;
    if (operator !== undefined) cluster.addMember(operator, copier, false);
    return false;
  };
  if (cluster.usesKey) await cluster.until('`member add` succeeds', isListed);
  cluster.start(copier);
  const hasBegun = (): boolean =>
    copier.node?.state.up?.heard === true && !copier.role('coordinator').needsRefill;
  await cluster.until('the copy begins', hasBegun);
  await cluster.pass(random.between(0, 2_000));
  const victim = random.pick(others);
  const mayFail = others.length - 1 > (machines.length - Number(cause === 'added')) / 2;
  cluster.trace(victim.id, event);
  await strike(cluster, random, victim, event === 'fails' && !mayFail ? 'restarts' : event);
  const revision = cluster.ghost.revision + 3;
  const goesOn = (): boolean =>
    cluster.ghost.revision >= revision && !isShort(cluster.ghost.decided);
  await cluster.until('a majority with the data does not wait for a copy', goesOn, { withinMs });
  const isCopying = !servingOf(cluster.ghost.decided).some(({ id }) => id === copier.id);
  if (isCopying) cluster.coverage.count('written beside a long copy');
}

async function strike(
  cluster: SimCluster,
  random: SeededRandom,
  victim: Machine,
  event: (typeof copyEvents)[number],
): Promise<void> {
  if (event === 'is removed') {
    // The cluster refuses if too few copies would be left.
    const removal = cluster
      .operator()
      .removeMember({ id: victim.id, expectedEpoch: 0 }, 2_000)
      .catch(() => undefined);
    return cluster.done('the removal is decided', removal);
  }
  cluster.crash(victim, random.chance(0.5));
  if (event === 'fails') return;
  await cluster.pass(random.between(0, 2_000));
  if (event === 'cannot be dialled') cluster.network.undiallable.add(victim.id);
  cluster.start(victim);
  if (event === 'cannot be dialled') await cluster.pass(random.between(1_000, 8_000));
  cluster.network.undiallable.clear();
}
