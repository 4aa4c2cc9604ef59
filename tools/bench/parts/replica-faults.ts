import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import type { Latency } from '../generators/generator.js';
import { keyOf } from '../generators/keys.js';
import { pacedWrites } from '../generators/paced-writer.js';
import { type Server, Servers } from '../systems/servers.js';
import type { Settings } from '../trials/settings.js';
import { freshValue, kept, mustHold, released } from './contenders.js';

/* What writes notice of the faults of replicas and members. The servers have no cap here: its pauses would hide a delay. */

export const faultWritesPerSecond = 50;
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
  const servers = await kept(Servers.start({ members: 3, node: settings.node, isRelayed: true }));
  await servers.addReplicas(3);
  const [head, , tail] = (await servers.chain()) as readonly [Server, Server, Server];
  const [far, paused, killed] = [servers.named('r1'), servers.named('r2'), servers.named('r3')];
  const key = keyOf(0);
  let value = freshValue(settings.valueBytes);
  const holds = (server: Server): Promise<void> => mustHold(Servers.doorOf([server]), key, value);
  const amid = async (fault: () => unknown, seconds = 2 * settings.seconds): Promise<Latency> => {
    value = freshValue(settings.valueBytes);
    const plan = { address: head.address, keys: [key], value, perSecond: faultWritesPerSecond };
    const writing = pacedWrites({ ...plan, seconds });
    const [latency] = await Promise.all([writing, sleep(faultAfterMs).then(fault)]);
    await holds(head);
    return latency;
  };
  await amid(() => undefined, 2 * settings.warmUps);
  const undisturbed = await amid(() => undefined);
  const whilePaused = await amid(() => paused.child.kill('SIGSTOP'));
  await servers.kill(paused);
  const whileKilled = await amid(() => servers.kill(killed));
  await holds(far);
  await moveAway(servers, far);
  const whileFar = await amid(() => undefined);
  const asked = performance.now();
  await holds(far);
  if (performance.now() - asked < farMs) throw new Error(`${far.id} was not ${farMs} ms away`);
  const memberKilled = await amid(() => servers.kill(tail));
  await holds(far);
  await released(servers);
  return { undisturbed, far: whileFar, paused: whilePaused, killed: whileKilled, memberKilled };
}

/** Delays the connections that a server has now with the others, whichever end dialed them. */
async function moveAway(servers: Servers, far: Server): Promise<void> {
  const { stdout } = await promisify(execFile)('ss', ['-Htnp', 'state', 'established']);
  const lines = stdout.split('\n').filter((line) => line.includes(`pid=${far.pid},`));
  const dialedFrom = lines.map((line) => Number(/:(\d+)\s/.exec(line)?.[1]));
  for (const server of servers.processes) {
    for (const connection of server.relay?.connections ?? []) {
      if (server === far || dialedFrom.includes(connection.fromPort)) {
        connection.delayMs = farMs / 2;
      }
    }
  }
}

/** Seconds from the kill of the head until a replica has taken its place, in a chain of three with `dataMb` of values. */
export async function standbySeconds({ node, dataMb }: Settings): Promise<number> {
  const servers = await kept(Servers.start({ members: 3, node }));
  const { client } = servers;
  await client.setChainLength(3);
  await servers.addReplicas(1);
  const count = Math.ceil((dataMb * 1e6) / standbyValueBytes);
  // Neighbouring keys have different random values, so the store can't compress them.
  const values = Array.from({ length: 1_000 }, () => randomBytes(standbyValueBytes));
  const valueAt = (i: number): Buffer => values[i % values.length] as Buffer;
  let next = 0;
  const fill = async (): Promise<void> => {
    for (let i = next++; i < count; i = next++) {
      await client.put(keyOf(i), valueAt(i), { timeoutMs: 60_000 });
    }
  };
  await Promise.all(Array.from({ length: 64 }, fill));
  const spare = servers.named('r1');
  const holds = (i: number): Promise<void> =>
    mustHold(Servers.doorOf([spare]), keyOf(i), valueAt(i));
  await holds(count - 1);
  const chain = await servers.chain();
  const [head] = chain;
  if (head === undefined || chain.includes(spare))
    throw new Error('the fill cost a member its place');
  const killedAt = performance.now();
  await servers.kill(head);
  await servers.untilServing((ids) => ids.length === 3 && !ids.includes(head.id));
  const seconds = (performance.now() - killedAt) / 1_000;
  for (const i of [0, count >> 1, count - 1]) await holds(i);
  await released(servers);
  return seconds;
}
