import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '../../src/client/client.js';
import { until } from '../lab/base/until.js';
import { type Lab, type LabProcess, servingIds } from '../lab/processes/cluster.js';
import { portsOf } from '../lab/processes/connections.js';
import { membersOf, mustHold } from '../lab/processes/members.js';
import { addReplicas, startCluster } from './cluster.js';
import { type Latency, pacedWrites, valueBytes } from './paced-writer.js';
import { atCleanup } from './programs.js';
import type { Settings } from './settings.js';

/* What writes notice of the faults of replicas and members. The servers have no cap here: its pauses would hide a delay. */

const faultWritesPerSecond = 50;
/** The round trip to a far replica, in milliseconds. */
export const farMs = 100;
const faultAfterMs = 500;
const standbyValueBytes = 10_000;

/** The latency of writes while each fault begins and lasts. */
export interface WriteLatencies {
  readonly undisturbed: Latency;
  readonly far: Latency;
  readonly paused: Latency;
  readonly killed: Latency;
  /** Two replicas are dead, and the tail is killed. */
  readonly memberKilled: Latency;
}

export async function writesAmidFaults(settings: Settings): Promise<WriteLatencies> {
  const cluster = await startCluster({ isRelayed: true });
  await addReplicas(cluster, 3);
  const [head, , tail] = (await membersOf(cluster)) as readonly [
    LabProcess,
    LabProcess,
    LabProcess,
  ];
  const [far, paused, killed] = [cluster.named('r1'), cluster.named('r2'), cluster.named('r3')];
  const key = 'key';
  let value = randomBytes(valueBytes);
  const holds = (server: LabProcess): Promise<void> => mustHold(server, key, value);
  const amid = async (fault: () => unknown, seconds = 3 * settings.seconds): Promise<Latency> => {
    value = randomBytes(valueBytes);
    const plan = { keys: [key], value, perSecond: faultWritesPerSecond };
    const writing = pacedWrites(head, { ...plan, seconds });
    const [latency] = await Promise.all([writing, sleep(faultAfterMs).then(fault)]);
    await holds(head);
    return latency;
  };
  await amid(() => undefined, Math.max(1, settings.warmUp));
  const undisturbed = await amid(() => undefined);
  const whilePaused = await amid(() => cluster.signal(paused.id, 'SIGSTOP'));
  await cluster.kill(paused.id);
  const whileKilled = await amid(() => cluster.kill(killed.id));
  await holds(far);
  await moveAway(cluster, far);
  const whileFar = await amid(() => undefined);
  const asked = performance.now();
  await holds(far);
  if (performance.now() - asked < farMs) throw new Error(`${far.id} was not ${farMs} ms away`);
  const memberKilled = await amid(() => cluster.kill(tail.id));
  await holds(far);
  return { undisturbed, far: whileFar, paused: whilePaused, killed: whileKilled, memberKilled };
}

/** Delays the connections that a server has now with the others, whichever end dialed them. */
async function moveAway(cluster: Lab, far: LabProcess): Promise<void> {
  const dialedFrom = await portsOf(far.pid);
  for (const server of cluster.processes) {
    for (const connection of server.relay?.connections ?? []) {
      if (server === far || dialedFrom.includes(connection.fromPort)) {
        connection.delayMs = farMs / 2;
      }
    }
  }
}

/** Seconds from the kill of the head until a replica has taken its place, in a chain of three with `dataMb` of values. */
export async function standbySeconds({ dataMb }: Settings): Promise<number> {
  const cluster = await startCluster();
  const client = connect({ endpoints: cluster.processes.map(({ grpc }) => grpc) });
  atCleanup(() => client.close());
  await client.setChainLength(3);
  await addReplicas(cluster, 1);
  const count = Math.ceil((dataMb * 1e6) / standbyValueBytes);
  // Neighbouring keys have different random values, so the store can't compress them.
  const values = Array.from({ length: 1_000 }, () => randomBytes(standbyValueBytes));
  const valueAt = (i: number): Buffer => values[i % values.length] as Buffer;
  let next = 0;
  const fill = async (): Promise<void> => {
    for (let i = next++; i < count; i = next++) {
      await client.put(`key-${i}`, valueAt(i), { timeoutMs: 60_000 });
    }
  };
  await Promise.all(Array.from({ length: 64 }, fill));
  const spare = cluster.named('r1');
  const holds = (i: number): Promise<void> => mustHold(spare, `key-${i}`, valueAt(i));
  await holds(count - 1);
  const chain = await membersOf(cluster);
  const [head] = chain;
  if (head === undefined || chain.includes(spare))
    throw new Error('the fill cost a member its place');
  const killedAt = performance.now();
  await cluster.kill(head.id);
  await until('three members serve', async () => {
    const view = await client.members({ timeoutMs: 500 }).catch(() => undefined);
    const ids = view === undefined ? [] : servingIds(view);
    return ids.length === 3 && !ids.includes(head.id);
  });
  const seconds = (performance.now() - killedAt) / 1_000;
  for (const i of [0, count >> 1, count - 1]) await holds(i);
  return seconds;
}
