import t from 'tap';
import { PureCluster, tellsCommit, timing } from '../support/pure-cluster.js';
import { view } from '../support/views.js';

/* R21: an answer names the newest revision of the data. */

function chainOf(members: string): PureCluster {
  const c = new PureCluster();
  c.serve(view(1, members));
  return c;
}

/** "value at revision", as the client gets it. */
function told(c: PureCluster, token: number): string {
  const answer = c.reads.get(token);
  const revision = answer?.type === 'value' ? ` at ${answer.revision}` : '';
  return c.readOf(token) + revision;
}

t.test('a node names the revision that the tail has committed', async (t) => {
  const c = chainOf('a b c');
  c.put('a', 'x', '1');
  c.hold = tellsCommit;
  const write = c.put('a', 'x', '2');
  t.equal(told(c, c.newest('c', 'other')), 'absent at 3');
  for (const id of ['a', 'b']) {
    t.equal(c.node(id).state.ledger.committedRevision, 2, 'the node has not heard of the commit');
    t.equal(told(c, c.newest(id, 'other')), 'absent at 3', `a clean key at ${id}`);
    t.equal(told(c, c.newest(id, 'x')), '2 at 3', `a dirty key at ${id}`);
  }
  c.release();
  t.equal(c.writeOf(write), 'committed 3');
});

t.test('a staged revision is never named', async (t) => {
  const c = chainOf('a b c');
  c.put('a', 'x', '1');
  c.hold = (p) => p.to === 'c' && p.text === 'blocks';
  c.put('a', 'x', 'staged');
  for (const id of ['a', 'b', 'c']) t.equal(told(c, c.newest(id, 'x')), '1 at 2', id);
});

t.test('object and revision are of one state, also if a commit comes in between', async (t) => {
  const c = chainOf('a b c');
  c.put('a', 'x', '1');
  c.hold = (p) => tellsCommit(p) || p.text === 'watermarkAnswer';
  c.put('a', 'y', '2');
  const asked = c.newest('a', 'x');
  t.equal(told(c, asked), 'waits');
  const [answer] = c.held.filter(({ text }) => text === 'watermarkAnswer');
  c.put('a', 'x', '3');
  c.arrive(...(answer === undefined ? [] : [answer]));
  c.run();
  t.equal(told(c, asked), '1 at 3', 'the tail had committed y, and not yet x');
});

t.test('a node asks nobody while no entry on its way changes the data', async (t) => {
  const c = chainOf('a b c');
  c.put('a', 'x', '1');
  c.hold = tellsCommit;
  const value = { key: Buffer.from('none'), request: undefined };
  c.write('a', { $case: 'delete', value });
  t.equal(c.node('a').state.ledger.staged.length, 1);
  t.equal(told(c, c.newest('a', 'x')), '1 at 2');
  t.equal(c.node('a').state.counters.queriesSent, 0);
});

t.test('R11: a node asks nobody about an entry that it has not synced', async (t) => {
  const c = chainOf('a b c');
  c.put('a', 'x', '1');
  c.slowDisks.add('b');
  c.hold = (p) => tellsCommit(p) || p.text === 'watermarkAnswer';
  c.put('a', 'x', '2');
  t.equal(told(c, c.newest('b', 'x')), '1 at 2');
  t.has(c.node('b').state.counters, { queriesSent: 0, readsWaited: 0 });
  c.sync('b');
  c.run();
  const asked = c.newest('b', 'x');
  t.equal(told(c, asked), 'waits');
  t.has(c.node('b').state.counters, { queriesSent: 1, readsWaited: 1 });
  c.release();
  t.equal(told(c, asked), '2 at 3');
});

t.test('after a reorder no node goes back to an earlier revision', async (t) => {
  const c = chainOf('a b');
  c.put('a', 'x', '1');
  c.hold = (p) => tellsCommit(p) || (p.to === 'b' && p.text === 'blocks');
  c.put('a', 'x', '2');
  c.held.length = 0;
  c.hold = (p) => p.to === 'b' && tellsCommit(p);
  c.show(view(2, 'b a'), 'a', 'b');
  c.pass(timing.heartbeatMs * 2);
  const write = c.put('b', 'x', '3');
  t.equal(c.writeOf(write), 'waits');
  t.equal(told(c, c.newest('a', 'other')), 'absent at 3');
  t.equal(told(c, c.newest('b', 'other')), 'absent at 3', 'the head has not heard of the commit');
});

t.test('without a read lease no node names the newest revision', async (t) => {
  const c = chainOf('a b');
  c.put('a', 'x', '1');
  c.hold = ({ text }) => text.startsWith('promise');
  c.pass(2 * timing.readLeaseMs);
  const asked = c.newest('b', 'x');
  t.equal(told(c, asked), 'waits');
  c.release();
  c.pass(timing.heartbeatMs * 2);
  t.equal(told(c, asked), '1 at 2');
});
