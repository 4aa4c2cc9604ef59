/* Latency of one request at a time, while relays delay every message between the servers. Clients are not delayed. */
import type { View } from '../../src/client/client.js';
import { type Lab, type NewServer, servingIds } from '../lab/processes/cluster.js';
import { portsOf } from '../lab/processes/connections.js';
import { baselineOf, type ClusterOptions, startCluster } from './cluster.js';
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
  say,
} from './report.js';
import { chosen, type Settings } from './settings.js';

/** Servers and their one-way delay. Delays only rise. */
export const networkRows = ['3:1ms', '3:10ms', '5:10ms'];
const keys = 1_000;

interface Request {
  readonly name: string;
  readonly load: string;
  /** Puts a second that run beside it. */
  readonly putsBeside: number;
}

const requests: readonly Request[] = [
  { name: 'put', load: 'put:1', putsBeside: 0 },
  { name: 'get', load: 'get:1', putsBeside: 0 },
  { name: 'get beside writes', load: 'get:1', putsBeside: 100 },
  { name: 'serializable get beside writes', load: 'serializable:1', putsBeside: 100 },
];

export async function network(settings: Settings): Promise<void> {
  const { name } = baselineOf(settings);
  printTable('Latency over a network', [
    'servers',
    'one-way delay',
    'request',
    `ms: KeychainDB / ${name}`,
    'ratio',
  ]);
  let clusters: Pair<Lab> | undefined;
  for (const row of chosen(networkRows, settings.rows)) {
    const [count = 0, delayMs = 0] = row.split(':').map(Number.parseFloat);
    await attempt(row, async () => {
      if (clusters?.[0].processes.length !== count) clusters = await warmPair(count, settings);
      for (const cluster of clusters) await delay(cluster, delayMs, settings);
      for (const request of requests) {
        const { medians, spread } = await latencies(clusters, request, settings);
        printRow([
          serversText(count, settings),
          `${delayMs} ms`,
          request.name,
          medians.join(' / '),
          spread,
        ]);
      }
    });
  }
}

function serversText(count: number, { length, zones }: Settings): string {
  return `${count}${zones ? ` in ${zones.length} zones` : ''}${length ? `, length ${length}` : ''}`;
}

/** Servers s1, s2 … take the zones in turn. */
function zoneOf(id: string, { zones }: Settings): string | undefined {
  return zones?.[(Number(id.slice(1)) - 1) % zones.length];
}

/** Delays every connection, except those that two servers of one zone have now. */
async function delay({ processes }: Lab, delayMs: number, settings: Settings): Promise<void> {
  const zoneOfPort = new Map<number, string | undefined>();
  for (const { id, pid } of settings.zones ? processes : [])
    for (const port of await portsOf(pid)) zoneOfPort.set(port, zoneOf(id, settings));
  for (const { id, relay } of processes) {
    relay?.delay(delayMs);
    const zone = zoneOf(id, settings);
    for (const connection of relay?.connections ?? [])
      if (zone !== undefined && zoneOfPort.get(connection.fromPort) === zone)
        connection.delayMs = 0;
  }
}

/** With zones the servers restart in turn, which leaves no two neighbours of a chain in one zone. */
async function startSide(options: ClusterOptions, settings: Settings): Promise<Lab> {
  const { length, zones } = settings;
  const isOurs = options.product !== 'etcd';
  const placeOf = (id: string): NewServer =>
    zones && isOurs ? { flags: [`--zone=${zoneOf(id, settings)}`] } : {};
  const cluster = await startCluster({ ...options, isRelayed: true, placeOf });
  if (isOurs && length !== undefined) {
    await cluster.client().setChainLength(length);
    const isCut = (view: View): boolean =>
      view.members.length === Math.min(length, cluster.ids.length);
    await cluster.until(`the chain has ${length} members`, isCut);
  }
  if (zones === undefined) return cluster;
  for (const id of cluster.ids) {
    await cluster.kill(id, 'SIGTERM');
    await cluster.launch(id);
  }
  if (isOurs) await awaitOrder(cluster, settings);
  return cluster;
}

/** V4. Prints the borders between zones that a write crosses in the chain, now and once the leader has sorted it. */
async function awaitOrder(cluster: Lab, settings: Settings): Promise<void> {
  const began = performance.now();
  const zonesOf = (view: View) => servingIds(view).map((id) => zoneOf(id, settings));
  const bordersOf = (view: View): number =>
    zonesOf(view).filter((zone, at, all) => at > 0 && zone !== all[at - 1]).length;
  const print = (when: string, view: View): void =>
    say(`${when}: the chain ${zonesOf(view).join(' ')} crosses ${bordersOf(view)} borders`);
  print('after the restarts', await cluster.until('a view', () => true));
  const isSorted = (view: View): boolean => bordersOf(view) === new Set(zonesOf(view)).size - 1;
  const sorted = await cluster.until('the chain is sorted by zone', isSorted);
  print(`${Math.round((performance.now() - began) / 1_000)} s later`, sorted);
}

async function warmPair(count: number, settings: Settings): Promise<Pair<Lab>> {
  await cleanUp();
  const clusters = await Promise.all([
    startSide({ count }, settings),
    startSide({ count, ...baselineOf(settings).options }, settings),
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
  { load, putsBeside }: Request,
  { rounds, seconds }: Settings,
): Promise<Comparison> {
  const means = await alternate(clusters, rounds, async (cluster) => {
    const { perSecond } = await goClient(
      cluster,
      { load, keys, seconds },
      { 'puts-beside': putsBeside },
    );
    return { ms: 1_000 / perSecond };
  });
  return compare(means, 'ms');
}
