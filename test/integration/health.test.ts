/* Operators stop the next server when the health checks pass, so the checks must speak of the server that is asked. */

import { once } from 'node:events';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { ChannelCredentials, Client } from '@grpc/grpc-js';
import t from 'tap';
import { until } from '../../tools/lab/base/until.js';
import { restoreInto, runVerb } from '../../tools/lab/processes/restored.js';
import { planLab, startLab } from '../support/labs.js';
import { notifySocket } from '../support/systemd.js';

const lab = await planLab(t);
lab.named('s3').flags = ['--workers=2'];

t.test('after a restore, `wait` counts the servers of --cluster', async (t) => {
  const source = await startLab(t, { servers: 1 });
  const file = join(source.dir, 'backup');
  await runVerb('snapshot', 'save', file, '--endpoints', source.named('server-1').grpc);
  await restoreInto(lab, 's1', 'snapshot', 'restore', file);
  lab.start('s1');
  await lab.serving(['s1']);
  const wait = (time: string) =>
    runVerb('wait', '--timeout', time, '--endpoints', lab.named('s1').grpc);
  await t.rejects(wait('100ms'), /s2.*s3/s);
  t.notOk(await passes('s1', '/readyz'), 'one copy of three servers takes no write');
  await lab.launch('s2', 's3');
  await t.resolves(wait('60s'));
});

function grpcServes(id: string): Promise<boolean> {
  const client = new Client(lab.named(id).grpc, ChannelCredentials.createInsecure());
  const raw = (bytes: Buffer): Buffer => bytes;
  const serving = Buffer.of(0x08, 1);
  return new Promise<boolean>((resolve, reject) => {
    client.makeUnaryRequest(
      '/grpc.health.v1.Health/Check',
      raw,
      raw,
      Buffer.of(),
      (error, answer) => (answer ? resolve(answer.equals(serving)) : reject(error)),
    );
  }).finally(() => client.close());
}

const passes = async (id: string, path: string): Promise<boolean> => (await lab.fetch(id, path)).ok;
const gets = async (id: string, key: string): Promise<boolean> =>
  'header' in (await lab.json(id, '/v3/kv/range', { key: btoa(key) }));

/** The distinct verdicts of all readiness checks. */
async function verdicts(id: string): Promise<readonly boolean[]> {
  const paths = [
    '/health',
    '/healthz',
    '/readyz',
    '/readyz/linearizable_read',
    '/readyz/non_learner',
  ];
  const checks = [...paths.map((path) => passes(id, path)), grpcServes(id), gets(id, 'health')];
  return [...new Set(await Promise.all(checks))];
}

function allSay(id: string, verdict: boolean): Promise<boolean> {
  return until(`all checks of ${id} say ${verdict}`, async () =>
    isDeepStrictEqual(await verdicts(id), [verdict]),
  );
}

for (const [id, server] of Object.entries({ s2: 'a server', s3: 'a server with workers' })) {
  t.test(`${server} outside the chain is alive and serves clients, but is not ready`, async (t) => {
    await allSay(id, true);
    await runVerb('chain', 'drain', id, '--endpoints', lab.named('s1').grpc);
    await allSay(id, false);
    t.match(await lab.json(id, '/health'), { health: 'false', reason: `${id} is not SERVING` });
    t.ok(await gets(id, 'key'));
    for (const path of ['/livez', '/health?serializable=true']) t.ok(await passes(id, path), path);
    await runVerb('chain', 'add', id, lab.peer(id), '--endpoints', lab.named('s1').grpc);
    await allSay(id, true);
  });
}

t.test('a member that hears nobody is not ready, though its view still names it', async (t) => {
  await Promise.all([lab.kill('s2'), lab.kill('s3')]);
  await until('/readyz fails', async () => !(await passes('s1', '/readyz')));
  t.same(await verdicts('s1'), [false]);
  t.ok(await passes('s1', '/readyz?exclude=linearizable_read'));
});

t.test('systemd gets READY only when the server has joined', async (t) => {
  const { path, notices } = notifySocket(t);
  await lab.kill('s1');
  lab.named('s1').env = { NOTIFY_SOCKET: path };
  await once(lab.start('s1'), 'message');
  const wait = ['wait', '--timeout=500ms', '--endpoints', lab.named('s1').grpc];
  await t.rejects(runVerb(...wait), /not healthy/);
  t.same(notices, [], 'it listens, and has no peers');
  lab.start('s2');
  await until('READY', () => notices.includes('READY=1'));
  t.ok(await passes('s1', '/readyz'));
});
