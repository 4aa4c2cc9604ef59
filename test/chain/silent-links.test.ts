import t from 'tap';
import { heartbeatOf } from '../../src/chain/protocol/links/report.js';
import { type Packet, PureCluster, timing } from '../support/pure-cluster.js';
import { view } from '../support/views.js';

/* R13: a heartbeat names the peers with a silent link to its node. */

const stream = new Set(['hello', 'keepWaiting', 'reconcile', 'header', 'blocks', 'ack']);
const isOnLink = ({ from, to, text }: Packet): boolean =>
  stream.has(text) && [from, to].sort().join() === 'a,b';

/** The silent peers that each node names, e.g. `b: a`. */
function named(c: PureCluster): string[] {
  return ['a', 'b', 'c'].flatMap((id) => {
    const { silentPeers } = heartbeatOf(c.node(id).state, true, new Uint8Array(16), c.now, 0);
    return silentPeers.length > 0 ? [`${id}: ${silentPeers.join()}`] : [];
  });
}

t.test(
  'both ends name each other when the link between them carried once and is dead',
  async (t) => {
    const c = new PureCluster();
    c.serve(view(1, 'a b c'));
    c.put('a', 'key', 'first');
    c.pass(100);
    c.hold = isOnLink;
    c.put('a', 'key', 'second');
    c.pass(timing.detectionMs / 2);
    t.same(named(c), [], 'it may have been late');
    c.pass(timing.detectionMs);
    t.same(named(c), ['a: b', 'b: a']);
  },
);

t.test('a node names the predecessor that has never answered its hello', async (t) => {
  const c = new PureCluster();
  c.hold = (packet) => isOnLink(packet) && packet.text !== 'header';
  c.serve(view(1, 'a b c'));
  c.pass(2 * timing.detectionMs);
  t.same(named(c), ['b: a'], 'that the process of the predecessor lives is not enough');
});

t.test('nobody is named where the follower lives and its disk is slow', async (t) => {
  const c = new PureCluster();
  c.serve(view(1, 'a b c'));
  c.slowDisks.add('b');
  const write = c.put('a', 'key', 'value');
  c.pass(10 * timing.detectionMs);
  t.equal(c.writeOf(write), 'waits');
  t.same(named(c), []);
});

t.test(
  'nobody is named on an idle link to an older program, which sends no empty messages',
  async (t) => {
    const c = new PureCluster();
    c.beats = false;
    c.serve(view(1, 'a b c'));
    c.put('a', 'key', 'value');
    c.pass(10 * timing.detectionMs);
    t.same(named(c), []);
  },
);

t.test('N2: a link is not silent while parts of a large message arrive', async (t) => {
  const c = new PureCluster();
  c.serve(view(1, 'a b c~sync'));
  const dial = c.node('c').state.up?.dial ?? 0;
  c.give('c', { type: 'UpLinkBeat', dial, now: c.now });
  c.give('c', { type: 'UpLinkArriving', dial, now: c.now });
  c.hold = ({ to }) => to === 'c';
  c.pass(7 * timing.detectionMs);
  t.same(named(c), []);
  c.pass(2 * timing.detectionMs);
  t.same(named(c), ['c: b'], 'the next part is overdue');
  c.give('c', { type: 'UpLinkArriving', dial, now: c.now });
  c.give('c', { type: 'UpLinkBeat', dial, now: c.now });
  c.pass(2 * timing.detectionMs);
  t.same(named(c), ['c: b'], 'after a whole message the usual limit holds');
});
