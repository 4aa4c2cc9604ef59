/* Latency of one request at a time, while relays delay every message between the servers. Clients are not delayed. */
import type { Lab } from '../lab/processes/cluster.js';
import { baselineOf, startPair } from './cluster.js';
import { fill, goClient, warmUp } from './go-client.js';
import { cleanUp } from './programs.js';
import {
  alternate,
  attempt,
  type Comparison,
  compare,
  type Pair,
  printRow,
  printTable,
} from './report.js';
import { chosen, type Settings } from './settings.js';

/** Servers and their one-way delay. Delays only rise. */
export const networkRows = ['3:1ms', '3:10ms', '5:10ms'];
const keys = 1_000;

export async function network(settings: Settings): Promise<void> {
  const { name } = baselineOf(settings);
  const columnsOf = (load: string): string[] => [`${load}, ms: KeychainDB / ${name}`, 'ratio'];
  printTable('Latency over a network', [
    'servers',
    'one-way delay',
    ...['get', 'put'].flatMap(columnsOf),
  ]);
  let clusters: Pair<Lab> | undefined;
  for (const row of chosen(networkRows, settings.rows)) {
    const [count = 0, delayMs = 0] = row.split(':').map(Number.parseFloat);
    await attempt(row, async () => {
      if (clusters?.[0].processes.length !== count) clusters = await warmPair(count, settings);
      for (const { relay } of clusters.flatMap(({ processes }) => processes)) relay?.delay(delayMs);
      const put = await latencies(clusters, 'put:1', settings);
      const get = await latencies(clusters, 'get:1', {
        ...settings,
        seconds: settings.seconds / 3,
      });
      const cells = [get, put].flatMap(({ medians, spread }) => [medians.join(' / '), spread]);
      printRow([`${count}`, `${delayMs} ms`, ...cells]);
    });
  }
}

async function warmPair(count: number, settings: Settings): Promise<Pair<Lab>> {
  await cleanUp();
  const clusters = await startPair(baselineOf(settings).options, { count, isRelayed: true });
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
): Promise<Comparison> {
  const means = await alternate(clusters, rounds, async (cluster) => {
    const { perSecond } = await goClient(cluster, { load, keys, seconds });
    return { ms: 1_000 / perSecond };
  });
  return compare(means, 'ms');
}
