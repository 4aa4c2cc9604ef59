import { pause, systemClock } from '../../../src/base/clock.js';
import { usage } from '../../lab/processes/usage.js';
import { Etcd, etcdVersion } from '../systems/etcd.js';
import { Keychaindb } from '../systems/keychaindb.js';
import type { System } from '../systems/system.js';
import { alternate, type Row } from '../trials/comparison.js';
import { type Figures, type Found, micros, ratio } from '../trials/report.js';
import type { Settings } from '../trials/settings.js';
import { fill, kept, released } from './contenders.js';
import { loadsOf } from './server-loads.js';

const idleSeconds = 20;
/** Seconds of rest before each look at the idle systems: V8 still compiles in the first minute. */
const idlePauses = [3, 60];

/** One process of ours on each of three machines, beside one member of etcd on each: here they share a machine. */
export async function* servers(settings: Settings): AsyncGenerator<Found> {
  const version = etcdVersion();
  if (version === undefined) throw new Error('there is no etcd to compare with');
  const own = await kept(Keychaindb.start({ execPath: settings.node, servers: 3 }));
  const etcd = await kept(Etcd.start());
  const idle = await idleCosts([own, etcd], own.lab.readyMs, settings);
  await fill(own.proxy, settings);
  await fill(etcd.leader, settings);
  const head = await own.head();
  const all: Compared[] = [];
  for (const { name, run, ofEtcd = run } of [
    ...Object.values(loadsOf('writes', settings)),
    ...Object.values(loadsOf('reads', settings)),
  ]) {
    settings.say(name);
    const cases = [
      { name: 'all', isPeer: false, run: () => run(own.proxy) },
      ...(name.includes('writes') ? [{ name: 'head', isPeer: false, run: () => run(head) }] : []),
      { name: 'etcd: leader', isPeer: true, run: () => ofEtcd(etcd.leader) },
      { name: 'etcd: all', isPeer: true, run: () => ofEtcd(etcd.all) },
    ];
    all.push({ name, rows: await alternate(cases, settings, settings.say) });
  }
  yield throughput(all, version);
  yield { ...idle, title: `${idle.title}, beside etcd ${version}` };
  await released(own);
  await released(etcd);
}

interface Compared {
  readonly name: string;
  readonly rows: readonly Row[];
}

function throughput(all: readonly Compared[], version: string): Found {
  const lines = all.flatMap(({ name, rows }) => {
    const fastestFirst = rows.toSorted((a, b) => b.perSecond - a.perSecond);
    const ours = fastestFirst.find((row) => !row.name.startsWith('etcd'));
    const peer = fastestFirst.find((row) => row.name.startsWith('etcd'));
    return ours === undefined || peer === undefined ? [] : [{ name, ours, peer, spread: rows[0] }];
  });
  return {
    title: `Three servers beside etcd ${version}`,
    header: [
      '',
      'ours',
      'etcd',
      'ours to etcd',
      'least, most',
      'at all servers',
      'CPU, ours',
      'CPU, etcd',
    ],
    rows: lines.map(({ name, ours, peer, spread }) => [
      name,
      `${Math.round(ours.perSecond)}/s`,
      `${Math.round(peer.perSecond)}/s`,
      ratio(ours.throughputRatio),
      ours.ratios === undefined ? '' : ours.ratios.map(ratio).join(', '),
      ratio(spread?.throughputRatio),
      micros(ours.cpuMicros),
      micros(peer.cpuMicros),
    ]),
    notes: [
      'Each system counts with its faster way: all requests at the head or leader, or spread over all servers.',
    ],
    data: lines,
    figures: Object.fromEntries(
      lines.flatMap(({ name, ours }) =>
        ours.throughputRatio === undefined ? [] : [[`servers: ${name}`, ours.throughputRatio]],
      ),
    ),
  };
}

/** CPU and memory of systems that nobody asks for anything. */
async function idleCosts(
  systems: readonly System[],
  readyMs: number,
  { say }: Settings,
): Promise<Found> {
  const of = (system: System) => system.processes.map(({ pid }) => usage(pid));
  const sum = (numbers: readonly number[]): number => numbers.reduce((a, b) => a + b, 0);
  const rows: { name: string; cpuMsPerSecond: number; memoryMb: number }[] = [];
  let since = 0;
  for (const seconds of idlePauses) {
    say(`idle for ${seconds + idleSeconds} s`);
    await pause(systemClock, seconds * 1_000);
    const before = systems.map((system) => sum(of(system).map(({ cpuMs }) => cpuMs)));
    await pause(systemClock, idleSeconds * 1_000);
    rows.unshift(
      ...systems.map((system, i) => ({
        name: `${system.name}, from second ${since + seconds}`,
        cpuMsPerSecond:
          (sum(of(system).map(({ cpuMs }) => cpuMs)) - (before[i] ?? 0)) / idleSeconds,
        memoryMb: sum(of(system).map(({ memoryMb }) => memoryMb)),
      })),
    );
    since += seconds + idleSeconds;
  }
  const figures: Figures = {
    'demo ready, s': readyMs / 1_000,
    'idle CPU, ms/s': rows[0]?.cpuMsPerSecond ?? Number.NaN,
    'idle memory, MB': rows[0]?.memoryMb ?? Number.NaN,
  };
  return {
    title: 'Three idle servers',
    header: ['', 'CPU, ms/s', 'memory, MB'],
    rows: rows.map(({ name, cpuMsPerSecond, memoryMb }) => [
      name,
      `${Math.round(cpuMsPerSecond)}`,
      `${Math.round(memoryMb)}`,
    ]),
    notes: [`Our demo was ready after ${Math.round(readyMs)} ms.`],
    data: rows,
    figures,
  };
}
