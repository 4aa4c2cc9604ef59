import t from 'tap';
import { eventually, Servers } from '../support/servers.js';

/* R34: a process belongs to the cluster of its data directory, even if another cluster has the addresses in its flags. */

t.test('a server of another cluster gets the address and the name of a lost server', async (t) => {
  const ours = await Servers.found(t, ['s1', 's2', 's3']);
  const theirs = await Servers.found(t, ['s1']);
  const address = ours.peer('s1');
  await Promise.all([ours.lab.kill('s1'), theirs.lab.kill('s1')]);
  await theirs.add('s1', ['--initial-cluster', `s1=${address}`], { peer: address });
  await theirs.ready('s1');

  const named = new RegExp(`server s1 at ${address} belongs to cluster [0-9a-f]{32}`);
  await ours.logs('s2', named);
  const { problems } = await ours.status('s2', ({ problems }) =>
    problems.some(({ kind }) => kind === 'stranger'),
  );
  t.match(problems.at(-1), { kind: 'stranger', id: 's1', message: named });
  const report = await theirs.status('s1', ({ advice }) => advice.length > 0);
  t.match(report, { healthy: true, advice: [{ kind: 'stranger' }] }, 'a caller does no harm');

  await ours.lab.kill('s2');
  ours.start('s2');
  const client = ours.client('s2');
  await eventually('a write at the restarted server', () => client.put('ours', 'value'));
  t.ok(await ours.client('s3').get('ours'));
  t.equal(await theirs.client('s1').get('ours'), undefined);

  await ours.add('s4', ['--join', `${address},${ours.peer('s2')}`]);
  await ours.logs('s4', /the named servers belong to different clusters/);
  t.same(Object.keys((await theirs.client('s1').status()).members), ['s1'], 'it joins neither');
});

t.test('a replica starts from what it has stored', async (t) => {
  const servers = await Servers.found(t, ['s1', 's2', 's3']);
  await servers.add('r1', ['--join', servers.peer('s1'), '--spare']);
  await servers.client('s2').put('key', 'value');
  await servers.ready('r1');
  for (const id of ['s1', 'r1']) await servers.lab.kill(id);
  servers.start('r1');
  await t.resolves(servers.ready('r1'), 'the server of its --join is gone');

  // A node stores its watermark a moment after the commit, or when it stops in order.
  servers.lab.signal('r1', 'SIGTERM');
  await servers.lab.gone('r1');
  for (const id of ['s2', 's3']) await servers.lab.kill(id);
  servers.start('r1');
  const client = servers.client('r1');
  const read = await eventually('a local read', () => client.get('key', { local: true }));
  t.equal(Buffer.from(read?.value ?? []).toString(), 'value', 'nobody else runs');
});
