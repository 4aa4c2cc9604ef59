/* Greedy clients (greedy-clients.ts) at one server, beside a modest client (neighbour.ts) that must not suffer. */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import type { TopReport } from '../../../../src/telemetry/top-report.js';
import type { SeededRandom } from '../../base/seeded-random.js';
import { EtcdClient } from '../../etcd-api/client.js';
import { enableUsers, logIn } from '../../etcd-api/snapshots.js';
import { residentMb } from '../../processes/usage.js';
import type { Run, RunningLoad } from '../run/run.js';
import { Crowd, type GreedyKind, greedyKinds, smallKeys } from './greedy-clients.js';
import type { NeighbourReport } from './neighbour.js';

const p99MsMax = 500;
/** `top` tells the greedy clients from the others by their address, and must not count the fill for the modest client. */
const hosts = { greedy: 77, filling: 78 };

/** What a seed draws first: the kinds of clients, and the memory of each server. */
export function drawMix(random: SeededRandom): { kinds: readonly GreedyKind[]; memoryMiB: number } {
  const all = Object.keys(greedyKinds) as GreedyKind[];
  const kinds = [...new Set(Array.from({ length: 1 + random.int(3) }, () => random.pick(all)))];
  return { kinds, memoryMiB: random.pick([256, 512, 1_024]) };
}

export async function greedyLoad(run: Run): Promise<RunningLoad> {
  const { lab, random, report, settings } = run;
  const drawn = drawMix(random);
  const kinds = (settings.kinds ?? drawn.kinds) as readonly GreedyKind[];
  const [greedyAt, modestAt] = [random.pick(lab.processes), random.pick(lab.processes)];
  await fill(run);
  const { root, app } = kinds.includes('logins') ? await tokensOf(run) : { root: '', app: '' };
  const workerData = { address: modestAt.grpc, token: app };
  const neighbour = new Worker(new URL('neighbour.js', import.meta.url), { workerData });
  run.defer(() => neighbour.terminate());
  await once(neighbour, 'message');
  const greedyHost = await run.clientHost(hosts.greedy);
  const crowd = new Crowd(greedyAt.grpc, greedyHost);
  run.defer(() => crowd.close());
  crowd.token = app;
  for (const kind of kinds) greedyKinds[kind](crowd);
  run.say(`${kinds.join(' + ')} at ${greedyAt.id}; the modest client is at ${modestAt.id}`);
  return {
    async stop() {
      neighbour.postMessage('stop');
      const [{ p99Ms, errors, hasLease }] = (await once(neighbour, 'message')) as [NeighbourReport];
      crowd.close();
      report.expect(errors.length === 0, `${errors.length} errors, such as ${errors[0]}`, 'slow');
      report.expect(hasLease, 'the lease of the modest client expired', 'slow');
      report.expect(p99Ms <= p99MsMax, `the modest client has a p99 of ${p99Ms} ms`, 'slow');
      if (lab.product === 'keychaindb') await expectFirstInTop(run, greedyHost, root);
      const processes = lab.processes.filter(({ id }) => lab.isRunning(id));
      const peak = `${Math.round(residentMb({ processes }, 'VmHWM'))} of ${report.plan.cluster.memoryMiB} MiB`;
      return `${kinds.join(' + ')}: p99 ${Math.round(p99Ms)} ms, ${crowd.answered} greedy calls, peak ${peak}`;
    },
  };
}

async function fill(run: Run): Promise<void> {
  const filler = new Crowd(run.lab.named('s1').grpc, await run.clientHost(hosts.filling));
  const session = filler.connect();
  for (let first = 0; first < smallKeys; first += 125) {
    const success = Array.from({ length: 125 }, (_, at) => ({
      request_put: { key: Buffer.from(`small/${first + at}`), value: randomBytes(100) },
    }));
    const before = filler.answered;
    await run.eventually(`the store takes the keys from ${first} on`, async () => {
      await filler.call(session, 'Txn', { success });
      return filler.answered > before;
    });
  }
  filler.close();
}

/** Enables users. The user app may read and write all keys of the mixes. */
async function tokensOf({ lab, witness }: Run): Promise<{ root: string; app: string }> {
  const client = new EtcdClient(lab.named('s1').grpc);
  await enableUsers(client, ['a', 'z']);
  const root = client.token;
  await logIn(client, 'app');
  client.close();
  await witness.logIn();
  return { root, app: client.token };
}

/** `top` covers the last seconds and the servers that answer in time, so this is a limit. */
async function expectFirstInTop(run: Run, host: string, token: string): Promise<void> {
  const headers = token === '' ? {} : { authorization: `Bearer ${token}` };
  const first = await run.eventually('top answers', async () => {
    const response = await run.lab.fetch(run.entrances[0] ?? '', '/v1/top', { headers });
    return ((await response.json()) as TopReport).clients[0]?.address;
  });
  run.report.expect(first === host, `top names ${first} first`, 'slow');
}
