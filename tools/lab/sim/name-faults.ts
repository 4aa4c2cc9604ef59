import { addressOf } from '../../../src/base/address.js';
import { servingOf } from '../../../src/model/view.js';
import { check } from '../base/check.js';
import type { SeededRandom } from '../base/seeded-random.js';
import type { SimCluster } from './cluster.js';
import { lateRequests } from './lasting-fault.js';
import type { Machine } from './machine.js';
import type { NameFault } from './names.js';
import type { Fault } from './weather.js';

/* N2, N6: machines that come back at other IP addresses, as pods do, and a name server that is stale, slow or away. */

const outages = {
  absent: () => ({ fails: true }),
  silent: () => ({ fails: true, lookupMs: 5_000 }),
  slow: (random) => ({ lookupMs: random.between(100, 3_000) }),
} satisfies Record<string, (random: SeededRandom) => Partial<NameFault>>;

type Outage = keyof typeof outages;
const outageKinds = Object.keys(outages) as Outage[];

/** Ends these machines, and gives them other IP addresses. The machines `staleAt` go on using the old ones. */
function renumber(
  cluster: SimCluster,
  moved: readonly Machine[],
  staleAt: readonly Machine[],
  forMs: number,
): void {
  const { names } = cluster.network;
  for (const machine of moved) {
    machine.freeAddress?.();
    cluster.crash(machine, false);
  }
  const stale = names.move(moved.map(({ address }) => addressOf(address).host));
  for (const { id } of staleAt) names.begin({ at: id, until: cluster.schedule.now + forMs, stale });
}

/** One machine restarts at a new IP address, or several at each other's. */
export const renumbered: Fault = (weather, random) => {
  const { cluster } = weather;
  const picks = Array.from({ length: random.pick([1, 1, 2, 3]) }, () =>
    random.pick(cluster.machines),
  );
  const [moved, forMs] = [[...new Set(picks)], random.between(500, 8_000)];
  const staleAt = cluster.machines.filter(() => random.chance(0.6));
  const ids = (machines: readonly Machine[]): string => machines.map(({ id }) => id).join();
  weather.did('renumbered', ids(moved), `get other addresses, stale at ${ids(staleAt)}`);
  renumber(cluster, moved, staleAt, forMs);
  for (const machine of moved) weather.restartLater(random, machine);
  weather.undo(forMs, () => cluster.trace('names', `of ${ids(moved)} are right`));
};

export const nameServerFails: Fault = (weather, random) => {
  const { cluster } = weather;
  const [kind, forMs, share] = [
    random.pick(outageKinds),
    random.between(500, 8_000),
    random.pick([0.5, 1]),
  ];
  weather.did('name server fails', 'names', kind);
  for (const { id } of cluster.machines.filter(() => random.chance(share)))
    cluster.network.names.begin({
      at: id,
      until: cluster.schedule.now + forMs,
      ...outages[kind](random),
    });
  weather.undo(forMs, () => cluster.trace('names', `no longer ${kind}`));
};

export const lastingNameFaults = ['stale', 'swapped', ...outageKinds] as const;

/**
 * For a complete cluster of servers: one restarts, or two for `swapped`, while the names are wrong or away. The others must serve
 * meanwhile. The fault goes on until the network is healed.
 */
export async function endureNames(
  cluster: SimCluster,
  kind: (typeof lastingNameFaults)[number],
  random: SeededRandom,
): Promise<void> {
  const { machines, network } = cluster;
  const victims = [random.pick(machines)];
  if (kind === 'swapped') victims.push(random.pick(machines.filter((m) => m !== victims[0])));
  const others = machines.filter((machine) => !victims.includes(machine));
  const ids = victims.map(({ id }) => id);
  cluster.trace('names', `${kind} while ${ids.join()} restart`);
  if (kind === 'stale') renumber(cluster, victims, [random.pick(others)], Infinity);
  else if (kind === 'swapped') renumber(cluster, victims, machines, Infinity);
  else {
    for (const { id } of machines)
      network.names.begin({ at: id, until: Infinity, ...outages[kind](random) });
    for (const victim of victims) cluster.crash(victim, true);
  }
  await cluster.pass(random.between(0, 2_000));
  for (const victim of victims) cluster.start(victim);
  const served = others.map(({ id }) => id);
  const facts = { kind, ids, ...(await lateRequests(cluster, served, 5_000)) };
  check(facts.late <= facts.requests / 100, 'liveness', 'requests succeed without names', facts);
  if (kind === 'stale' || kind === 'swapped') return;
  const isBack = (): boolean => servingOf(cluster.ghost.decided).length === machines.length;
  await cluster.until('a restarted server needs no name server', isBack);
}
