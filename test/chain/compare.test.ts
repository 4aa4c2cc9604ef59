import t from 'tap';
import { comparePaceDefault } from '../../src/chain/protocol/divergence/comparison.js';
import { heartbeatOf } from '../../src/chain/protocol/links/report.js';
import type { NodeHeartbeat } from '../../src/gen/keychaindb/v1/coordinator.js';
import { PureCluster } from '../support/pure-cluster.js';
import { view } from '../support/views.js';

/* R18: neighbours compare their states. disputes.test.ts has what follows a difference. */

const intervalMs = 200;

function cluster(): PureCluster {
  const c = new PureCluster();
  c.pace = { ...comparePaceDefault, compareInterval: intervalMs };
  return c;
}

const beatOf = (c: PureCluster, id: string): NodeHeartbeat =>
  heartbeatOf(c.node(id).state, false, new Uint8Array(16), c.now, 0);

t.test('equal states: each says through which revision it was compared', async (t) => {
  const c = cluster();
  c.serve(view(1, 'a b c'));
  for (let i = 0; i < 5; i += 1) c.put('a', `k${i}`, 'v');
  c.pass(2 * intervalMs);
  t.match(beatOf(c, 'b'), { comparedIndex: 5, damage: '', outlier: '' });
  t.match(beatOf(c, 'c'), { comparedIndex: 5, damage: '', outlier: '' });
  t.equal(beatOf(c, 'a').comparedIndex, 5, 'the head compares with the tail');
});

t.test('a view change in the middle of a round ends it without a verdict', async (t) => {
  const c = cluster();
  c.serve(view(1, 'a b'));
  c.put('a', 'k', 'v');
  c.node('b').altered = 'another';
  c.hold = (p) => p.text === 'stateAnswer';
  c.pass(2 * intervalMs);
  t.ok(c.node('b').state.comparison.round !== undefined);
  c.node('b').altered = '';
  c.start('c');
  c.show(view(2, 'a b c~sync'), 'a', 'b', 'c');
  t.equal(c.node('b').state.comparison.round, undefined);
  c.release();
  t.match(beatOf(c, 'b'), { damage: '', comparedIndex: 0 });
  c.pass(2 * intervalMs);
  t.equal(beatOf(c, 'b').comparedIndex, 1, 'the next one is of the new epoch');
});

t.test(
  'a replica compares with a member, and waits for the entry that the answer names',
  async (t) => {
    const c = cluster();
    const shown = view(1, 'a', 's~spare');
    c.start('s');
    c.serve(shown);
    c.show(shown, 's');
    c.hold = (p) => p.text === 'stateQuery';
    c.pass(2 * intervalMs);
    c.slowDisks.add('s');
    c.put('a', 'k', 'v');
    c.release();
    t.equal(beatOf(c, 's').comparedIndex, 0);
    c.sync('s');
    c.pass(10);
    t.equal(beatOf(c, 's').comparedIndex, 1);
  },
);

t.test('an answer that is lost gives no verdict, and the part comes again', async (t) => {
  const c = cluster();
  c.serve(view(1, 'a b'));
  c.put('a', 'k', 'v');
  c.hold = (p) => p.text === 'stateAnswer';
  c.pass(2 * intervalMs);
  c.held.splice(0);
  c.hold = () => false;
  c.pass(9_000);
  t.equal(beatOf(c, 'b').comparedIndex, 0);
  c.pass(2_000);
  t.match(beatOf(c, 'b'), { comparedIndex: 1, damage: '' });
});

t.test('both are taken at one entry, though writes go on between them', async (t) => {
  const c = cluster();
  c.serve(view(1, 'a b c'));
  c.put('a', 'k', 'v1');
  c.hold = (p) => p.text === 'stateQuery' && p.from === 'b';
  c.pass(2 * intervalMs);
  for (let i = 0; i < 3; i += 1) c.put('a', 'k', `v${i}`);
  c.release();
  t.match(beatOf(c, 'b'), { damage: '', comparedIndex: 4 });
});

t.test('a sole member with a damaged record stays, says so, and is never emptied', async (t) => {
  const c = cluster();
  c.serve(view(1, 'a'));
  c.put('a', 'k', 'v');
  c.give('a', { type: 'DamageFound', what: 'record o/k', now: c.now });
  c.pass(2_000);
  t.equal(c.node('a').stopped, undefined);
  t.match(beatOf(c, 'a'), { damage: 'record o/k', outlier: '' });
  t.equal(c.writeOf(c.put('a', 'other', 'v')), 'committed 3');
});

t.test('with a share of 0 nothing is compared', async (t) => {
  const c = cluster();
  c.pace = { ...c.pace, compareShare: 0 };
  c.serve(view(1, 'a b'));
  c.put('a', 'k', 'v');
  c.pass(4 * intervalMs);
  t.equal(beatOf(c, 'b').comparedIndex, 0);
});
