/* What three servers cost beside etcd, and what TLS, tracing, authors and workers cost beside servers without them. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Lab } from '../lab/processes/cluster.js';
import { cpuMsOf } from '../lab/processes/usage.js';
import { type ClusterOptions, startCluster } from './cluster.js';
import { fill, type GoResult } from './go-client.js';
import { kubernetesRounds } from './kubernetes.js';
import { atCleanup, cleanUp, etcdVersion } from './programs.js';
import { attempt, type Comparison, compare, type Pair, printRow, printTable } from './report.js';
import { chosen, type Settings } from './settings.js';
import { defaultKeys, roundsOf, tails } from './speed.js';

const measurements: Readonly<Record<string, (settings: Settings) => Promise<void>>> = {
  kubernetes,
  keepalive,
  idle,
  tls,
  tracing,
  authors,
  workers,
};

export const costRows = Object.keys(measurements);

export async function costs(settings: Settings): Promise<void> {
  printTable(`Costs of three servers, beside etcd ${etcdVersion()}`, [
    'cost',
    'beside',
    'figures',
    'ratio (range)',
    'goal',
  ]);
  const [worst] = [...tails].sort(([, a], [, b]) => b.ratio - a.ratio);
  if (worst !== undefined) {
    const met = [...tails.values()].filter(({ ratio }) => ratio <= 1).length;
    const goal = `≤ 1 (met in ${met} of ${tails.size} rows)`;
    print(`p99 in the worst row above (${worst[0]}), ms`, 'etcd', worst[1], goal);
  }
  for (const row of chosen(costRows, settings.rows)) {
    await attempt(row, async () => measurements[row]?.(settings));
    await cleanUp();
  }
}

function print(cost: string, beside: string, { medians, spread }: Comparison, goal: string): void {
  printRow([cost, beside, medians.join(' / '), spread, goal]);
}

async function kubernetes(settings: Settings): Promise<void> {
  const rounds = await kubernetesRounds(settings);
  const what = `under Kubernetes with ${settings.pods} pods`;
  print(`CPU ${what}, s`, 'etcd', compare(rounds, 'cpuSeconds'), '≤ 1.3');
  print(`peak resident memory of a server ${what}, MB`, 'etcd', compare(rounds, 'peakMb'), '≤ 1.7');
  print(`duration of that workload, s`, 'etcd', compare(rounds, 'seconds'), '');
}

async function keepalive(settings: Settings): Promise<void> {
  const clusters = await Promise.all([startCluster(), startCluster({ product: 'etcd' })]);
  const rounds = await roundsOf(clusters, 'keepalive:16', 0, settings);
  print('CPU of a keepalive, µs', 'etcd', compare(rounds, 'cpuMicros'), '≤ 1');
}

/** Both clusters are measured at once: neither takes enough to disturb the other. */
async function idle(settings: Settings): Promise<void> {
  const [ours, etcd] = await filledPair([{}, { product: 'etcd' }], settings);
  const seconds = 2 * settings.seconds;
  const measure = async (cluster: Lab): Promise<{ readonly cpu: number }> => {
    const before = cpuMsOf(cluster);
    await sleep(1_000 * seconds);
    return { cpu: (cpuMsOf(cluster) - before) / seconds };
  };
  // Flushes and garbage collections of the fill end first.
  await sleep(1_000 * settings.warmUp);
  const rounds = [];
  while (rounds.length < settings.rounds) {
    rounds.push(await Promise.all([measure(ours), measure(etcd)]));
  }
  print('idle CPU, ms in a second', 'etcd', compare(rounds, 'cpu'), '≤ 1.2');
}

async function tls(settings: Settings): Promise<void> {
  for await (const [load, rounds] of variant({ isSecure: true }, ['get:16', 'put:16'], settings)) {
    print(`CPU of ${load} with TLS, µs`, 'no TLS', compare(rounds, 'cpuMicros'), '≤ 1.1');
  }
}

async function tracing(settings: Settings): Promise<void> {
  // The collector ignores the content, so only the cost of tracing and sending is measured.
  let exports = 0;
  const collector = createServer((request, response) => {
    exports += 1;
    request.resume().once('end', () => response.end());
  }).listen(0, '127.0.0.1');
  atCleanup(() => collector.close());
  await once(collector, 'listening');
  const { port } = collector.address() as AddressInfo;
  const otlp = `--otlp=http://127.0.0.1:${port}`;
  for await (const [load, rounds] of variant({ flags: [otlp] }, ['put:16', 'put:128'], settings)) {
    print(
      `CPU of ${load} with all traced, µs`,
      'no tracing',
      compare(rounds, 'cpuMicros'),
      '≤ 1.3',
    );
  }
  const flags = [otlp, '--trace-ratio=0.01'];
  for await (const [load, rounds] of variant({ flags }, ['get:128', 'put:128'], settings)) {
    print(`${load} with 1 % traced, /s`, 'no tracing', compare(rounds, 'perSecond'), '≥ 0.97');
  }
  if (exports === 0) throw new Error('the collector got no spans, so these figures say nothing');
}

/** Both clusters are loaded at once: the difference is smaller than the changes of a machine's speed. */
async function authors(settings: Settings): Promise<void> {
  const clusters = await filledPair([{}, { flags: ['--authors=false'] }], settings);
  for (const load of ['put:16', 'put:128']) {
    const rounds = await roundsOf(clusters, load, keysOf(settings), {
      ...settings,
      together: true,
    });
    print(`${load} with authors, /s`, 'no authors', compare(rounds, 'perSecond'), '≥ 0.97');
    print('CPU of each, µs', 'no authors', compare(rounds, 'cpuMicros'), '≤ 1.03');
  }
}

async function workers(settings: Settings): Promise<void> {
  const flag = `--workers=${settings.workers}`;
  for await (const [load, rounds] of variant({ flags: [flag] }, ['get:128', 'put:128'], settings)) {
    print(`${load} with \`${flag}\`, /s`, 'no workers', compare(rounds, 'perSecond'), '');
    print('CPU of each, µs', 'no workers', compare(rounds, 'cpuMicros'), '');
  }
}

/** Runs loads on servers with the options, beside servers without. Both clusters are new, so that neither is warmer. */
async function* variant(
  options: ClusterOptions,
  loads: readonly string[],
  settings: Settings,
): AsyncGenerator<readonly [string, readonly Pair<GoResult>[]]> {
  const clusters = await filledPair([options, {}], settings);
  for (const load of loads)
    yield [load, await roundsOf(clusters, load, keysOf(settings), settings)];
}

async function filledPair(
  [one, other]: Pair<ClusterOptions>,
  settings: Settings,
): Promise<Pair<Lab>> {
  const clusters = await Promise.all([startCluster(one), startCluster(other)]);
  for (const cluster of clusters) await fill(cluster, { keys: keysOf(settings) }, settings);
  return clusters;
}

function keysOf({ keys }: Settings): number {
  return keys?.[0] ?? defaultKeys[0];
}
