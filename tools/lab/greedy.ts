/*
 * Runs random mixes of greedy clients (greedy/clients.ts) against three servers with a memory limit, beside one modest client. It
 * needs cgroups. Exits with 1 if a server of ours is killed or evicted, if the modest client has an error, loses its lease or waits
 * too long, or if `top` does not name the greedy address first:
 * node dist/tools/lab/greedy.js [--mixes 40] [--seed N] [--seconds 15] [--products keychaindb,etcd] [--kinds NAME,…] [--mebibytes N]
 */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { setTimeout } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { Worker } from 'node:worker_threads';
import type { StatusReport } from '../../src/api/status/report.js';
import type { TopReport } from '../../src/telemetry/top-report.js';
import { withMemoryCap } from '../bench/cgroups.js';
import { cleanUp } from '../bench/programs.js';
import { SeededRandom } from './base/seeded-random.js';
import { EtcdClient } from './etcd-api/client.js';
import { enableUsers, logIn } from './etcd-api/snapshots.js';
import { Crowd, type GreedyKind, greedyHost, greedyKinds, smallKeys } from './greedy/clients.js';
import type { NeighbourReport } from './greedy/neighbour.js';
import { Lab } from './processes/cluster.js';
import type { Product } from './processes/command-lines.js';
import { residentMb } from './processes/usage.js';

const { values } = parseArgs({
  options: {
    mixes: { type: 'string', default: '40' },
    /** Of the first mix; each further mix has the next one. */
    seed: { type: 'string', default: String(1 + (Date.now() % 1e9)) },
    seconds: { type: 'string', default: '15' },
    products: { type: 'string', default: 'keychaindb,etcd' },
    /** These two replace what the seed draws. */
    kinds: { type: 'string' },
    mebibytes: { type: 'string' },
  },
});
const p99MsMax = 250;
/** `top` must not count the fill for the modest client. */
const fillingHost = '127.0.0.78';

interface Mix {
  readonly kinds: readonly GreedyKind[];
  readonly mebibytes: number;
  /** The servers that the greedy clients and the modest one connect to. */
  readonly greedyAt: string;
  readonly modestAt: string;
}

function refuse(why: string): never {
  process.stderr.write(`${why}\n`);
  process.exit(2);
}

function numberOf(flag: keyof typeof values): number {
  const number = Number(values[flag]);
  return Number.isInteger(number) && number > 0 ? number : refuse(`--${flag} needs a whole number`);
}

function namesOf<Name extends string>(flag: keyof typeof values, known: readonly Name[]): Name[] {
  const names = String(values[flag]).split(',') as Name[];
  return names.every((name) => known.includes(name)) ? names : refuse(`--${flag} takes ${known}`);
}

function mixOf(seed: number): Mix {
  const random = new SeededRandom(seed);
  const all = Object.keys(greedyKinds) as GreedyKind[];
  const kinds = [...new Set(Array.from({ length: 1 + random.int(3) }, () => random.pick(all)))];
  const mebibytes = random.pick([256, 512, 1_024]);
  return {
    kinds: values.kinds ? namesOf('kinds', all) : kinds,
    mebibytes: values.mebibytes ? numberOf('mebibytes') : mebibytes,
    greedyAt: random.pick(['s1', 's2', 's3']),
    modestAt: random.pick(['s1', 's2', 's3']),
  };
}

async function fill(address: string): Promise<void> {
  const filler = new Crowd(address, fillingHost);
  const session = filler.connect();
  for (let first = 0; first < smallKeys; first += 125) {
    const success = Array.from({ length: 125 }, (_, at) => ({
      request_put: { key: Buffer.from(`small/${first + at}`), value: randomBytes(100) },
    }));
    const before = filler.answered;
    await filler.call(session, 'Txn', { success });
    if (filler.answered === before) throw new Error(`the store refuses the keys from ${first} on`);
  }
  filler.close();
}

/** Enables users. The user app may read and write all keys of the mixes. */
async function tokensAt(address: string): Promise<{ root: string; app: string }> {
  const client = new EtcdClient(address);
  await enableUsers(client, ['a', 'z']);
  const root = client.token;
  await logIn(client, 'app');
  client.close();
  return { root, app: client.token };
}

/** What only our servers can tell. */
async function ownFaults(lab: Lab, epoch: number, token: string): Promise<readonly string[]> {
  const headers = token === '' ? {} : { authorization: `Bearer ${token}` };
  const get = async <Json>(path: string): Promise<Json> =>
    (await (await lab.fetch('s1', path, { headers })).json()) as Json;
  const status = await get<StatusReport>('/v1/status');
  const top = await get<TopReport>('/v1/top');
  const first = top.clients[0]?.address;
  return [
    ...(Number(status.epoch) === epoch ? [] : ['a server was evicted']),
    ...(first === greedyHost ? [] : [`top names ${first} first`]),
  ];
}

async function run(lab: Lab, mix: Mix): Promise<{ figures: string; faults: string[] }> {
  const isOurs = lab.product === 'keychaindb';
  const epoch = isOurs ? (await lab.serving(lab.ids)).epoch : 0;
  await fill(lab.named('s1').grpc);
  const hasUsers = mix.kinds.includes('logins');
  const { root, app } = hasUsers ? await tokensAt(lab.named('s1').grpc) : { root: '', app: '' };
  const workerData = { address: lab.named(mix.modestAt).grpc, token: app };
  const neighbour = new Worker(new URL('greedy/neighbour.js', import.meta.url), { workerData });
  await once(neighbour, 'message');
  const crowd = new Crowd(lab.named(mix.greedyAt).grpc);
  crowd.token = app;
  for (const kind of mix.kinds) greedyKinds[kind](crowd);
  await setTimeout(1_000 * numberOf('seconds'));
  neighbour.postMessage('stop');
  const [{ p99Ms, errors, hasLease }] = (await once(neighbour, 'message')) as [NeighbourReport];
  await neighbour.terminate();
  crowd.close();
  const faults = lab.exited.map((id) => `${id} was killed`);
  const peak = faults.length > 0 ? '' : `, peak ${Math.round(residentMb(lab, 'VmHWM'))} MiB`;
  if (isOurs && faults.length === 0) faults.push(...(await ownFaults(lab, epoch, root)));
  if (errors.length > 0) faults.push(`${errors.length} errors, such as ${errors[0]}`);
  if (!hasLease) faults.push('the lease expired');
  if (p99Ms > p99MsMax) faults.push('slow');
  return { figures: `p99 ${Math.round(p99Ms)} ms, ${crowd.answered} greedy calls${peak}`, faults };
}

const products = namesOf<Product>('products', ['keychaindb', 'etcd']);
let failed = 0;
for (let seed = numberOf('seed'); seed < numberOf('seed') + numberOf('mixes'); seed += 1) {
  const mix = mixOf(seed);
  for (const product of products) {
    const placeOf = () => ({ wrapper: withMemoryCap(mix.mebibytes * 2 ** 20) });
    const lab = await Lab.found({
      product,
      placeOf,
      withoutIpc: true,
      env: { MALLOC_ARENA_MAX: '2' },
    });
    const { figures, faults } = await run(lab, mix).finally(() => lab.stop().then(cleanUp));
    const name = `seed ${seed}, ${product}, ${mix.mebibytes} MiB, ${mix.kinds.join(' + ')}`;
    process.stdout.write(`${name}: ${faults.join('; ') || 'ok'} (${figures})\n`);
    if (product === 'keychaindb' && faults.length > 0) failed += 1;
  }
}
process.stdout.write(`${numberOf('mixes')} mixes: ${failed} failed\n`);
process.exit(failed > 0 ? 1 : 0);
