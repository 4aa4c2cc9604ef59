import { cpuOf } from '../../lab/processes/usage.js';
import type { Generated } from '../generators/generator.js';
import { h2load } from '../generators/h2load.js';
import { keyOf } from '../generators/keys.js';
import { pacedWrites } from '../generators/paced-writer.js';
import { protocols } from '../protocols/protocols.js';
import { capEach } from '../systems/cpu-cap.js';
import { Etcd } from '../systems/etcd.js';
import { Servers } from '../systems/servers.js';
import type { Door } from '../systems/system.js';
import { median } from '../trials/median.js';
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
const connections = 4;
const { getPath, putPath, get, put } = protocols.etcd;

export interface Rate {
  /** The median of the rounds, and the slowest and the fastest one. */
  readonly perSecond: number;
  readonly least: number;
  readonly most: number;
  /** The part of their caps that the servers used. */
  readonly usedShare: number;
  /** CPUs that h2load used. */
  readonly generatorCpus: number;
}

/** The servers under load. */
interface Target {
  readonly door: Door;
  /** Where writes go: the head, or etcd's leader; one for each cluster. */
  readonly heads: readonly string[];
  /** Seconds of CPU that each server spends without the cap, so that its code is compiled. */
  readonly warmUpSeconds: number;
}

/** Reads of one cluster of ours. */
export async function ownReads(
  { members, replicas }: { readonly members: number; readonly replicas: number },
  settings: Settings,
): Promise<Rate> {
  const servers = await kept(Servers.start({ members, node: settings.node }));
  await servers.addReplicas(replicas);
  const rate = await reads(await targetOf([servers], settings), settings);
  await mustServe(servers, members);
  await released(servers);
  return rate;
}

/** Reads of so many clusters of one server, side by side. They share only the machine, so they show what it lets reach. */
export async function unrelatedReads(count: number, settings: Settings): Promise<Rate> {
  const all: Servers[] = [];
  while (all.length < count)
    all.push(await kept(Servers.start({ members: 1, node: settings.node })));
  const rate = await reads(await targetOf(all, settings), settings);
  for (const servers of all) await released(servers);
  return rate;
}

export async function etcdReads(members: number, settings: Settings): Promise<Rate> {
  const etcd = await kept(Etcd.start(members));
  const rate = await reads({ door: etcd.all, heads: etcd.leader.grpc, warmUpSeconds: 1 }, settings);
  await released(etcd);
  return rate;
}

/** Writes of three members. */
export async function ownWrites(replicas: number, settings: Settings): Promise<Rate> {
  const servers = await kept(Servers.start({ members: 3, node: settings.node }));
  await servers.addReplicas(replicas);
  const target = await targetOf([servers], settings);
  const { door, heads } = target;
  const key = keyOf(0);
  const load = (value: Uint8Array, seconds: number): Promise<Generated> => {
    const plan = { addresses: heads, path: putPath, message: put(key, value), seconds };
    return h2load({ ...plan, connections, streams: writesInFlight / connections });
  };
  await warmUp(target, (seconds) => load(freshValue(settings.valueBytes), seconds));
  const value = freshValue(settings.valueBytes);
  const rate = await capped(door, settings, (seconds) => load(value, seconds));
  for (const address of door.grpc) await mustHold({ ...door, grpc: [address] }, key, value);
  await mustServe(servers, 3);
  await released(servers);
  return rate;
}

async function targetOf(clusters: readonly Servers[], { warmUps }: Settings): Promise<Target> {
  const door = Servers.doorOf(clusters.flatMap(({ processes }) => processes));
  const chains = await Promise.all(clusters.map((servers) => servers.chain()));
  const heads = chains.map(([head]) => head?.address ?? '');
  return { door, heads, warmUpSeconds: warmUps };
}

/** After an eviction the figure would be that of a shorter chain. */
async function mustServe(servers: Servers, members: number): Promise<void> {
  const { length } = await servers.chain();
  if (length === members) return;
  const notes = (await servers.client.members()).others.map(({ id, note }) => `${id} ${note}`);
  throw new Error(`${length} of ${members} members serve after the load: ${notes.join('; ')}`);
}

/** Counts CPU, not real time: so the servers of a long chain, which share the machine, get as warm as a single one. */
async function warmUp(
  { door, warmUpSeconds }: Target,
  load: (seconds: number) => Promise<unknown>,
): Promise<void> {
  const pids = door.processes.map(({ pid }) => pid);
  const untilMs = cpuOf(pids) + 1_000 * warmUpSeconds * pids.length;
  while (cpuOf(pids) < untilMs) await load(2);
}

async function reads(target: Target, settings: Settings): Promise<Rate> {
  const { door, heads } = target;
  const write = (value: Uint8Array, perSecond: number, seconds: number): Promise<unknown> =>
    Promise.all(heads.map((address) => pacedWrites({ address, keys, value, perSecond, seconds })));
  const read = (inFlight: number, seconds: number): Promise<Generated> => {
    const plan = { addresses: door.grpc, path: getPath, message: keys.map((key) => get(key)) };
    const streams = inFlight / connections;
    return h2load({ ...plan, connections: connections * door.grpc.length, streams, seconds });
  };
  const first = freshValue(settings.valueBytes);
  await write(first, keys.length, 1);
  await warmUp(target, (seconds) =>
    Promise.all([read(readsInFlight / 4, seconds), write(first, 5 * writesPerSecond, seconds)]),
  );
  const value = freshValue(settings.valueBytes);
  const rate = await capped(door, settings, async (seconds) => {
    const writing = write(value, writesPerSecond, seconds);
    return (await Promise.all([read(readsInFlight, seconds), writing]))[0];
  });
  for (const [i, address] of door.grpc.entries()) {
    await mustHold({ ...door, grpc: [address] }, keyOf(i % keys.length), value);
  }
  return rate;
}

/** Runs the rounds of a load under the cap. Rejects unless the servers have counted every answer as OK. */
async function capped(
  door: Door,
  { rounds, seconds, share }: Settings,
  load: (seconds: number) => Promise<Generated>,
): Promise<Rate> {
  const pids = door.processes.map(({ pid }) => pid);
  const release = await capEach(pids, share);
  const all: Omit<Rate, 'least' | 'most'>[] = [];
  try {
    while (all.length < rounds) {
      const countsBefore = await door.counts();
      const [cpuBefore, began] = [cpuOf(pids), performance.now()];
      const generated = await load(2 * seconds);
      const usedCpus = (cpuOf(pids) - cpuBefore) / (performance.now() - began);
      const { OK = 0, ...others } = difference(await door.counts(), countsBefore);
      const refused = Object.entries(others).filter(([code]) => !isCutOff(code));
      if (refused.length > 0 || generated.failed > 0 || OK < generated.answered) {
        const counts = JSON.stringify({ ...generated, OK, ...others });
        throw new Error(`${door.name} did not answer every request with OK: ${counts}`);
      }
      all.push({
        perSecond: generated.answered / generated.seconds,
        usedShare: usedCpus / share / pids.length,
        generatorCpus: generated.cpuMs / 1_000 / generated.seconds,
      });
    }
  } finally {
    await release();
  }
  const rates = all.map(({ perSecond }) => perSecond);
  return {
    perSecond: median(rates),
    least: Math.min(...rates),
    most: Math.max(...rates),
    usedShare: median(all.map(({ usedShare }) => usedShare)),
    generatorCpus: median(all.map(({ generatorCpus }) => generatorCpus)),
  };
}
