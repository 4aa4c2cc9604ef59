import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { rm, writeFile } from 'node:fs/promises';
import { connect } from 'node:net';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { Client, credentials } from '@grpc/grpc-js';
import t from 'tap';
import { addressOf } from '../../src/base/address.js';
import { connect as connectClient } from '../../src/client/client.js';
import { statusOf } from '../../src/copy/backup/snapshot-file.js';
import { MaintenanceService } from '../../src/gen/etcdserverpb/maintenance.js';
import { metadataOf } from '../../src/net/dial/grpc-call.js';
import { freeAddresses } from '../../src/net/socket/free-ports.js';
import { until } from '../../tools/lab/base/until.js';
import { Lab, main } from '../../tools/lab/processes/cluster.js';
import { Operated } from '../support/operated.js';

/* An operator's bad days, one after the other on one cluster. The clock of s1 is two hours ahead, and s3 has few descriptors. */

const ahead = 'data:text/javascript,const now = Date.now; Date.now = () => now() + 7200000;';
const lab = await Lab.plan();
const cluster = new Operated(t, lab);
const three = lab.ids;
lab.named('s1').env = { NODE_OPTIONS: `--import="${ahead}"` };
lab.named('s3').wrapper = ['sh', '-c', 'ulimit -n 256 && exec "$@"', 'sh'];
await lab.launch();
const client = lab.clientOf('s2');
const run = (...words: string[]) => promisify(execFile)(process.execPath, [main, ...words]);
const endpoint = (id: string): string[] => ['--endpoints', lab.named(id).grpc];

t.test('clients that leak connections are refused, and the server goes on', async (t) => {
  const writer = lab.clientOf('s3');
  await writer.put('key', 'before');
  const sockets = Array.from({ length: 300 }, () => connect(addressOf(lab.named('s3').grpc)));
  for (const socket of sockets)
    socket
      .on('error', () => undefined)
      .resume()
      .write('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0');
  t.teardown(() => sockets.map((socket) => socket.destroy()));
  await lab.logs('s3', /new connections are refused: \d+ are open/);
  await lab.status('s2', ({ problems }) =>
    problems.some(({ kind, id }) => kind === 'descriptors-low' && id === 's3'),
  );
  await t.resolves(writer.put('key', 'value'), 'a client that was connected before is served');
  const peer = connect(addressOf(lab.peer('s3')));
  t.teardown(() => peer.destroy());
  peer.write('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n');
  await t.resolves(once(peer, 'data'), 'other servers still get in');
});

t.test('a server that the others cannot reach is not admitted', async (t) => {
  const [nowhere = ''] = await freeAddresses(1);
  await lab.addServer('s4', { flags: ['--advertise', nowhere] });
  lab.list(three);
  lab.start('s4');
  await lab.logs('s4', new RegExp(`no coordinator can connect to it at ${nowhere}`));
  t.same(Object.keys((await client.status()).members), ['s1', 's2', 's3']);
  const { members, others } = await client.members();
  t.notOk([...members, ...others].some(({ id }) => id === 's4'));
  await lab.addServer('s5');
  lab.list(three);
  await t.resolves(lab.launch('s5'), 'it blocks no other join');
  await cluster.retire('s5', 's2');
  await lab.wipe('s4');
});

t.test(
  'after `member add`, a server joins again under the id of one that was removed',
  async (t) => {
    const add = () => run('member', 'add', 's4', lab.peer('s4'), ...endpoint('s2'));
    await lab.addServer('s4');
    await add();
    lab.start('s4');
    await lab.ready('s4');
    await until('s4 is removed', () => run('member', 'remove', 's4', '--yes', ...endpoint('s2')));
    await lab.kill('s4').catch(() => undefined);
    await rm(lab.named('s4').dataDir, { recursive: true });
    lab.start('s4');
    await lab.logs('s4', /was removed from the cluster/);
    await add();
    await t.resolves(lab.serving(['s1', 's2', 's3', 's4']));

    await until('s4 is removed again', () => client.removeMember('s4'));
    t.notMatch(Object.keys((await client.status()).members).join(), /s4/, 'with its vote');
  },
);

t.test('one wrong clock refuses no login, and status names it', async (t) => {
  const { problems } = await lab.status('s2', ({ problems }) =>
    problems.some(({ kind }) => kind === 'clock-differs'),
  );
  t.match(
    problems.filter(({ kind }) => kind === 'clock-differs'),
    [{ id: 's1', message: /^the clock of s1 is 7\d{3} s ahead of the others$/ }],
  );
  await cluster.enableUsers('s2');
  const body = JSON.stringify({ name: 'root', password: 'secret-pw' });
  const login = await lab.fetch('s2', '/v3/auth/authenticate', { method: 'POST', body });
  const { token } = (await login.json()) as { token: string };
  const read = await lab.fetch('s1', '/v3/kv/range', {
    method: 'POST',
    headers: { authorization: token },
    body: JSON.stringify({ key: btoa('key') }),
  });
  t.equal(read.status, 200);
  const grant = { method: 'POST', headers: { authorization: token }, body: '{"TTL":600}' };
  t.equal((await lab.fetch('s2', '/v3/lease/grant', grant)).status, 200);
});

async function expected(): Promise<object> {
  const { count } = await cluster.client('s2').range({ local: true, count: true, limit: 1 });
  return { keys: count, leases: 1, users: 1, mayBeBehind: true };
}

t.test('the last server gives a backup without a quorum', async (t) => {
  await cluster.hasAllWrites(t, three);
  for (const id of ['s1', 's3', 's4']) await lab.kill(id);
  const [file, password] = [join(lab.dir, 'backup'), join(lab.dir, 'password')];
  await writeFile(password, 'secret-pw\n');
  const user = ['--user', 'root', '--password-file', password, '--timeout', '10s'];
  const saved = await run('snapshot', 'save', file, '--local', ...endpoint('s2'), ...user);
  t.match(saved.stderr, /it may lack the newest acknowledged writes/);
  const status = JSON.parse((await run('snapshot', 'status', file, '-o', 'json')).stdout);
  t.match(status, await expected());
  const restored = await run(
    'snapshot',
    'restore',
    file,
    '--data-dir',
    join(lab.dir, 'new'),
    '--id',
    's1',
    '--peer-listen',
    '127.0.0.1:1',
  );
  t.match(restored.stderr, `${status.keys} keys as of revision`);
});

t.test('etcd’s Snapshot call falls back to such a backup by itself', async (t) => {
  const { grpc } = lab.named('s2');
  const root = connectClient({ endpoints: [grpc], user: 'root', password: 'secret-pw' });
  const etcd = new Client(grpc, credentials.createInsecure());
  t.teardown(() => [root, etcd].map((each) => each.close()));
  const token = await until('a login', async () => (await root.token()) ?? false);
  const { path, requestSerialize, responseDeserialize } = MaintenanceService.snapshot;
  const answers = etcd.makeServerStreamRequest(
    path,
    requestSerialize,
    responseDeserialize,
    {},
    metadataOf({ token }),
  );
  const file = join(lab.dir, 'of-etcdctl');
  await writeFile(
    file,
    answers.map(({ blob }: { blob: Uint8Array }) => blob),
  );
  t.match(await statusOf(file), await expected());
});
