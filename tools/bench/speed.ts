/* Throughput and latency of three servers beside three members of etcd. Without --together, the other cluster is idle meanwhile. */

import type { Lab } from '../lab/processes/cluster.js';
import { residentMb } from '../lab/processes/usage.js';
import { baselineOf, startPair } from './cluster.js';
import { fill, type GoResult, goClient, warmUp } from './go-client.js';
import {
  alternate,
  attempt,
  type Comparison,
  compare,
  type Pair,
  printNote,
  printRow,
  printTable,
  shown,
  together,
} from './report.js';
import { chosen, type Settings } from './settings.js';

export const defaultKeys = [20_000, 200_000] as const;

/** The loads, each with the throughput that we aim at, as a multiple of etcd's. Cold ones go first: they restart our servers. */
const goals: Readonly<Record<string, number>> = {
  'cold-put:1': 0.55,
  'cold-update:1': 0.55,
  'get:128': 2.8,
  'get:1': 2,
  'mixed:128': 2,
  'page:4': 2.5,
  'count:4': 10,
  'list:1': 1.2,
  'put:128': 1.8,
  'put:1': 1,
  'update:64': 1.8,
  'update:1': 1,
  'watched:64': 1.8,
};
const goalsFrom200k: typeof goals = { ...goals, 'put:128': 1.1 };

export const speedRows = Object.keys(goals);

/** The p99 of each row that was measured, for the second table. */
export const tails = new Map<string, Comparison>();

const headerOf = (other: string): readonly string[] => [
  'load:in flight',
  'KeychainDB /s',
  `${other} /s`,
  'ratio (range)',
  'goal beside etcd',
  `CPU µs, ours / ${other}`,
  'our busiest main thread, µs',
  `p99 ms, ours / ${other}`,
  'ratio of p99',
];

export async function speed(settings: Settings): Promise<void> {
  const { beside: checkout, bytes, inFlight } = settings;
  const { name: other, title, options } = baselineOf(settings);
  const clusters = await startPair(options);
  for await (const { keys, isFirst, warmUpSeconds } of sizesOf(clusters, settings)) {
    printTable(
      `Through etcd's Go client, beside ${title}: ${shown(keys)} keys${bytes ? ` of ${shown(bytes)} bytes` : ''}${inFlight ? `, ${inFlight} in flight in each row` : ''}${settings.together ? ', both at the same time' : ''}`,
      headerOf(other),
    );
    for (const row of chosen(speedRows, settings.rows)) {
      if (!isFirst && row.startsWith('cold-')) continue;
      await attempt(row, async () => {
        const rounds = await roundsOf(clusters, row, keys, { ...settings, warmUp: warmUpSeconds });
        printRow(rowOf(row, keys, rounds));
        if (checkout === undefined)
          tails.set(`${row} at ${shown(keys)} keys`, compare(rounds, 'p99'));
      });
    }
    const [ours, theirs] = clusters.map((cluster) => shown(residentMb(cluster, 'VmRSS')));
    printNote(
      `The largest server then has ${ours} MB of resident memory (${other}: ${theirs} MB).`,
    );
  }
}

interface Size {
  readonly keys: number;
  readonly isFirst: boolean;
  /** Later sizes find the code compiled, and only the caches cold. */
  readonly warmUpSeconds: number;
}

/** Fills both clusters up to each size in turn. */
export async function* sizesOf(clusters: Pair<Lab>, settings: Settings): AsyncGenerator<Size> {
  let first = 0;
  for (const keys of settings.keys ?? defaultKeys) {
    for (const cluster of clusters)
      await fill(cluster, { keys, bytes: settings.bytes, first }, settings);
    yield {
      keys,
      isFirst: first === 0,
      warmUpSeconds: first === 0 ? settings.warmUp : settings.warmUp / 4,
    };
    first = keys;
  }
}

export function loadOf(row: string, { inFlight }: Settings): string {
  return row.replace(/^cold-/, '').replace(/\d+$/, (own) => `${inFlight ?? own}`);
}

export async function roundsOf(
  clusters: Pair<Lab>,
  row: string,
  keys: number,
  settings: Settings,
): Promise<readonly Pair<GoResult>[]> {
  const { bytes } = settings;
  const load = loadOf(row, settings);
  const isCold = (cluster: Lab): boolean =>
    row.startsWith('cold-') && cluster.product === 'keychaindb';
  for (const cluster of clusters) {
    if (!isCold(cluster)) await warmUp(cluster, { load, keys, bytes, seconds: settings.warmUp });
  }
  const prepare = async (cluster: Lab): Promise<void> => {
    if (!isCold(cluster)) return;
    await cluster.killAll();
    await cluster.launch();
  };
  const measure = (cluster: Lab): Promise<GoResult> =>
    goClient(cluster, { load, keys, bytes, seconds: settings.seconds });
  if (settings.together) return together(clusters, settings.rounds, prepare, measure);
  return alternate(clusters, settings.rounds, (cluster) =>
    prepare(cluster).then(() => measure(cluster)),
  );
}

export function rowOf(
  row: string,
  keys: number,
  rounds: readonly Pair<GoResult>[],
): readonly string[] {
  const [rate, p99] = [compare(rounds, 'perSecond'), compare(rounds, 'p99')];
  return [
    row,
    ...rate.medians,
    rate.spread,
    `≥ ${(keys < 200_000 ? goals : goalsFrom200k)[row]}`,
    compare(rounds, 'cpuMicros').medians.join(' / '),
    compare(rounds, 'mainMicros').medians[0],
    p99.medians.join(' / '),
    p99.spread,
  ];
}
