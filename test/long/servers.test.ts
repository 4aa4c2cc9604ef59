import assert from 'node:assert/strict';
import t from 'tap';
import { memberNumberIn } from '../../src/model/etcd-numbers.js';
import { readRun } from '../../src/proxy/routing/route.js';
import { until } from '../../tools/lab/base/until.js';
import { runVerb } from '../../tools/lab/processes/restored.js';
import { startLoad } from '../support/all-right.js';
import { planLab } from '../support/labs.js';

/* A cluster with etcd's flags grows, loses a leader and a disk, while clients read and write at all servers. */

const lab = await planLab(t, {
  ids: ['server-1', 'server-2', 'server-3'],
  founding: '--initial-cluster',
});
await lab.launch();
const endLoad = await startLoad(lab, { readsPerSecond: 100, writesPerSecond: 40, keys: 40 });

/** Waits until the group has exactly these coordinators. The coordinator that answers may lag behind the leader. */
function hasCoordinators(...ids: readonly string[]): Promise<void> {
  const client = lab.client();
  return until(`the coordinators are ${ids}`, async () => {
    const found = Object.keys((await client.status()).members)
      .sort()
      .join();
    if (found !== ids.join()) throw new Error(found);
  });
}

t.test('servers join a running cluster; each one votes', async (t) => {
  for (const id of ['server-4', 'server-5', 'server-6']) {
    await lab.addServer(id);
    lab.start(id);
    await lab.serving(lab.ids);
  }
  const log = await lab.logs('server-1', /"audit":"join".*"change":"coordinator server-6/);
  await t.resolves(hasCoordinators(...lab.ids));
  t.same(
    log.match(/(?<="audit":"join".*"change":")\w+ server-[4-6]/g)?.sort(),
    [
      ...['coordinator server-4', 'coordinator server-5', 'coordinator server-6'],
      ...['node server-4', 'node server-5', 'node server-6'],
    ],
    'each join has one line in the audit log',
  );
  for (const { id, grpc } of lab.processes) {
    const client = lab.client({ endpoints: [grpc], timeoutMs: 30_000 });
    await client.put(`written-at/${id}`, id);
    // A proxy turns to another node while its own is slow. One that spread its reads would change nodes after each run.
    const readsLocally = async (): Promise<boolean> => {
      const reads = await Promise.all(
        Array.from({ length: 2 * readRun }, () => client.get(`written-at/${id}`)),
      );
      for (const read of reads) assert.equal(Buffer.from(read?.value ?? []).toString(), id);
      return reads.every((read) => read?.served?.node === id);
    };
    await t.resolves(
      until(`${id} serves its reads`, readsLocally),
      'a server answers reads from its own node',
    );
  }
});

t.test('a server that stops ends its watches, and says why', async (t) => {
  const id = 'server-6';
  const watch = await fetch(`http://${lab.named(id).http}/v1/watch?key=watched`);
  lab.signal(id, 'SIGTERM');
  t.match(await watch.text(), '"reason":"SHUTTING_DOWN"');
  await lab.gone(id);
  await lab.launch(id);
});

t.test('a server that lost its disk takes its place again', async (t) => {
  const client = lab.clientOf('server-1');
  const number = memberNumberIn(await client.members(), 'server-2');
  await lab.kill('server-2');
  await lab.serving(lab.ids.filter((id) => id !== 'server-2'));
  await lab.wipe('server-2');
  await lab.launch('server-2');
  const view = await lab.serving(lab.ids);
  await t.resolves(hasCoordinators(...lab.ids), 'status shows it under its name');
  t.match(view.servers?.retired, [{ name: 'server-2', memberId: 'server-2' }]);
  t.equal(memberNumberIn(view, 'server-2'), number, "it keeps its number in etcd's API");
});

t.test('the death of the server with the leading coordinator fails no request', async (t) => {
  const { leader } = await lab.status('server-1', (report) => report.leader !== '');
  await lab.kill(leader);
  await lab.serving(lab.ids.filter((id) => id !== leader));
  lab.start(leader);
  await lab.serving(lab.ids);
  await endLoad(t);
});

t.test('a server is removed for good, unless that costs the majority', async (t) => {
  const { grpc } = lab.named('server-1');
  const remove = (id: string, at = grpc) => runVerb('member', 'remove', id, '--endpoints', at);
  const client = lab.client({ endpoints: [grpc], timeoutMs: 30_000 });
  const post = async (call: string, id: string) =>
    lab.json('server-1', `/v3/cluster/member/${call}`, {
      ID: memberNumberIn(await client.members(), id),
    });
  const roles = async (): Promise<readonly string[]> => {
    const { members, others } = await client.members();
    const nodes = [...members, ...others].map(({ id }) => id);
    return [
      nodes.sort().join(),
      Object.keys((await client.status()).members)
        .sort()
        .join(),
    ];
  };
  await t.rejects(remove('server'), /MEMBER_NOT_FOUND: server is not a member/);
  t.match(await post('remove', 'server'), { message: 'etcdserver: member not found' });
  t.match(await post('add', 'server'), { message: 'etcdserver: given member URLs are invalid' });

  await t.rejects(
    runVerb('cluster', 'remove', 'server-6', '--endpoints', grpc),
    /server-6 is a server.*member remove server-6/,
  );

  await remove('server-6');
  await lab.logs('server-6', /stays out/);
  await runVerb('member', 'add', 'server-6', lab.peer('server-6'), '--endpoints', grpc);
  await t.resolves(lab.serving(lab.ids), 'a removed server that still runs returns');
  await remove('server-6');
  await remove('server-2', lab.named('server-2').grpc);
  await lab.logs('server-2', /stays out/);
  const four = 'server-1,server-3,server-4,server-5';
  t.same(await roles(), [four, four], 'also through itself, and with a replaced disk');
  t.match(await post('remove', 'server-5'), { members: { length: 3 } });

  await lab.kill('server-4');
  await t.rejects(remove('server-3'), /LAST_MAJORITY: .* Start or remove server-4 first/);
  const three = 'server-1,server-3,server-4';
  t.same(await roles(), [three, three], 'a refusal changes nothing');
  await remove('server-4');
  await remove('server-3');
  await t.rejects(remove('server-1'), /it is the last coordinator/);
  t.same(await roles(), ['server-1', 'server-1']);
  t.ok(await client.put('alone', 'yes'), 'the last server takes writes');
});
