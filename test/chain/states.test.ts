import t from 'tap';
import { PureCluster, tellsCommit, timing } from '../support/pure-cluster.js';
import { view } from '../support/views.js';

/* R20: reads of whole states. */

function chainOf(members: string): PureCluster {
  const c = new PureCluster();
  c.serve(view(1, members));
  return c;
}

t.test('every node shows the newest state', async (t) => {
  const c = chainOf('a b c');
  c.put('a', 'x', '1');
  for (const id of ['a', 'b', 'c']) t.equal(c.stateOf(c.ask(id)), 2, id);
});

t.test('a state waits for the entries that were on their way when it was asked for', async (t) => {
  const c = chainOf('a b c');
  c.hold = (p) => tellsCommit(p) || p.text === 'watermarkAnswer';
  const write = c.put('a', 'x', '1');
  t.equal(c.stateOf(c.ask('c')), 2, 'the tail has committed the entry');
  const asked = c.ask('a');
  t.equal(c.stateOf(asked), 'waits', 'the entry may be acknowledged before the head hears of it');
  c.release();
  t.equal(c.writeOf(write), 'committed 2');
  t.equal(c.stateOf(asked), 2);
});

t.test('a state does not wait for an entry that the tail has not committed', async (t) => {
  const c = chainOf('a b c');
  c.hold = (p) => p.from === 'a' && p.text === 'blocks';
  const write = c.put('a', 'x', '1');
  t.equal(c.stateOf(c.ask('a')), 1);
  t.equal(c.stateOf(c.ask('a', 2)), 'REVISION_NOT_FOUND');
  t.equal(c.writeOf(write), 'waits');
});

t.test('a state does not wait for an entry that was cut', async (t) => {
  const c = chainOf('a b c');
  c.hold = (p) => p.from === 'a' && (p.text === 'blocks' || p.text === 'watermarkQuery');
  c.put('a', 'x', 'lost');
  const asked = c.ask('a');
  t.equal(c.stateOf(asked), 'waits');
  c.held.length = 0;
  c.hold = () => false;
  c.show(view(2, 'b c a'), 'a', 'b', 'c');
  c.pass(2_000);
  t.equal(c.stateOf(asked), 1);
});

t.test('without a read lease no node shows the newest state', async (t) => {
  const c = chainOf('a b');
  c.put('a', 'x', '1');
  c.hold = ({ text }) => text.startsWith('promise');
  c.pass(2 * timing.readLeaseMs);
  const asked = c.ask('b');
  t.equal(c.stateOf(asked), 'waits');
  t.equal(c.stateOf(c.ask('b', 2)), 2, 'the past does not change any more');
  c.release();
  c.pass(timing.heartbeatMs * 2);
  t.equal(c.stateOf(asked), 2);
});

t.test('a state of the future is refused, and a forgotten one', async (t) => {
  const c = chainOf('a b');
  for (const value of ['1', '2', '3']) c.put('a', 'x', value);
  t.equal(c.stateOf(c.ask('b', 5)), 'REVISION_NOT_FOUND');
  c.node('b').state.ledger.historyFrom = 3;
  t.equal(c.stateOf(c.ask('b', 2)), 'COMPACTED');
  t.equal(c.stateOf(c.ask('b', 3)), 3, 'history begins with this revision');
});

t.test('a removed node shows no state', async (t) => {
  const c = chainOf('a b');
  c.show(view(2, 'a'), 'a', 'b');
  t.equal(c.stateOf(c.ask('b')), 'NOT_SERVING');
});
