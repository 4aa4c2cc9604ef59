import t from 'tap';
import { recordLevelKnown } from '../../src/base/record-level.js';
import { headerTo } from '../../src/chain/protocol/turn.js';
import type { AskedWrite } from '../../src/model/operations/operation.js';
import { type Packet, PureCluster, tellsCommit } from '../support/pure-cluster.js';
import { view } from '../support/views.js';

/* R15: the tail's commit notices, and a head that hears of a commit after the client. */

const request = undefined;
const grant: AskedWrite = { $case: 'grantLease', value: { ttlSeconds: 1, id: '7', request } };
const leasedPut: AskedWrite = {
  $case: 'put',
  value: { key: Buffer.from('x'), value: Buffer.from('1'), lease: '7', request },
};

function chainOf(members: string): PureCluster {
  const c = new PureCluster();
  c.serve({ ...view(1, members), records: recordLevelKnown });
  c.put('a', 'k', '0');
  return c;
}

const tellsHead = ({ to, text }: Packet): boolean => to === 'a' && tellsCommit({ text });

t.test('one notice for a whole block reaches each member before the predecessor', async (t) => {
  const c = chainOf('a b c d e');
  c.write('a', grant);
  c.hold = tellsCommit;
  const [first = 0] = c.writeTogether('a', leasedPut, leasedPut, leasedPut);
  const sent = c.held.map(({ text, to }) => `${text} ${to}`);
  t.same(sent, ['ack d', 'committed c', 'committed b', 'committed a']);
  t.equal(c.writeOf(first), 'waits');
  c.arrive(...c.held.filter(tellsHead));
  t.equal(c.writeOf(first), 'committed 3');
});

t.test('a notice counts only from the tail, in its epoch, for an entry of this log', async (t) => {
  const c = chainOf('a b c');
  c.hold = tellsHead;
  const write = c.put('a', 'k', '1');
  const { self, ledger } = c.node('a').state;
  const after = (from: string, epoch: number, value = ledger.last): string => {
    const header = { ...headerTo(c.node(from).state, self), epoch };
    const message = { header, message: { $case: 'committed', value } } as const;
    c.give('a', { type: 'PeerSaid', message, now: c.now });
    return c.writeOf(write);
  };
  t.equal(after('b', 1), 'waits');
  t.equal(after('c', 2), 'waits');
  t.equal(after('c', 1, { generation: 1, index: ledger.last.index + 1 }), 'waits');
  t.equal(after('c', 1), 'committed 3');
});

t.test('the head shows no leases from before a write that the tail has committed', async (t) => {
  const c = chainOf('a b c');
  c.hold = tellsHead;
  c.write('a', grant);
  t.match(c.leases.get(c.askLease('a', undefined)), [{ id: '7' }], 'it asks the tail');
  c.hold = (p) => tellsHead(p) || p.text === 'watermarkAnswer';
  c.write('a', leasedPut);
  const [lease, keepalive] = [c.askLease('a', '7'), c.askLease('a', '7', true)];
  c.pass(2_000);
  t.same([c.leaseOf(lease), c.leaseOf(keepalive)], ['waits', 'waits']);
  c.release();
  t.match(c.leases.get(lease), [{ keyCount: 1 }], 'at the commit, without a tick');
  t.equal(c.leaseOf(keepalive), 'lasts', 'the lease has not run out meanwhile');
});

t.test('a notice names only what is committed, though the tail has more', async (t) => {
  const c = chainOf('a b c');
  c.slowDisks.add('c');
  const first = c.put('a', 'k', '1');
  c.slowDisks.add('b');
  const second = c.put('a', 'k', '2');
  c.sync('c');
  c.run();
  t.same([c.writeOf(first), c.writeOf(second)], ['committed 3', 'waits']);
});

t.test('a read of leases ignores the answer to a query that left before it came', async (t) => {
  const c = chainOf('a b c');
  c.slowDisks.add('b');
  c.write('a', grant);
  c.hold = ({ to }) => to === 'a';
  c.askLease('a', undefined);
  const answer = c.held.splice(0);
  t.equal(answer.length, 1, 'the tail says that the grant is not committed');
  c.sync('b');
  c.run();
  const list = c.askLease('a', undefined);
  c.arrive(...answer);
  t.equal(c.leaseOf(list), 'waits');
  c.release();
  t.match(c.leases.get(list), [{ id: '7' }]);
});

t.test('a keepalive does not wait for a write that a hung disk holds up', async (t) => {
  const c = chainOf('a b c');
  c.write('a', grant);
  c.slowDisks.add('b');
  t.equal(c.writeOf(c.put('a', 'k', '1')), 'waits');
  t.equal(c.leaseOf(c.askLease('a', '7', true)), 'lasts');
});

t.test('the head shows no state that the tail has compacted', async (t) => {
  const c = chainOf('a b c');
  c.put('a', 'k', '1');
  c.hold = tellsHead;
  c.write('a', { $case: 'compact', value: { revision: 3, request } });
  const past = c.ask('a', 2);
  t.equal(c.stateOf(c.ask('a', 3)), 3, 'a state that stays needs no wait');
  c.release();
  t.equal(c.stateOf(past), 'COMPACTED');
});
