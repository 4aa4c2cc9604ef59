/*
 * Throughput of servers that are each capped to the same share of a CPU, so that one small machine stands for several.
 *
 * A capped server stands still for most of each period. A request that needs another server therefore takes tens of
 * milliseconds, and a closed loop with few requests would measure that wait. So each server gets enough requests in flight to
 * use its whole share, and a result says how much of the share was used.
 */
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Lab, LabProcess } from '../lab/processes/cluster.js';
import type { Product } from '../lab/processes/command-lines.js';
import { membersOf, mustHold } from '../lab/processes/members.js';
import { childrenOf, threadsCpuOf } from '../lab/processes/usage.js';
import { capCpu } from './cgroups.js';
import { addReplicas, startCluster } from './cluster.js';
import { allOk, etcdPut, etcdRange, grpcCall, h2load, type Span } from './h2load.js';
import { pacedWrites, valueBytes } from './paced-writer.js';
import type { Settings } from './settings.js';

/** The writer puts these keys in turn, and each server is asked for one of them. */
const keys: readonly string[] = Array.from({ length: 10 }, (_, i) => `key-${i}`);
const writesPerSecond = 10;
const readsInFlight = 256;
const writesInFlight = 128;
const connections = 4;
/** Workers take whole connections. */
const workerConnections = 16;

export interface Rate {
  readonly perSecond: number;
  /** The part of its cap that each process used. */
  readonly usedShares: readonly number[];
  /** CPU of the servers' main threads for one request; that of workers does not count. */
  readonly mainMicros: number;
  /** The part of all CPU that other threads took: mostly V8's compiler and collector. */
  readonly helperShare: number;
}

/** Returns the number of answers. */
type Load = (span: Span) => Promise<number>;

/** Reads of one cluster of ours. */
export async function ownReads(
  { members, replicas }: { readonly members: number; readonly replicas: number },
  settings: Settings,
): Promise<Rate> {
  const cluster = await startCluster({ count: members });
  await addReplicas(cluster, replicas);
  const rate = await reads([cluster], settings);
  await mustServe(cluster, members);
  return rate;
}

/** Reads of so many clusters of one server, side by side. They share only the machine, so they show what it lets reach. */
export async function unrelatedReads(count: number, settings: Settings): Promise<Rate> {
  const all: Lab[] = [];
  while (all.length < count) all.push(await startCluster({ count: 1 }));
  return reads(all, settings);
}

/** Reads of one server whose workers each have a cap of their own. etcd gets the CPU of all these processes. */
export async function workerReads(
  product: Product,
  workers: number,
  settings: Settings,
): Promise<Rate> {
  const isEtcd = product === 'etcd';
  const flags = isEtcd || workers === 0 ? [] : [`--workers=${workers}`];
  const ofEtcd = { ...settings, warmUp: 0, share: (workers + 1) * settings.share };
  return reads(
    [await startCluster({ product, count: 1, flags })],
    isEtcd ? ofEtcd : settings,
    workerConnections,
  );
}

export async function etcdReads(members: number, settings: Settings): Promise<Rate> {
  // etcd is compiled before it starts.
  return reads([await startCluster({ product: 'etcd', count: members })], {
    ...settings,
    warmUp: 0,
  });
}

/** Writes of three members. */
export async function ownWrites(replicas: number, settings: Settings): Promise<Rate> {
  const cluster = await startCluster();
  await addReplicas(cluster, replicas);
  const head = await headOf(cluster);
  const loadOf = (value: Uint8Array): Load => {
    const request = grpcCall(etcdPut, 'key', value);
    return (span) =>
      h2load(head, { request, connections, streams: writesInFlight / connections, ...span });
  };
  const value = randomBytes(valueBytes);
  const rate = await capped([cluster], settings, loadOf(value));
  for (const server of cluster.processes) await mustHold(server, 'key', value);
  await mustServe(cluster, 3);
  return rate;
}

async function headOf(cluster: Lab): Promise<LabProcess> {
  return (await membersOf(cluster))[0] as LabProcess;
}

/** After an eviction the figure would be that of a shorter chain. */
async function mustServe(cluster: Lab, members: number): Promise<void> {
  const { length } = await membersOf(cluster);
  if (length === members) return;
  const notes = (await cluster.client().members()).others.map(({ id, note }) => `${id} ${note}`);
  throw new Error(`${length} of ${members} members serve after the load: ${notes.join('; ')}`);
}

async function reads(
  clusters: readonly Lab[],
  settings: Settings,
  clients = connections,
): Promise<Rate> {
  const servers = clusters.flatMap((cluster) => cluster.processes);
  const heads = await Promise.all(clusters.map(headOf));
  const keyAt = (i: number): string => keys[i % keys.length] ?? '';
  let value = randomBytes(valueBytes);
  const write = (perSecond: number, seconds: number): Promise<unknown> =>
    Promise.all(heads.map((head) => pacedWrites(head, { keys, value, perSecond, seconds })));
  const read = async (span: Span, streams = readsInFlight / clients): Promise<number> => {
    const counts = servers.map((server, i) =>
      h2load(server, {
        request: grpcCall(etcdRange, keyAt(i)),
        connections: clients,
        streams,
        ...span,
      }),
    );
    return (await Promise.all(counts)).reduce((sum, count) => sum + count);
  };
  const load = async (perSecond: number, span: Span): Promise<number> => {
    const writing = write(perSecond, span.seconds + (span.leadSeconds ?? 0));
    return (await Promise.all([read(span), writing]))[0];
  };
  await write(keys.length, 1);
  // Cold servers that share a small machine could lose their read leases under the whole load.
  await read({ seconds: 1 + servers.length / 2 }, 4);
  await load(5 * writesPerSecond, { seconds: 1 + settings.warmUp });
  value = randomBytes(valueBytes);
  const rate = await capped(clusters, settings, (span) => load(writesPerSecond, span));
  for (const [i, server] of servers.entries()) await mustHold(server, keyAt(i), value);
  return rate;
}

/**
 * Runs a load under the cap, without a break: a new connection or a scrape of the metrics takes other paths through a server, and
 * the compiler then takes much of the cap.
 *
 * Any rare event does the same: at their first comparison of data, servers lose dozens of optimized functions. That costs under a second of
 * CPU, but a capped server needs ten seconds to pay it. So a whole minute is counted, with the one comparison that every minute has.
 */
async function capped(clusters: readonly Lab[], settings: Settings, load: Load): Promise<Rate> {
  const { share } = settings;
  const [leadSeconds, seconds] = [4 * settings.seconds, 40 * settings.seconds];
  const servers = clusters.flatMap(({ processes }) => processes.map(({ pid }) => pid));
  const pids = [...servers, ...servers.flatMap(childrenOf)];
  let used: readonly { readonly all: number; readonly main: number }[] = [];
  const watchShares = async (): Promise<void> => {
    await sleep(1_000 * leadSeconds);
    const before = pids.map((pid) => ({ pid, ...threadsCpuOf(pid) }));
    await sleep(1_000 * seconds);
    used = before.map(({ pid, all, main }) => {
      const after = threadsCpuOf(pid);
      return { all: after.all - all, main: after.main - main };
    });
  };
  const underCap = async <Result>(work: () => Promise<Result>): Promise<Result> => {
    const lifts = pids.map((pid) => capCpu(pid, share));
    return work().finally(() => {
      for (const lift of lifts) lift();
    });
  };
  // Code that only timers run needs about a minute to get hot. V8 compiles it while the cap is lifted.
  for (let round = 0; round < settings.warmUp / 2; round += 1) {
    await allOk(clusters, () => load({ seconds: 8 }));
    await underCap(() => load({ seconds: 2 }));
  }
  const answers = await allOk(clusters, async () => {
    // Code that the scrape may have deoptimized is compiled again before the cap.
    await load({ seconds: 4 });
    return (await underCap(() => Promise.all([load({ seconds, leadSeconds }), watchShares()])))[0];
  });
  const sum = (threads: 'all' | 'main', of = used): number =>
    of.reduce((ms, each) => ms + each[threads], 0);
  return {
    perSecond: answers / seconds,
    usedShares: used.map(({ all }) => all / (1_000 * seconds * share)),
    mainMicros: (1_000 * sum('main', used.slice(0, servers.length))) / answers,
    helperShare: 1 - sum('main') / sum('all'),
  };
}
