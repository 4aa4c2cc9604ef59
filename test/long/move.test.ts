import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer } from 'node:net';
import { join } from 'node:path';
import { pipeline } from 'node:stream';
import t, { type Test } from 'tap';
import { addressOf } from '../../src/base/address.js';
import { systemClock } from '../../src/base/clock.js';
import { EtcdSource } from '../../src/copy/import/etcd-source.js';
import { until } from '../../tools/lab/base/until.js';
import { EtcdClient, type Fields } from '../../tools/lab/etcd-api/client.js';
import { logIn, saveSnapshot, succeed } from '../../tools/lab/etcd-api/snapshots.js';
import { Balancer } from '../../tools/lab/move/balancer.js';
import { Pair, revisionOf } from '../../tools/lab/move/pair.js';
import { filesOf } from '../../tools/lab/processes/command-lines.js';
import { restoreInto } from '../../tools/lab/processes/restored.js';
import { Program } from '../../tools/lab/programs/program.js';
import { needs, programPath } from '../support/programs.js';

/* `keychaindb move` beside the etcd in $ETCD, or the one on the PATH. */

const key = Buffer.from('app/a');

async function start(t: Test, options: { count?: number; isSecure?: boolean } = {}): Promise<Pair> {
  const pair = await Pair.start({ count: 1, ...options });
  t.teardown(() => {
    if (!t.passing()) process.stderr.write(pair.transcript);
    return pair.stop();
  });
  return pair;
}

async function put(client: EtcdClient, more: Fields = {}): Promise<number> {
  return revisionOf(await succeed(client, 'Put', { key, ...more }));
}

t.test('with TLS and users, one store at a time takes writes', needs('etcd'), async (t) => {
  const pair = await start(t, { isSecure: true });
  await pair.enableUsers();
  const etcd = await pair.client(pair.etcd);
  await put(etcd);
  t.match(await pair.restore(), /it is a standby/);
  const ours = await pair.client(pair.ours);
  const watch = ours.open('Watch');
  watch.send({ create_request: { key } });
  t.match(await watch.read(1), [{ created: true }]);
  for (const method of ['Put', 'Range'])
    t.match(await ours.call(method, { key }), { error: /UNAVAILABLE.*standby/ });
  t.match(await ours.call('Range', { key, serializable: true }), { count: '1' });
  for (const path of ['/readyz', '/health'])
    t.equal((await pair.ours.fetch('s1', path)).status, 503);

  await put(etcd);
  t.match(
    await pair.move('switch', '--to=keychaindb').exitsWith(1),
    /behind: see that `keychaindb move follow` runs/,
  );
  await pair.move('follow', '--etcd-is-closed').says(/copying/);
  t.match(await watch.read(1), [{ events: [{ kv: { mod_revision: '3', version: '2' } }] }]);
  await pair.ours.status('s1', ({ problems }) =>
    problems.some(({ message }) => /standby.*revisions behind/.test(message)),
  );
  await succeed(etcd, 'RoleAdd', { name: 'late' });
  t.match(await pair.move('switch', '--to=keychaindb').exitsWith(3), /differ in the role late/);
  await succeed(ours, 'RoleAdd', { name: 'late' });
  await succeed(etcd, 'LeaseGrant', { ID: '-5', TTL: 600 });
  t.match(await pair.move('switch', '--to=keychaindb').exitsWith(0), /lasts 600 s/);
  await logIn(ours, 'app');
  t.equal(await put(ours, { lease: '-5' }), 4);
  await pair.etcd.kill('s1');
  pair.etcd.start('s1');
  await until('etcd is back', () => logIn(etcd, 'root'));
  t.match(await pair.move('switch', '--to=etcd').exitsWith(3), /--etcd-is-closed/);
  t.match(
    await etcd.call('Put', { key }),
    { error: /corrupt/ },
    'neither a restart nor a flag from before the switch lifts the fence',
  );

  await pair.move('follow', '--etcd-is-closed').says(/copying/);
  await pair.move('switch', '--to=etcd').exitsWith(0);
  t.match(await ours.call('Put', { key }), { error: /standby/ });
  await pair.assertEqualAt(await put(etcd));
  t.match(await pair.move('status', '-o', 'json').exitsWith(0), /"active":"etcd".*"equalKeys":1,/);
  t.notMatch(pair.transcript, /Warning/);
  watch.cancel();
});

t.test("etcd's certificate must name the address", needs('etcd'), async (t) => {
  const pair = await start(t, { isSecure: true });
  const forwarder = createServer((socket) =>
    pipeline(socket, connect(addressOf(pair.etcd.named('s1').grpc)), socket, () => undefined),
  );
  await once(forwarder.listen(0, '127.0.0.2').unref(), 'listening');
  const etcd = new EtcdSource({
    addresses: [`127.0.0.2:${(forwarder.address() as AddressInfo).port}`],
    tls: { ca: readFileSync(filesOf(pair.etcd, 'app').ca) },
    clock: systemClock,
    say: () => undefined,
  });
  await t.rejects(etcd.newestRevision(), /127.0.0.2 is not in the cert's list/);
  etcd.close();
});

t.test('a separate proxy is ready only while KeychainDB takes writes', needs('etcd'), async (t) => {
  const pair = await start(t);
  await pair.restore();
  const { ours } = pair;
  await ours.addRole('proxy', 'proxy', { group: [`--coordinators=${ours.peer('s1')}`] });
  await ours.launch('proxy');
  const answers = async (status: number): Promise<void> => {
    for (const path of ['/readyz', '/health'])
      await until(
        `${path} gives ${status}`,
        async () => (await ours.fetch('proxy', path)).status === status,
      );
    t.equal((await ours.fetch('proxy', '/readyz?node')).status, 200);
  };
  await answers(503);
  await pair.move('switch', '--to=keychaindb').exitsWith(0);
  await answers(200);
  await pair.move('follow', '--etcd-is-closed').says(/copying/);
  await pair.move('switch', '--to=etcd').exitsWith(0);
  await answers(503);
});

t.test('large deletions and leases pass both ways', needs('etcd'), async (t) => {
  const pair = await start(t);
  await pair.bothWays(async (active) => {
    const { ID } = await succeed(active, 'LeaseGrant', { TTL: 600 });
    for (let first = 0; first < 55_040; first += 128) {
      const success = Array.from({ length: 128 }, (_, at) => first + at).map((n) => ({
        request_put: { key: Buffer.from(`many/${n}`), lease: n % 11 === 0 ? ID : '0' },
      }));
      await succeed(active, 'Txn', { success });
    }
    await succeed(active, 'LeaseRevoke', { ID });
    const range = { key: Buffer.from('many/1'), range_end: Buffer.from('many/9998') };
    t.ok(Number((await succeed(active, 'DeleteRange', range))['deleted']) >= 50_000);
    await pair.assertEqualAt(await put(active));
  });
});

t.test('a burst of writes leaves all members of both stores equal', needs('etcd'), async (t) => {
  const pair = await start(t, { count: 3 });
  await pair.bothWays(async (active) => {
    const writes = Array.from({ length: 600 }, (_, n) =>
      succeed(active, n % 7 === 0 ? 'DeleteRange' : 'Put', { key: Buffer.from(`k/${n % 10}`) }),
    );
    await Promise.all(writes);
    await t.resolves(pair.assertEqualAt(await put(active)));
  });
});

t.test('a fence that falls is reported, and raised again', needs('etcd'), async (t) => {
  const pair = await start(t);
  await pair.restore();
  const etcd = await pair.client(pair.etcd);
  const isFenced = async (): Promise<boolean> =>
    /corrupt/.test(`${(await etcd.call('DeleteRange', { key }))['error']}`);
  const disarm = async (): Promise<void> => {
    const { alarms } = await succeed(etcd, 'Alarm', { action: 'GET' });
    for (const alarm of alarms as Fields[])
      await succeed(etcd, 'Alarm', { ...alarm, action: 'DEACTIVATE' });
  };
  await pair.move('switch', '--to=keychaindb').exitsWith(0);
  await pair.disarmNoSpace();
  const stands = await isFenced();
  t.match(
    await pair.move('status', '-o', 'json').exitsWith(stands ? 0 : 6),
    `"etcdFenced":${stands}`,
  );
  await pair.move('switch', '--to=keychaindb').exitsWith(0);
  t.ok(await isFenced(), 'a repeated switch raises the fence again');
  await pair.disarmNoSpace();
  const follower = pair.move('follow');
  await until('the fence stands', isFenced);
  await follower.kill();
  await disarm();
  t.match(await pair.move('status').exitsWith(6), /both stores take writes/);
  await pair.move('follow').says(/had fallen, and is raised again/);
  t.ok(await isFenced());
  await pair.move('follow', '--etcd-is-closed').says(/copying/);
  await pair.assertEqualAt(await put(await pair.client(pair.ours)));
  await pair.move('switch', '--to=etcd').exitsWith(0);
  t.notOk(await isFenced());
});

t.test('a compaction reaches the copy, in both directions', needs('etcd'), async (t) => {
  const pair = await start(t);
  await pair.bothWays(async (active, copy) => {
    const [older, revision] = [await put(active), await put(active), await put(active)];
    await pair.assertEqualAt(revision);
    await succeed(active, 'Compact', { revision });
    const errorAt = async (at = 0) =>
      `${(await copy.call('Range', { key, revision: at }))['error']}`;
    await until('the copy is compacted', async () => /compacted/.test(await errorAt(older)));
    t.equal(await errorAt(revision), 'undefined');
  });
});

t.test('an etcd that was restored with a bump moves', needs('etcd', 'etcdutl'), async (t) => {
  const pair = await start(t);
  await put(await pair.client(pair.etcd));
  await pair.restoreEtcd(programPath('etcdutl'), 10 ** 9);
  await pair.bothWays(async (active) => {
    const revision = await put(active);
    t.ok(revision > 10 ** 9);
    await pair.assertEqualAt(revision);
  });
});

t.test('after a stray write only a copy leads back', needs('etcd'), async (t) => {
  const pair = await start(t);
  await pair.restore();
  const [etcd, ours] = [await pair.client(pair.etcd), await pair.client(pair.ours)];
  await pair.move('switch', '--to=keychaindb').exitsWith(0);
  const follower = await pair.move('follow', '--etcd-is-closed').says(/copying/);
  await put(etcd, { value: Buffer.from('stray') });
  await succeed(ours, 'LeaseGrant', { ID: '9', TTL: 600 });
  await put(ours, { lease: '9' });
  t.match(await follower.exitsWith(1), /--to etcd --copy/);
  t.match(await pair.move('switch', '--to=etcd').exitsWith(1), /differ in the value of "app\/a"/);
  t.match(
    await pair.move('switch', '--to=etcd', '--copy').exitsWith(3),
    /--bump-revision \d+ --mark-compacted/,
  );
  await put(etcd);
  t.match(await pair.move('switch', '--to=etcd', '--copy').exitsWith(3), /needs an empty etcd/);
  await succeed(etcd, 'DeleteRange', { key });
  await pair.move('switch', '--to=etcd', '--copy').exitsWith(0);
  t.match(await etcd.call('Range', { key }), { kvs: [{ lease: '9' }] });
  t.match(await ours.call('Put', { key }), { error: /standby/ });
});

t.test(
  'the backup of a standby is a standby, and opens when etcd is lost',
  needs('etcd'),
  async (t) => {
    const pair = await start(t);
    await put(await pair.client(pair.etcd));
    await pair.restore();
    const file = join(pair.ours.dir, 'standby.db');
    await saveSnapshot(await pair.client(pair.ours), file);
    await pair.ours.wipe('s1');
    t.match(await restoreInto(pair.ours, 's1', 'snapshot', 'restore', file), {
      stderr: /it is a standby/,
    });
    await pair.ours.launch();
    await pair.assertEqualAt(2);
    const open = () => pair.move('switch', '--to=keychaindb', '--etcd-is-lost');
    t.match(await open().exitsWith(3), /etcd answers/);
    await pair.etcd.kill('s1');
    await open().exitsWith(0);
    t.ok((await pair.ours.client().put('b', '')).revision > 2 ** 30);
  },
);

t.test('a lock keeps its holder and its queue', needs('etcd', 'etcdctl', 'haproxy'), async (t) => {
  const pair = await start(t);
  const balancer = await Balancer.start(pair, programPath('haproxy'));
  const queue: Program[] = [];
  t.teardown(() => Promise.all([balancer.program, ...queue].map((each) => each.stop())));
  const etcd = await pair.client(pair.etcd);
  for (const place of [1, 2, 3]) {
    queue.push(
      new Program(
        [programPath('etcdctl'), `--endpoints=${balancer.address}`, 'lock', 'job'],
        join(pair.ours.dir, `lock-${place}`),
      ),
    );
    await until('it queues', async () => revisionOf(await etcd.call('Range', { key })) > place);
  }
  const holders = (): readonly boolean[] =>
    queue.map(({ isRunning, log }) => isRunning && /^job\//m.test(log));
  await balancer.moveThereAndBack(async () => {
    // A lease of each store's own shows that more than the locks' TTL has passed.
    const client = new EtcdClient(balancer.address);
    const { ID } = await until('a grant', () => succeed(client, 'LeaseGrant', { TTL: 12 }));
    await until(
      'its expiry',
      async () => (await client.call('LeaseTimeToLive', { ID }))['TTL'] === '-1',
      60_000,
      500,
    );
    client.close();
    for (const each of queue) assert(each.isRunning, each.log);
    t.same(holders(), [true, false, false]);
  });
  for (const next of [1, 2]) {
    await queue[next - 1]?.stop('SIGINT');
    await until('the next one holds the lock', () => holders().includes(true));
    t.same(
      holders(),
      queue.map((_, at) => at === next),
    );
  }
});
