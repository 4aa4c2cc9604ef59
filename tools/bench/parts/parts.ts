import type { Found } from '../trials/report.js';
import type { Settings } from '../trials/settings.js';
import { chainLength } from './chain-length.js';
import { type Contenders, contenders, stopAll } from './contenders.js';
import { etcdReads } from './etcd-reads.js';
import { coordinators, failover, tracing } from './failures.js';
import { latency } from './latency.js';
import { leases } from './leases.js';
import { memory } from './memory.js';
import { mixes, sizes } from './mixes.js';
import { neighbours } from './neighbours.js';
import { overload } from './overload.js';
import { profile } from './profile.js';
import { ranges } from './ranges.js';
import { restart, sync } from './returning.js';
import { scaling } from './scaling.js';
import { servers } from './servers.js';
import { soak } from './soak.js';
import { client, http, reads, writes } from './throughput.js';
import { transactions } from './transactions.js';
import { watches } from './watches.js';

/** One table, or several that are shown as soon as each is ready. */
type Several = Promise<Found> | AsyncGenerator<Found>;

/** Parts that share systems, which stay up for all of them. */
const shared: Readonly<Record<string, (on: Contenders, settings: Settings) => Several>> = {
  reads,
  writes,
  'http-reads': (on, settings) => http(on, settings, 'read'),
  'http-writes': (on, settings) => http(on, settings, 'write'),
  'client-reads': (on, settings) => client(on, settings, 'read'),
  'client-writes': (on, settings) => client(on, settings, 'write'),
  // The parts before these have warmed the systems.
  mixes: (on, settings) => mixes(on, { ...settings, warmUps: Math.min(1, settings.warmUps) }),
  sizes: (on, settings) => sizes(on, { ...settings, warmUps: Math.min(1, settings.warmUps) }),
  latency,
  transactions: (on, settings) =>
    transactions(on, { ...settings, warmUps: Math.min(2, settings.warmUps) }),
  watches,
  leases,
  // Replaces the values of all keys by others: it is the last part of these.
  ranges: (on, settings) => ranges(on, { ...settings, warmUps: Math.min(2, settings.warmUps) }),
};

/** Parts that start their own systems. */
const alone: Readonly<Record<string, (settings: Settings) => Several>> = {
  servers,
  memory,
  'etcd-reads': etcdReads,
  'chain-length': chainLength,
  scaling,
  failover,
  coordinators,
  tracing,
  overload,
  neighbours,
  sync,
  restart,
  soak,
  profile,
};

/** The parts of a run without names: they fit into ten minutes. */
const byDefault: readonly string[] = [
  ...['reads', 'writes', 'http-reads', 'http-writes', 'client-reads', 'client-writes'],
  ...['latency', 'scaling', 'coordinators'],
];

/** All parts that a goal needs. */
const forGoals: readonly string[] = [
  ...['servers', 'memory', 'scaling', 'failover', 'coordinators', 'tracing', 'overload'],
  ...['chain-length', 'sync', 'restart', 'soak'],
];

export const partNames: readonly string[] = [...Object.keys(shared), ...Object.keys(alone)];

/** The parts of a run: the named ones (`goals`: all that a goal needs), all, or the default ones. */
export function chosen(named: readonly string[], all: boolean): readonly string[] {
  const names = named.flatMap((name) => (name === 'goals' ? forGoals : name));
  const unknown = names.find((name) => !partNames.includes(name));
  if (unknown !== undefined) {
    throw new Error(`there is no part "${unknown}": there are ${partNames.join(', ')}`);
  }
  if (all) return partNames;
  return names.length === 0 ? byDefault : partNames.filter((name) => names.includes(name));
}

/**
 * Runs parts one after the other; those that share systems first. A failed part doesn't stop the others: its error is
 * printed, and its name returned.
 * @param goesOn false: no further part begins
 */
export async function runParts(
  names: readonly string[],
  settings: Settings,
  show: (found: Found) => void,
  goesOn: () => boolean,
): Promise<readonly string[]> {
  const failed: string[] = [];
  const showAll = async (name: string, begin: () => Several): Promise<void> => {
    if (!goesOn()) return;
    try {
      const found = begin();
      if (found instanceof Promise) show(await found);
      else for await (const each of found) show(each);
    } catch (error) {
      failed.push(name);
      settings.say(`${name} failed: ${error instanceof Error ? error.stack : String(error)}`);
    }
  };
  const together = names.filter((name) => name in shared);
  if (together.length > 0) {
    const on = await contenders(settings);
    for (const name of together) {
      const part = shared[name];
      if (part !== undefined) await showAll(name, () => part(on, settings));
    }
    await stopAll();
  }
  for (const name of names) {
    const part = alone[name];
    if (part !== undefined) await showAll(name, () => part(settings));
    // A failed part may have left its systems: they would run beside the next part.
    if (failed.includes(name)) await stopAll();
  }
  return failed;
}
