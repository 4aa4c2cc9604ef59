import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { Readable } from 'node:stream';
import { promisify } from 'node:util';
import t from 'tap';
import type { StatusReport } from '../../src/api/status/report.js';
import { connect } from '../../src/client/client.js';
import { MemberState } from '../../src/gen/keychaindb/v1/coordinator.js';
import { until } from '../../tools/lab/base/until.js';
import { Lab, main, servingIds } from '../../tools/lab/processes/cluster.js';
import { startLab } from '../support/labs.js';
import { refusal } from '../support/refusal.js';

/* Three members and two spares: the spares answer reads, and stand in for members. */

const lab = await Lab.start({ servers: 3 });
t.teardown(() => lab.stop());
const members = lab.processes.map(({ id }) => id);
const first = lab.processes.map(({ peer }) => peer).join();
const list = lab.processes.map(({ id, peer }) => `${id}=${peer}`).join();
const { grpc: endpoint } = lab.named('server-1');
const client = lab.client({ endpoints: [endpoint], timeoutMs: 10_000 });
const base64 = (text: string): string => Buffer.from(text).toString('base64');
const run = (...words: string[]) => promisify(execFile)(process.execPath, [main, ...words]);

async function start(id: string, ...flags: string[]): Promise<void> {
  await lab.addServer(id, { group: ['--cluster', list], flags });
  lab.start(id);
}

function ask(id: string, path: string, body?: object): Promise<Response> {
  const options = body && { method: 'POST', body: JSON.stringify(body) };
  return fetch(`http://${lab.named(id).http}${path}`, options);
}

/** `lab.until` needs a leader, and this does not. */
async function answers(id: string, path: string): Promise<void> {
  while ((await ask(id, path).catch(() => undefined))?.ok !== true) {
    if (!lab.isRunning(id)) throw new Error(`${id} has exited`);
    await new Promise((resolve) => setTimeout(resolve, 25));
  }
}

async function healthy(): Promise<StatusReport> {
  let report: StatusReport | undefined;
  await lab.until('the cluster is healthy', async () => {
    report = (await (await ask('server-1', '/v1/status')).json()) as StatusReport;
    return report.healthy;
  });
  return report as StatusReport;
}

t.test('--spare needs a cluster to join, and --zone a short name', async (t) => {
  const place = ['--id', 'x', '--listen', '127.0.0.1:0', '--data-dir', join(lab.dir, 'x')];
  const node = ['node', ...place, '--coordinators', first];
  await t.rejects(run(...node, '--spare'), /--spare needs --join/);
  await t.rejects(run(...node, '--zone', 'a b'), /--zone.*printable/);
});

t.test('a server is a spare if it asks for that, or if the chain is full', async (t) => {
  await client.put('before', 'the spares');
  await start('spare-1', '--spare', '--zone', 'far');
  await answers('spare-1', '/readyz?node');
  t.same((await healthy()).advice, [], 'a length would let the far replica into the chain');
  await client.setChainLength(3);
  await start('spare-2', '--workers', '2');
  await answers('spare-2', '/readyz?node');
  const { nodes, coordinators, advice } = await healthy();
  t.match(nodes.slice(3), [
    { id: 'spare-1', role: 'replica', zone: 'far', replica: { current: true, source: /\w/ } },
    { id: 'spare-2', role: 'replica', zone: '', replica: { current: true, source: /\w/ } },
  ]);
  t.same(advice, []);
  t.same(coordinators.map(({ id }) => id).sort(), members);
});

t.test('a replica answers strong reads and watches of etcd’s clients', async (t) => {
  const key = base64('etcd');
  const { body } = await ask('spare-1', '/v3/watch', { create_request: { key } });
  const stream = Readable.fromWeb(body as never);
  const lines = createInterface({ input: stream })[Symbol.asyncIterator]();
  t.match((await lines.next()).value, '"created":true');
  for (let count = 0; count < 20; count += 1) {
    const value = base64(`value ${count}`);
    await ask(count % 2 === 0 ? 'server-2' : 'spare-2', '/v3/kv/put', { key, value });
    t.match(await (await ask('spare-1', '/v3/kv/range', { key })).json(), { kvs: [{ value }] });
  }
  t.match((await lines.next()).value, base64('value 0'));
  stream.destroy();
  // While the replica is not current, its proxy reads from a member.
  await until('it reads from its own store', async () =>
    (await (await ask('spare-1', '/v1/keys/before')).text()).includes('"node":"spare-1"'),
  );
  const list = await until('all five servers have client URLs', async () => {
    const text = await (await ask('spare-1', '/v3/cluster/member/list', {})).text();
    return text.match(/"clientURLs"/g)?.length === 5 && text;
  });
  t.notMatch(list, '"isLearner":true');
  t.match(await (await ask('spare-1', '/metrics')).text(), /^etcd_server_has_leader\S* 1$/m);
});

t.test('a replica checks the newest rights', async (t) => {
  // Users close a cluster for good, and the later tests need an open one.
  const lab = await startLab(t, { servers: 1 });
  const group = ['--cluster', `server-1=${lab.peer('server-1')}`];
  await lab.addServer('spare-1', { group, flags: ['--spare'] });
  await lab.launch('spare-1');
  const client = lab.client({ timeoutMs: 10_000 });
  await client.put('before', 'users');
  const as = (user: string, id: string) => {
    const user_ = connect({ endpoints: [lab.named(id).grpc], user, password: `${user}-secret` });
    t.teardown(() => user_.close());
    return user_;
  };
  for (const user of ['root', 'ann']) await client.auth.addUser(user, `${user}-secret`);
  await client.auth.grantRole('root', 'root');
  await client.auth.addRole('reader');
  await client.auth.grantPermission('reader', 'read', { prefix: 'before' });
  await client.auth.grantRole('ann', 'reader');
  await client.auth.enable();
  const [root, ann] = [as('root', 'server-1'), as('ann', 'spare-1')];
  t.equal((await fetch(`http://${lab.named('spare-1').http}/v1/keys/before`)).status, 401);
  t.ok(await ann.get('before'));
  await t.rejects(ann.get('etcd'), refusal('NOT_PERMITTED'));
  await root.auth.revokeRole('ann', 'reader');
  await t.rejects(ann.get('before'), refusal('NOT_PERMITTED'));
});

t.test('a spare stands in for a dead member until that is back', async (t) => {
  await lab.kill('server-3');
  await lab.serving(['server-1', 'server-2', 'spare-1']);
  await client.put('meanwhile', 'yes');
  lab.start('server-3');
  await lab.serving(members);
  await healthy();
  t.equal((await ask('spare-1', '/v1/keys/meanwhile')).status, 200);
});

t.test('writes go on when a replica and a member are dead', async (t) => {
  await Promise.all([lab.kill('spare-2'), lab.kill('server-3')]);
  t.ok(await client.put('two', 'are dead'));
  await lab.serving(['server-1', 'server-2', 'spare-1']);
});

t.test('a spare restarts with its command while the coordinators have no leader', async (t) => {
  await lab.kill('server-2');
  lab.start('spare-2');
  await answers('spare-2', '/livez');
  for (const id of ['server-2', 'server-3']) lab.start(id);
  await lab.serving(members);
  t.same((await healthy()).coordinators.map(({ id }) => id).sort(), members, 'it gets no vote');
});

t.test('a spare is removed like any server', async (t) => {
  await run('member', 'remove', 'spare-2', '--endpoints', endpoint);
  await lab.kill('spare-2');
  t.same(
    (await client.members()).others.map(({ id }) => id),
    ['spare-1'],
  );
  await client.setChainLength(0);
  lab.start('spare-2');
  await lab.logs('spare-2', /was removed from the cluster/);
  await answers('spare-2', '/livez');
  t.same(Object.keys((await client.status()).members).sort(), members, 'it gets no vote');
  t.equal((await ask('spare-2', '/readyz?node')).status, 503);
  await lab.kill('spare-2');
  await client.setChainLength(3);
});

t.test('when no member is left, a spare serves only after `chain recover`', async (t) => {
  // With one member in the chain, the other two keep the majority of the coordinators.
  await client.setChainLength(0);
  await client.setMinCopies(1);
  for (const id of ['server-1', 'server-2']) await client.drainMember(id);
  await lab.serving(['server-3']);
  await client.put('last', 'write');
  t.equal((await ask('spare-1', '/v1/keys/last')).status, 200);
  // A member may have answered that read, and the recovery keeps only what the spare has.
  await until('the spare has the last write', async () => {
    const read = await ask('spare-1', '/v1/keys/last');
    return read.ok && (await read.text()).includes('"node":"spare-1"');
  });
  await lab.kill('server-3');
  await client.setChainLength(3);
  // The coordinators may begin to admit the spare before they miss the member.
  await lab.until(
    'the chain and the spare wait',
    ({ members: [last], others }) =>
      last?.state === MemberState.LASTSRV &&
      others.some((m) => m.spare && m.state === MemberState.WAITING),
  );
  await client.recoverChain('spare-1', ['server-3']);
  await lab.until('the spare serves', (view) => servingIds(view).includes('spare-1'));
  t.ok(await client.get('last'));
  t.ok(await client.put('after', 'recovery'));
});
