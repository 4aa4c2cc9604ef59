/* Latency of one request at a time beside etcd, while relays delay every message between the servers. Clients are not delayed. */
import type { Lab } from '../lab/processes/cluster.js';
import { startCluster } from './cluster.js';
import { fill, goClient, warmUp } from './go-client.js';
import { cleanUp, etcdVersion } from './programs.js';
import { alternate, attempt, compare, type Pair, printRow, printTable } from './report.js';
import { chosen, type Settings } from './settings.js';

/** Servers and their one-way delay, each with the latency of a put that we aim at, as a multiple of etcd's. Delays only rise. */
const goals: Readonly<Record<string, number>> = { '3:1ms': 1.25, '3:10ms': 1.1, '5:10ms': 1.6 };
const keys = 1_000;

export const networkRows = Object.keys(goals);

export async function network(settings: Settings): Promise<void> {
  const header = ['servers:delay', 'load', 'KeychainDB, ms', 'etcd, ms', 'ratio (range)', 'goal'];
  printTable(`Mean latency over a delayed network, beside etcd ${etcdVersion()}`, header);
  let clusters: Pair<Lab> | undefined;
  for (const row of chosen(networkRows, settings.rows)) {
    const [count = 0, delayMs = 0] = row.split(':').map(Number.parseFloat);
    await attempt(row, async () => {
      if (clusters?.[0].processes.length !== count) clusters = await warmPair(count, settings);
      for (const { relay } of clusters.flatMap(({ processes }) => processes)) relay?.delay(delayMs);
      printRow([row, ...(await latencies(clusters, 'put:1', settings)), `≤ ${goals[row]}`]);
      const brief = { ...settings, seconds: settings.seconds / 3 };
      printRow([row, ...(await latencies(clusters, 'get:1', brief)), '']);
    });
  }
}

async function warmPair(count: number, settings: Settings): Promise<Pair<Lab>> {
  await cleanUp();
  const options = { count, isRelayed: true };
  const clusters = await Promise.all([
    startCluster(options),
    startCluster({ ...options, product: 'etcd' }),
  ]);
  for (const cluster of clusters) {
    await fill(cluster, { keys }, settings);
    await warmUp(cluster, { load: 'get:1', keys, seconds: settings.warmUp / 4 });
    await warmUp(cluster, { load: 'put:1', keys, seconds: settings.warmUp });
  }
  return clusters;
}

/** The client asks the servers in turn. Each has a latency of its own, so a median would show only one of them. */
async function latencies(
  clusters: Pair<Lab>,
  load: string,
  { rounds, seconds }: Settings,
): Promise<readonly string[]> {
  const means = await alternate(clusters, rounds, async (cluster) => {
    const { perSecond } = await goClient(cluster, { load, keys, seconds });
    return { ms: 1_000 / perSecond };
  });
  const { medians, spread } = compare(means, 'ms');
  return [load, ...medians, spread];
}
