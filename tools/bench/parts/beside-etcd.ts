import { setTimeout as sleep } from 'node:timers/promises';
import { cpuOf, usage } from '../../lab/processes/usage.js';
import { type GoResult, goClient } from '../generators/go-client.js';
import { Etcd, etcdVersion } from '../systems/etcd.js';
import { Keychaindb } from '../systems/keychaindb.js';
import type { Door } from '../systems/system.js';
import { median } from '../trials/median.js';
import type { Found } from '../trials/report.js';
import type { Settings } from '../trials/settings.js';
import { kept, released } from './contenders.js';

/** The loads, each with the throughput that we aim at, as a multiple of etcd's. */
export const goals: Readonly<Record<string, number | undefined>> = {
  'get:128': 2.5,
  'get:1': 2,
  'page:4': 2.5,
  'count:4': 10,
  'list:1': 1.2,
  'put:128': 1.5,
  'put:1': 1,
  'update:64': 2,
  'update:1': 1,
  'watched:64': 2,
  'keepalive:16': undefined,
};

/** Ours, and etcd's. */
type Pair<Each> = readonly [Each, Each];

const idleSeconds = 5;

/** Three servers beside three members of etcd, through etcd's Go client, in alternating rounds. The other cluster is idle meanwhile. */
export async function* besideEtcd(settings: Settings): AsyncGenerator<Found> {
  const { keys, say } = settings;
  const own = await kept(Keychaindb.start({ execPath: settings.node, servers: 3 }));
  const etcd = await kept(Etcd.start());
  const doors = [own.proxy, etcd.all] as const;
  for (const door of doors) await goClient(door, { load: 'fill:128', keys, seconds: 0 });
  const filled = doors.map(residentMb);
  const data: { load: string; rounds: readonly Pair<GoResult>[] }[] = [];
  for (const load of settings.loads ?? Object.keys(goals)) {
    const rounds = await roundsOf(doors, load, settings);
    say(rowOf(load, rounds).join(' | '));
    data.push({ load, rounds });
  }
  yield {
    title: `Through etcd's Go client, beside etcd ${etcdVersion()}: ${keys} keys of 2 KB`,
    header: ['load:in flight', 'ours /s', 'etcd /s', 'ratio (least, most)', 'goal', ...ofBoth],
    rows: data.map(({ load, rounds }) => rowOf(load, rounds)),
    data,
  };
  const costs = {
    'resident MB after the fill': filled,
    'resident MB after all loads': doors.map(residentMb),
    'idle CPU, ms in a second': await Promise.all(doors.map(idleCpu)),
  };
  yield {
    title: 'Costs of three servers',
    header: ['', 'ours', 'etcd'],
    rows: Object.entries(costs).map(([name, both]) => [name, ...both.map(rounded)]),
    data: costs,
  };
  await Promise.all([released(own), released(etcd)]);
}

async function roundsOf(
  [own, etcd]: Pair<Door>,
  load: string,
  { keys, seconds, rounds, warmUps }: Settings,
): Promise<readonly Pair<GoResult>[]> {
  const run = (door: Door, forSeconds = seconds): Promise<GoResult> =>
    goClient(door, { load, keys, seconds: forSeconds });
  // V8 compiles a path only when it is hot.
  await run(own, warmUps);
  await run(etcd, Math.min(warmUps, 0.5));
  const pairs: Pair<GoResult>[] = [];
  for (let round = 0; round < rounds; round += 1) {
    const first = await run(round % 2 === 0 ? own : etcd);
    const second = await run(round % 2 === 0 ? etcd : own);
    pairs.push(round % 2 === 0 ? [first, second] : [second, first]);
  }
  return pairs;
}

const ofBoth = ['CPU µs', 'p50 ms', 'p99 ms'].map((name) => `${name}: ours, etcd`);

export function rowOf(load: string, rounds: readonly Pair<GoResult>[]): readonly string[] {
  const medians = (figure: keyof GoResult): readonly string[] =>
    ([0, 1] as const).map((side) => rounded(median(rounds.map((pair) => pair[side][figure]))));
  const ratios = rounds.map(([ours, etcd]) => ours.perSecond / etcd.perSecond);
  const spread = [Math.min(...ratios), Math.max(...ratios)].map((each) => each.toFixed(2));
  return [
    load,
    ...medians('perSecond'),
    `${median(ratios).toFixed(2)} (${spread.join(', ')})`,
    String(goals[load] ?? ''),
    ...(['cpuMicros', 'p50', 'p99'] as const).map((figure) => medians(figure).join(', ')),
  ];
}

export function rounded(value: number): string {
  return value.toFixed(value < 100 ? 1 : 0);
}

export function residentMb({ processes }: Door): number {
  return processes.reduce((sum, { pid }) => sum + usage(pid).memoryMb, 0);
}

async function idleCpu({ processes }: Door): Promise<number> {
  const pids = processes.map(({ pid }) => pid);
  // Flushes and garbage collections of the loads end first.
  await sleep(idleSeconds * 1_000);
  const before = cpuOf(pids);
  await sleep(idleSeconds * 1_000);
  return (cpuOf(pids) - before) / idleSeconds;
}
