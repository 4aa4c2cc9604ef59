/*
 * Throughput of servers that are each capped to the same share of a CPU, so that one small machine stands for several.
 *
 * A capped server stands still for most of each period. A request that needs another server therefore takes tens of
 * milliseconds, and a closed loop with few requests would measure that wait. So each server gets enough requests in flight to
 * use its whole share, and a result says how much of the share was used.
 *
 * A cap slows a server's work, but not the clock. At a seventh of a CPU, periodic work would take seven times its usual part: heartbeats,
 * promises and the writer's puts. So their intervals are stretched by the same factor.
 */
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { slowMemberMsDefault, timingDefault } from '../../src/base/timing.js';
import type { Lab, LabProcess } from '../lab/processes/cluster.js';
import type { Product } from '../lab/processes/command-lines.js';
import { membersOf, mustHold } from '../lab/processes/members.js';
import { childrenOf, threadsCpuOf } from '../lab/processes/usage.js';
import { capCpu } from './cgroups.js';
import { addReplicas, type ClusterOptions, startCluster } from './cluster.js';
import { allOk, etcdPut, etcdRange, grpcCall, h2load, type Span } from './h2load.js';
import { pacedWrites, valueBytes } from './paced-writer.js';
import type { Settings } from './settings.js';

/** The writer puts these keys in turn, and each server is asked for one of them. */
const keys: readonly string[] = Array.from({ length: 10 }, (_, i) => `key-${i}`);
const keyAt = (i: number): string => keys[i % keys.length] ?? '';
const writesPerSecond = 10;
/** With half as many, a capped replica waits for its member, and uses only nine tenths of its share. */
const readsInFlight = 512;
const writesInFlight = 128;
/** The kernel's least quota is a millisecond. */
const shareMin = 0.04;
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
  /** `perSecond` over that of a lone server which ran at the same time. */
  readonly toLone?: number;
}

/** One for each cluster. */
type Rates = [Rate, ...Rate[]];

/** Returns the number of answers of each cluster. */
type Load = (span: Span) => Promise<readonly number[]>;

/** The default intervals in milliseconds. */
const intervals: Readonly<Record<Product, Readonly<Record<string, number>>>> = {
  keychaindb: {
    'heartbeat-ms': timingDefault.heartbeatMs,
    'read-lease-ms': timingDefault.readLeaseMs,
    'detection-ms': timingDefault.detectionMs,
    'election-ms': timingDefault.electionMs,
    'slow-member-ms': slowMemberMsDefault,
  },
  etcd: { 'heartbeat-interval': 100, 'election-timeout': 1_000 },
};

function startStretched(options: ClusterOptions, { stretch }: Settings): Promise<Lab> {
  const { product = 'keychaindb', flags = [] } = options;
  const stretched = Object.entries(intervals[product]).map(
    ([name, ms]) => `--${name}=${Math.round(ms * stretch)}`,
  );
  return startCluster({ ...options, flags: [...flags, ...stretched] });
}

/** Reads of one cluster of ours. The machine's speed drifts by more than the goal allows, so a lone server has the same load meanwhile. */
export async function ownReads(
  { members, replicas }: { readonly members: number; readonly replicas: number },
  settings: Settings,
): Promise<Rate> {
  const cluster = await startStretched({ count: members }, settings);
  await addReplicas(cluster, replicas);
  const beside = members + replicas > 1 ? [await startStretched({ count: 1 }, settings)] : [];
  const [rate, lone = rate] = await reads([cluster, ...beside], settings);
  await mustServe(cluster, members);
  return { ...rate, toLone: rate.perSecond / lone.perSecond };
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
  const cluster = await startStretched({ product, count: 1, flags }, settings);
  return (await reads([cluster], isEtcd ? ofEtcd : settings, workerConnections))[0];
}

export async function etcdReads(members: number, settings: Settings): Promise<Rate> {
  const cluster = await startStretched({ product: 'etcd', count: members }, settings);
  // etcd is compiled before it starts.
  return (await reads([cluster], { ...settings, warmUp: 0 }))[0];
}

/** Writes of three members. */
export async function ownWrites(replicas: number, settings: Settings): Promise<Rate> {
  const cluster = await startStretched({}, settings);
  await addReplicas(cluster, replicas);
  const head = await headOf(cluster);
  const loadOf = (value: Uint8Array): Load => {
    const request = grpcCall(etcdPut, 'key', value);
    return async (span) => [
      await h2load(head, { request, connections, streams: writesInFlight / connections, ...span }),
    ];
  };
  const value = randomBytes(valueBytes);
  const [rate] = await capped([cluster], settings, loadOf(value));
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
): Promise<Rates> {
  const servers = clusters.flatMap((cluster) => cluster.processes);
  const heads = await Promise.all(clusters.map(headOf));
  let value = randomBytes(valueBytes);
  const write = (perSecond: number, seconds: number): Promise<unknown> =>
    Promise.all(heads.map((head) => pacedWrites(head, { keys, value, perSecond, seconds })));
  const read = (span: Span, streams = readsInFlight / clients): Promise<readonly number[]> => {
    const at = (server: LabProcess, i: number): Promise<number> =>
      h2load(server, {
        request: grpcCall(etcdRange, keyAt(i)),
        connections: clients,
        streams,
        ...span,
      });
    return Promise.all(
      clusters.map(async ({ processes }) => sumOf(await Promise.all(processes.map(at)))),
    );
  };
  const load = async (perSecond: number, span: Span): Promise<readonly number[]> => {
    const writing = write(perSecond, span.seconds + (span.leadSeconds ?? 0));
    return (await Promise.all([read(span), writing]))[0];
  };
  await write(keys.length, 1);
  // Cold servers that share a small machine could lose their read leases under the whole load.
  await read({ seconds: 1 + servers.length / 2 }, 4);
  await load(5 * writesPerSecond, { seconds: 1 + settings.warmUp });
  value = randomBytes(valueBytes);
  const rates = await capped(clusters, settings, (span) =>
    // Only the counted load has a lead. Before it, more writes get their code hot.
    load(writesPerSecond / (span.leadSeconds === undefined ? 1 : settings.stretch), span),
  );
  for (const server of servers) await mustHold(server, keyAt(0), value);
  return rates;
}

/**
 * Runs a load under the cap, without a break: a new connection or a scrape of the metrics takes other paths through a server, and
 * the compiler then takes much of the cap.
 *
 * Any rare event does the same: at their first comparison of data, servers lose dozens of optimized functions. That costs under a second of
 * CPU, but a capped server needs ten seconds to pay it. So a whole minute is counted, with the one comparison that every minute has.
 */
async function capped(clusters: readonly Lab[], settings: Settings, load: Load): Promise<Rates> {
  const { share } = settings;
  const [leadSeconds, seconds] = [4 * settings.seconds, 40 * settings.seconds];
  const withWorkers = (servers: readonly number[]): readonly number[] => [
    ...servers,
    ...servers.flatMap(childrenOf),
  ];
  const serversOf = ({ processes }: Lab): readonly number[] => processes.map(({ pid }) => pid);
  const pids = withWorkers(clusters.flatMap(serversOf));
  const used = new Map<number, { readonly all: number; readonly main: number }>();
  const watchShares = async (): Promise<void> => {
    await sleep(1_000 * leadSeconds);
    const before = pids.map((pid) => ({ pid, ...threadsCpuOf(pid) }));
    await sleep(1_000 * seconds);
    for (const { pid, all, main } of before) {
      const after = threadsCpuOf(pid);
      used.set(pid, { all: after.all - all, main: after.main - main });
    }
  };
  const underCap = async <Result>(cap: number, work: () => Promise<Result>): Promise<Result> => {
    const lifts = pids.map((pid) => capCpu(pid, cap));
    return work().finally(() => {
      for (const lift of lifts) lift();
    });
  };
  // The first scrub takes paths of its own, and so does the first read that is late enough to go to another server. A tighter cap makes
  // such reads now, and V8 compiles their paths while it is lifted. With the default intervals it would cost the servers their places.
  const tightShare = Math.max(shareMin, share / Math.min(3, settings.stretch));
  for (let round = 0; round < settings.warmUp / 2; round += 1) {
    const stall = sleep(2_000).then(() => underCap(tightShare, () => sleep(2_000)));
    await Promise.all([allOk(clusters, async () => sumOf(await load({ seconds: 10 }))), stall]);
  }
  let answers: readonly number[] = [];
  await allOk(clusters, async () => {
    // Code that the scrape may have deoptimized is compiled again before the cap.
    await load({ seconds: 4 });
    [answers] = await underCap(share, () =>
      Promise.all([load({ seconds, leadSeconds }), watchShares()]),
    );
    return sumOf(answers);
  });
  const msOf = (threads: 'all' | 'main', of: readonly number[]): readonly number[] =>
    of.map((pid) => used.get(pid)?.[threads] ?? Number.NaN);
  return clusters.map(serversOf).map((servers, at): Rate => {
    const [all, count] = [withWorkers(servers), answers[at] ?? Number.NaN];
    return {
      perSecond: count / seconds,
      usedShares: msOf('all', all).map((ms) => ms / (1_000 * seconds * share)),
      mainMicros: (1_000 * sumOf(msOf('main', servers))) / count,
      helperShare: 1 - sumOf(msOf('main', all)) / sumOf(msOf('all', all)),
    };
  }) as Rates;
}

function sumOf(numbers: readonly number[]): number {
  return numbers.reduce((sum, number) => sum + number, 0);
}
