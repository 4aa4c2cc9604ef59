import t from 'tap';
import { recordLevelKnown } from '../../src/base/record-level.js';
import { joinReport } from '../../src/chain/protocol/links/report.js';
import { MemberState } from '../../src/gen/keychaindb/v1/coordinator.js';
import { PureCluster, promise, tellsCommit } from '../support/pure-cluster.js';
import { view } from '../support/views.js';

/* A view with fewer serving members than its minimum (C2, C3). */

const viewOf = (epoch: number, members: string) => ({
  ...view(epoch, members),
  records: recordLevelKnown,
  minCopies: 2,
});

function chain(): PureCluster {
  const c = new PureCluster();
  c.serve(viewOf(1, 'a b'));
  c.put('a', 'x', 'old');
  return c;
}

function loseTail(c: PureCluster): void {
  c.crash('b');
  c.held.length = 0;
  c.release();
  c.show(viewOf(2, 'a'), 'a');
  c.pass(promise + 50);
}

function join(c: PureCluster): void {
  for (const [at, members] of ['a c~sync', 'a c~join', 'a c'].entries())
    c.serve(viewOf(3 + at, members));
}

t.test('a short view stages nothing, and answers only local reads', async (t) => {
  const c = chain();
  loseTail(c);
  t.equal(c.writeOf(c.put('a', 'x', 'new')), 'NOT_SERVING');
  t.equal(c.node('a').state.ledger.last.index, 1);
  t.equal(c.readOf(c.getLocally('a', 'x')), 'old');
  const read = c.get('a', 'x');
  t.equal(c.readOf(read), 'waits');
  join(c);
  t.equal(c.readOf(read), 'old');
});

t.test('strong reads end when a short view is seen, before it is active', async (t) => {
  const c = chain();
  c.crash('b');
  c.show(viewOf(2, 'a'), 'a');
  t.equal(c.node('a').state.active?.epoch, 1);
  // The process stands still, and b may be reinstated meanwhile.
  c.now += 10 * promise;
  t.equal(c.readOf(c.get('a', 'x')), 'waits');
});

t.test('a staged write is acknowledged only when a second member has it', async (t) => {
  const c = chain();
  c.crash('b');
  const write = c.put('a', 'x', 'new');
  loseTail(c);
  t.equal(c.writeOf(write), 'waits');
  join(c);
  t.equal(c.writeOf(write), 'committed 3');
  t.equal(c.readOf(c.get('c', 'x')), 'new');
});

t.test(
  'a member joins a short view only with the staged entries, which may be committed',
  async (t) => {
    const c = new PureCluster();
    c.serve(viewOf(1, 'a b'));
    c.hold = tellsCommit;
    c.put('a', 'x', 'new');
    t.equal(c.readOf(c.get('b', 'x')), 'new');
    loseTail(c);
    c.slowDisks.add('c');
    c.serve(viewOf(3, 'a c~sync'));
    c.serve(viewOf(4, 'a c~join'));
    t.equal(joinReport(c.node('a').state), undefined);
    c.slowDisks.clear();
    c.sync('c');
    c.run();
    t.equal(joinReport(c.node('a').state)?.next, MemberState.SERVING);
  },
);

t.test('a lease outlasts a short view, and then has its whole TTL', async (t) => {
  const c = chain();
  c.write('a', { $case: 'grantLease', value: { ttlSeconds: 10, id: '7', request: undefined } });
  c.pass(4_000);
  loseTail(c);
  t.equal(c.leaseOf(c.askLease('a', '7', true)), 'NOT_SERVING');
  c.pass(12_000);
  join(c);
  c.pass(9_000);
  t.equal(c.leaseOf(c.askLease('a', '7')), 'lasts');
  c.pass(2_000);
  t.equal(c.leaseOf(c.askLease('a', '7')), 'LEASE_NOT_FOUND');
});
