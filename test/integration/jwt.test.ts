import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { until } from '../../tools/lab/base/until.js';
import { clientFor, enableUsers, patientFlags, planLab } from '../support/labs.js';

/* etcd's `--auth-token jwt`, on servers that get it one by one. */

const lab = await planLab(t, { count: 2, flags: patientFlags });
await lab.launch();
await enableUsers(lab.clientOf('s1'));

async function restart(id: string, key: string, ttl = '10m'): Promise<void> {
  const file = join(lab.dir, `${id}.key`);
  writeFileSync(file, key);
  await lab.kill(id, 'SIGTERM');
  lab.named(id).flags = [`--auth-token=jwt,sign-method=HS256,priv-key=${file},ttl=${ttl}`];
  await lab.launch(id);
}

function login(id: string): Promise<string> {
  const request = {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: '{"user":"root","password":"secret"}',
  };
  return until('a login', async () => {
    const response = await lab.fetch(id, '/v1/login', request);
    return ((await response.json()) as { token?: string }).token ?? false;
  });
}

/** The statuses of a write, a read and a watch. */
function statuses(id: string, token: string): Promise<readonly number[]> {
  const headers = { authorization: `Bearer ${token}`, 'content-type': 'application/octet-stream' };
  return until('the chain answers', async () => {
    const all = [
      await lab.fetch(id, '/v1/keys/a', { method: 'PUT', headers, body: 'b' }),
      await lab.fetch(id, '/v1/keys/a', { headers }),
      await lab.fetch(id, '/v1/watch?key=a', { headers }),
    ];
    for (const { body } of all) await body?.cancel();
    return all.every(({ status }) => status < 500) && all.map(({ status }) => status);
  });
}

const [valid, refused] = [
  [200, 200, 200],
  [401, 401, 401],
];

t.test('a new key ends the tokens at its server, and each server goes on serving', async (t) => {
  let old = await login('s1');
  for (const key of ['first', 'second']) {
    await restart('s1', key);
    t.same(await statuses('s1', old), refused);
    old = await login('s1');
    t.same(await statuses('s1', old), valid);
    t.same(await statuses('s2', await login('s2')), valid);
  }
  await restart('s2', 'second');
  t.same(await statuses('s2', old), valid, 'at another server with the same key');
});

t.test('a token in use expires, and an open watch goes on', async (t) => {
  await restart('s1', 'second', '3s');
  const client = clientFor(t, {
    endpoints: [lab.named('s1').grpc],
    user: 'root',
    password: 'secret',
    timeoutMs: 30_000,
  });
  await using watch = client.watch({ key: 'later' });
  await watch.ready();
  const token = await login('s1');
  await until('the token has expired', async () => (await statuses('s1', token))[0] === 401);
  const { revision } = await client.put('later', 'x');
  for await (const told of watch) return void t.equal(told.revision, revision);
});
