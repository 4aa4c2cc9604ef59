import t from 'tap';
import { isApplied } from '../../tools/bench/cluster.js';
import { cellOf } from '../../tools/bench/growth.js';

void t.test('a change of members that etcd has applied already is not retried', async (t) => {
  const refused = (why: string): Promise<never> => Promise.reject(new Error(`etcdserver: ${why}`));
  t.ok(await isApplied(Promise.resolve({})));
  t.ok(await isApplied(refused('member not found')));
  t.ok(await isApplied(refused('Peer URLs already exists')));
  t.notOk(await isApplied(refused('unhealthy cluster')));
});

void t.test('the table tells a failed step from one that the product lacks', async (t) => {
  const costs = { 'join, s': undefined };
  t.equal(cellOf(costs, 'join, s'), 'failed');
  t.equal(cellOf(costs, 'restore, s'), '');
  t.equal(cellOf(undefined, 'fill, s'), 'failed');
});
