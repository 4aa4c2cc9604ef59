import t from 'tap';
import { until } from '../../tools/lab/base/until.js';
import { Lab } from '../../tools/lab/processes/cluster.js';
import { planLab } from '../support/labs.js';

/* R34: a process belongs to the cluster of its data directory, even if another cluster has the addresses in its flags. */

t.test('a server of another cluster gets the address and the name of a lost server', async (t) => {
  const ours = await planLab(t);
  const theirs = await planLab(t, { ids: ['s1'] });
  await Promise.all([ours.launch(), theirs.launch()]);
  const address = ours.peer('s1');
  await Promise.all([ours.kill('s1'), theirs.kill('s1')]);
  await theirs.addServer('s1', { group: ['--initial-cluster', `s1=${address}`], peer: address });
  theirs.start('s1');
  await theirs.ready('s1');

  const named = new RegExp(`server s1 at ${address} belongs to cluster [0-9a-f]{32}`);
  await ours.logs('s2', named);
  const { problems } = await ours.status('s2', ({ problems }) =>
    problems.some(({ kind }) => kind === 'stranger'),
  );
  t.match(
    problems.findLast(({ kind }) => kind === 'stranger'),
    { kind: 'stranger', id: 's1', message: named },
  );
  const report = await theirs.status(
    's1',
    ({ healthy, advice }) => healthy && advice[0]?.kind === 'stranger',
  );
  t.match(report, { healthy: true, advice: [{ kind: 'stranger' }] }, 'a caller does no harm');

  await ours.kill('s2');
  ours.start('s2');
  const client = ours.clientOf('s2');
  await until('a write at the restarted server', () => client.put('ours', 'value'));
  t.ok(await ours.clientOf('s3').get('ours'));
  t.equal(await theirs.clientOf('s1').get('ours'), undefined);

  await ours.addServer('s4', { group: ['--cluster', `s1=${address},s2=${ours.peer('s2')}`] });
  ours.start('s4');
  await ours.logs('s4', /the named servers belong to different clusters/);
  t.same(Object.keys((await theirs.clientOf('s1').status()).members), ['s1'], 'it joins neither');
});

t.test('a replica starts from what it has stored', async (t) => {
  const lab = await Lab.found();
  t.teardown(() => lab.stop());
  await lab.addServer('r1', { group: ['--cluster', `s1=${lab.peer('s1')}`, '--spare'] });
  lab.start('r1');
  await lab.clientOf('s2').put('key', 'value');
  await lab.ready('r1');
  for (const id of ['s1', 'r1']) await lab.kill(id);
  lab.start('r1');
  await t.resolves(lab.ready('r1'), 'the server of its list is gone');

  for (const id of ['r1', 's2', 's3']) await lab.kill(id);
  lab.start('r1');
  const client = lab.clientOf('r1');
  const read = await until('a local read', () => client.get('key', { local: true }));
  t.equal(Buffer.from(read?.value ?? []).toString(), 'value', 'nobody else runs');
});
