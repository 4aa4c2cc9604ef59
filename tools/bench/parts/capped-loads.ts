import { setTimeout as sleep } from 'node:timers/promises';
import { cpuOf } from '../../lab/processes/usage.js';
import type { Generated } from '../generators/generator.js';
import { type H2loadPlan, h2load } from '../generators/h2load.js';
import { keyOf } from '../generators/keys.js';
import { pacedWrites } from '../generators/paced-writer.js';
import { protocols } from '../protocols/protocols.js';
import { capEach } from '../systems/cpu-cap.js';
import { Etcd } from '../systems/etcd.js';
import { Servers } from '../systems/servers.js';
import type { Door } from '../systems/system.js';
import type { Settings } from '../trials/settings.js';
import { difference, isCutOff } from '../trials/trial.js';
import { freshValue, kept, mustHold, released } from './contenders.js';

/*
 * Throughput of servers that are each capped to the same share of a CPU, so that one small machine stands for several.
 *
 * A capped server stands still for most of each period. A request that needs another server therefore takes tens of
 * milliseconds, and a closed loop with few requests would measure that wait. So each server gets enough requests in flight to
 * use its whole share, and a result says how much of the share was used.
 */

/** The writer puts these keys in turn, and each server is asked for one of them. */
export const keys: readonly string[] = Array.from({ length: 10 }, (_, i) => keyOf(i));
export const writesPerSecond = 10;
export const readsInFlight = 256;
export const writesInFlight = 128;
/** Requests that each server gets without the cap, for each of `warmUps`. After fewer, the compiler takes much of the cap. */
const warmUpRequests = { reads: 25_000, writes: 8_000 };
const silenceMsMax = 20_000;
const connections = 4;
const { getPath, putPath, get, put } = protocols.etcd;

export interface Rate {
  readonly perSecond: number;
  /** The part of its cap that each server used. */
  readonly usedShares: readonly number[];
  /** CPUs that h2load used. */
  readonly generatorCpus: number;
}

type Span = Pick<H2loadPlan, 'seconds' | 'leadSeconds'>;
type Load = (span: Span) => Promise<Generated>;

/** The servers under load. */
interface Target {
  readonly door: Door;
  /** Where writes go: the head, or etcd's leader; one for each cluster. */
  readonly heads: readonly string[];
}

/** Reads of one cluster of ours. */
export async function ownReads(
  { members, replicas }: { readonly members: number; readonly replicas: number },
  settings: Settings,
): Promise<Rate> {
  const servers = await kept(Servers.start({ members, node: settings.node }));
  await servers.addReplicas(replicas);
  const rate = await reads(await targetOf([servers]), settings);
  await mustServe(servers, members);
  await released(servers);
  return rate;
}

/** Reads of so many clusters of one server, side by side. They share only the machine, so they show what it lets reach. */
export async function unrelatedReads(count: number, settings: Settings): Promise<Rate> {
  const all: Servers[] = [];
  while (all.length < count)
    all.push(await kept(Servers.start({ members: 1, node: settings.node })));
  const rate = await reads(await targetOf(all), settings);
  for (const servers of all) await released(servers);
  return rate;
}

export async function etcdReads(members: number, settings: Settings): Promise<Rate> {
  const etcd = await kept(Etcd.start(members));
  // etcd is compiled before it starts.
  const rate = await reads(
    { door: etcd.all, heads: etcd.leader.grpc },
    { ...settings, warmUps: 0 },
  );
  await released(etcd);
  return rate;
}

/** Writes of three members. */
export async function ownWrites(replicas: number, settings: Settings): Promise<Rate> {
  const servers = await kept(Servers.start({ members: 3, node: settings.node }));
  await servers.addReplicas(replicas);
  const { door, heads } = await targetOf([servers]);
  const key = keyOf(0);
  const load = (value: Uint8Array, span: Span): Promise<Generated> => {
    const plan = { addresses: heads, path: putPath, message: put(key, value), ...span };
    return h2load({ ...plan, connections, streams: writesInFlight / connections });
  };
  await warmUp(settings.warmUps * warmUpRequests.writes, (span) =>
    load(freshValue(settings.valueBytes), span),
  );
  const value = freshValue(settings.valueBytes);
  // One full garbage collection or one compaction takes seconds of a capped server, so writes are counted for longer.
  const rate = await capped(door, settings, (span) => load(value, span), 4 * settings.seconds);
  for (const address of door.grpc) await mustHold({ ...door, grpc: [address] }, key, value);
  await mustServe(servers, 3);
  await released(servers);
  return rate;
}

async function targetOf(clusters: readonly Servers[]): Promise<Target> {
  const door = Servers.doorOf(clusters.flatMap(({ processes }) => processes));
  const chains = await Promise.all(clusters.map((servers) => servers.chain()));
  const heads = chains.map(([head]) => head?.address ?? '');
  return { door, heads };
}

/** After an eviction the figure would be that of a shorter chain. */
async function mustServe(servers: Servers, members: number): Promise<void> {
  const { length } = await servers.chain();
  if (length === members) return;
  const notes = (await servers.client.members()).others.map(({ id, note }) => `${id} ${note}`);
  throw new Error(`${length} of ${members} members serve after the load: ${notes.join('; ')}`);
}

/** Counts answers, not time: so the servers of a long chain, which share the machine, get as warm as a single one. */
async function warmUp(answers: number, load: Load): Promise<void> {
  let answeredAt = performance.now();
  for (let left = answers; left > 0; ) {
    const { answered } = await load({ seconds: 2 });
    left -= answered;
    if (answered > 0) answeredAt = performance.now();
    else if (performance.now() - answeredAt > silenceMsMax) {
      throw new Error(`the servers answered nothing for ${silenceMsMax} ms of the warm-up`);
    }
  }
}

async function reads({ door, heads }: Target, settings: Settings): Promise<Rate> {
  const servers = door.grpc.length;
  const plan = {
    addresses: door.grpc,
    path: getPath,
    message: keys.map((key) => get(key)),
    connections: connections * servers,
    streams: readsInFlight / connections,
  };
  let value = freshValue(settings.valueBytes);
  const write = (perSecond: number, seconds: number): Promise<unknown> =>
    Promise.all(heads.map((address) => pacedWrites({ address, keys, value, perSecond, seconds })));
  const load = async (perSecond: number, span: Span): Promise<Generated> => {
    const writing = write(perSecond, span.seconds + (span.leadSeconds ?? 0));
    return (await Promise.all([h2load({ ...plan, ...span }), writing]))[0];
  };
  await write(keys.length, 1);
  // Cold servers that share a small machine could lose their read leases under the whole load.
  await h2load({ ...plan, streams: 4, seconds: 1 + servers / 2 });
  await warmUp(settings.warmUps * warmUpRequests.reads * servers, (span) =>
    load(5 * writesPerSecond, span),
  );
  value = freshValue(settings.valueBytes);
  const rate = await capped(door, settings, (span) => load(writesPerSecond, span));
  for (const [i, address] of door.grpc.entries()) {
    await mustHold({ ...door, grpc: [address] }, keyOf(i % keys.length), value);
  }
  return rate;
}

/**
 * Runs a load under the cap, without a break: a new connection or a scrape of the metrics takes other paths through a server, and
 * the compiler then takes much of the cap. Rejects unless the servers have counted every answer as OK.
 */
async function capped(
  door: Door,
  settings: Settings,
  load: Load,
  unitSeconds = settings.seconds,
): Promise<Rate> {
  const { share } = settings;
  const leadSeconds = Math.ceil(3 * settings.seconds);
  const seconds = Math.ceil(4 * unitSeconds);
  const pids = door.processes.map(({ pid }) => pid);
  const usedShares = async (): Promise<readonly number[]> => {
    await sleep(1_000 * leadSeconds);
    const before = pids.map((pid) => cpuOf([pid]));
    await sleep(1_000 * seconds);
    return pids.map((pid, i) => (cpuOf([pid]) - (before[i] ?? 0)) / (1_000 * seconds * share));
  };
  const countsBefore = await door.counts();
  // Code that the scrape may have deoptimized is compiled again before the cap.
  await load({ seconds: 2 });
  const release = await capEach(pids, share);
  const [generated, used] = await Promise.all([
    load({ seconds, leadSeconds }),
    usedShares(),
  ]).finally(release);
  const { OK = 0, ...others } = difference(await door.counts(), countsBefore);
  if (!Object.keys(others).every(isCutOff) || generated.failed > 0 || OK < generated.answered) {
    const counts = JSON.stringify({ ...generated, OK, ...others });
    throw new Error(`${door.name} did not answer every request with OK: ${counts}`);
  }
  return {
    perSecond: generated.answered / seconds,
    usedShares: used,
    generatorCpus: generated.cpuMs / 1_000 / (leadSeconds + seconds),
  };
}
