/*
 * Looks for leaks. Clients come and go at three servers with TLS and users, history is compacted, and s3 restarts again and again.
 * Exits with 1 if the memory, the descriptors or the disk of s1 or s2 grow by over 10 % in the second half of the run:
 * node dist/tools/lab/churn.js [MINUTES] [SEED]
 */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { credentials } from '@grpc/grpc-js';
import table from 'text-table';
import { median } from '../bench/report.js';
import { SeededRandom } from './base/seeded-random.js';
import { EtcdClient } from './etcd-api/client.js';
import { enableUsers, logIn, succeed } from './etcd-api/snapshots.js';
import { prefix } from './greedy/clients.js';
import { revisionOf } from './move/pair.js';
import { Lab, type LabProcess } from './processes/cluster.js';
import { filesOf } from './processes/command-lines.js';
import { procField } from './processes/usage.js';

const [minutes = 60, seed = 1 + (Date.now() % 1e9)] = process.argv.slice(2).map(Number);
assert(minutes >= 1, 'the run needs a number of minutes, from 1 on');
const random = new SeededRandom(seed);
const steady = ['s1', 's2'];
/** The median of the last quarter may exceed that of the third one by this factor. */
const growthMax = 1.1;
/** A run in which more of the work fails has not tried what it claims. */
const failedShareMax = 0.01;

const measures: Readonly<Record<string, (server: LabProcess) => number>> = {
  'memory, MiB': ({ pid }) => procField(pid, 'status', 'RssAnon') / 2 ** 10,
  descriptors: ({ pid }) => readdirSync(`/proc/${pid}/fd`).length,
  'disk, MiB': ({ dataDir }) =>
    readdirSync(dataDir, { recursive: true, encoding: 'utf8' })
      .map((file) => statSync(join(dataDir, file), { throwIfNoEntry: false })?.size ?? 0)
      .reduce((sum, bytes) => sum + bytes / 2 ** 20, 0),
};

const print = (line: string): boolean => process.stdout.write(`${line}\n`);
print(`seed ${seed}`);
const lab = await Lab.found({ isSecure: true, env: { MALLOC_ARENA_MAX: '2' } });
const endsAt = performance.now() + 60_000 * minutes;

async function connected(work: (client: EtcdClient) => Promise<unknown>): Promise<void> {
  const { ca, key, cert } = filesOf(lab, 'app');
  const tls = credentials.createSsl(readFileSync(ca), readFileSync(key), readFileSync(cert));
  const client = new EtcdClient(lab.named(random.pick(steady)).grpc, tls);
  await work(client).finally(() => client.close());
}

/** A client registers keys that no other one has had. It may leave its lease behind. */
async function visit(client: EtcdClient): Promise<void> {
  if (random.chance(0.1)) await logIn(client, 'app');
  const own = `app/${randomBytes(8).toString('hex')}/`;
  const [watch, keepAlives] = [client.open('Watch'), client.open('LeaseKeepAlive')];
  try {
    watch.send({ create_request: { ...prefix(random.pick([own, 'app/'])), prev_kv: true } });
    const { ID } = await succeed(client, 'LeaseGrant', { TTL: 5 });
    keepAlives.send({ ID });
    const success = Array.from({ length: 20 }, (_, at) => ({
      request_put: { key: Buffer.from(own + at), value: randomBytes(3_000), lease: ID },
    }));
    await succeed(client, 'Txn', { success });
    await succeed(client, 'Range', prefix(own));
    assert.equal(Object((await watch.read(1))[0]).canceled, false);
    if (random.chance(0.5)) await succeed(client, 'LeaseRevoke', { ID });
  } finally {
    watch.cancel();
    keepAlives.cancel();
  }
}

async function compact(client: EtcdClient): Promise<void> {
  await logIn(client, 'root');
  const revision = revisionOf(await succeed(client, 'Range', { key: Buffer.of(0) }));
  await succeed(client, 'Compact', { revision });
}

async function restart(): Promise<void> {
  await lab.kill('s3', random.pick(['SIGKILL', 'SIGTERM'] as const));
  await lab.launch('s3').catch((error: unknown) => {
    throw new Error(`${error}\n${lab.log('s3').slice(-2_000)}`);
  });
}

async function repeat(name: string, pauseMs: number, work: () => Promise<unknown>): Promise<void> {
  const errors: unknown[] = [];
  let count = 0;
  for (; performance.now() + pauseMs < endsAt; count += 1) {
    await setTimeout(pauseMs);
    await work().catch((error: unknown) => errors.push(error));
  }
  print(`${count} ${name}, ${errors.length} failed ${errors[0] ?? ''}`);
  if (errors.length > failedShareMax * count) process.exitCode = 1;
}

const series = steady.flatMap((id) =>
  Object.entries(measures).map(([name, measure]) => ({
    id,
    name,
    measure,
    samples: [] as number[],
  })),
);

async function sample(): Promise<void> {
  for (const { id, measure, samples } of series) samples.push(measure(lab.named(id)));
}

try {
  await connected(enableUsers);
  await Promise.all([
    repeat('clients', 200, () => connected(visit)),
    repeat('compactions', 20_000, () => connected(compact)),
    repeat('restarts', 45_000, restart),
    repeat('samples', 2_000, sample),
  ]);
  assert.deepEqual(lab.exited, [], 'no server has exited');
} finally {
  await lab.stop();
}
const rows = series.map(({ id, name, samples }) => {
  const length = samples.length / 4;
  const quarters = [0, 1, 2, 3].map((at) => median(samples.slice(at * length, (at + 1) * length)));
  const [, , third = 0, last = 0] = quarters;
  if (last > growthMax * third) process.exitCode = 1;
  return [id, name, ...quarters.map(Math.round), `${Math.round(100 * (last / third - 1))} %`];
});
print(table([['server', 'median of quarter', 1, 2, 3, 4, 'growth'], ...rows]));
