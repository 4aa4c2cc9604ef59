import { pause, systemClock } from '../../../src/base/clock.js';
import { cpuOf } from '../../lab/processes/usage.js';
import { alternate, type Case } from '../trials/comparison.js';
import { type Found, ratio } from '../trials/report.js';
import type { Settings } from '../trials/settings.js';
import { fill, ownCluster, released, unaryReads } from './contenders.js';

const idleSeconds = 10;

/** The CPU of a read in chains of three and of seven nodes, in turns. Each node has the same number of reads in flight. */
export async function chainLength(settings: Settings): Promise<Found> {
  const clusters = [
    await ownCluster(settings, { nodes: 3 }),
    await ownCluster(settings, { nodes: 7 }),
  ];
  for (const { proxy } of clusters) await fill(proxy, { ...settings, keys: 1 });
  const cases = clusters.map(
    ({ nodes }, i): Case => ({
      name: `${nodes.grpc.length}`,
      isPeer: i === 0,
      run: () => unaryReads(nodes, { ...settings, connections: 2 * nodes.grpc.length }),
    }),
  );
  const rows = await alternate(cases, settings, settings.say);
  const used = (): readonly number[] =>
    clusters.map(({ processes }) => cpuOf(processes.map(({ pid }) => pid)));
  const before = used();
  await pause(systemClock, idleSeconds * 1_000);
  const idle = used().map((ms, i) => (ms - (before[i] ?? 0)) / idleSeconds);
  for (const cluster of clusters) await released(cluster);
  return {
    title: 'CPU of all processes for a read at the nodes',
    header: ['nodes', 'CPU', 'to three nodes', 'idle CPU', 'idle CPU for each read'],
    rows: rows.map(({ name, cpuMicros, cpuRatio, perSecond }, i) => [
      name,
      `${cpuMicros.toFixed(1)} µs`,
      ratio(cpuRatio),
      `${Math.round(idle[i] ?? 0)} ms/s`,
      `${(((idle[i] ?? 0) * 1_000) / perSecond).toFixed(1)} µs`,
    ]),
    data: rows,
    figures: { 'CPU per read, seven nodes to three': rows[1]?.cpuRatio ?? Number.NaN },
  };
}
