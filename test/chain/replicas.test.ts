import t from 'tap';
import { recordLevelKnown } from '../../src/base/record-level.js';
import { heartbeatOf } from '../../src/chain/protocol/links/report.js';
import { transfersMax } from '../../src/chain/protocol/links/spares.js';
import { sourceOf } from '../../src/chain/protocol/views.js';
import type { View } from '../../src/gen/keychaindb/v1/coordinator.js';
import { everyoneIn } from '../../src/model/view.js';
import { type Packet, PureCluster, tellsCommit, timing } from '../support/pure-cluster.js';
import { view } from '../support/views.js';

const { detectionMs } = timing;

/** Shows the view to every node that it names, and lets the spares catch up. */
function join(cluster: PureCluster, shown: View): void {
  const ids = everyoneIn(shown).map(({ id }) => id);
  for (const id of ids) if (!cluster.nodes.has(id)) cluster.start(id);
  cluster.show(shown, ...ids);
  cluster.pass(detectionMs);
}

function withSpares(spares = 's~spare', members = 'a b c'): PureCluster {
  const cluster = new PureCluster();
  cluster.serve(view(1, members));
  cluster.put('a', 'k', 'old');
  join(cluster, view(2, members, spares));
  return cluster;
}

const sourceAt = (cluster: PureCluster, id: string) => cluster.node(id).state.up?.to.id;
const isCurrent = (cluster: PureCluster, id = 's') => cluster.node(id).state.replica.isCurrent;
const isFeed = ({ to, text }: Packet) => to === 's' && text === 'blocks';

t.test('a spare answers strong reads, and no write waits for it', async (t) => {
  const cluster = withSpares();
  t.equal(cluster.readOf(cluster.get('s', 'k')), 'old');
  cluster.hold = isFeed;
  t.equal(cluster.writeOf(cluster.put('a', 'k', 'new')), 'committed 3');
  const [get, range] = [cluster.get('s', 'k'), cluster.ask('s')];
  t.same([cluster.readOf(get), cluster.stateOf(range)], ['waits', 'waits']);
  t.equal(cluster.readOf(cluster.getLocally('s', 'k')), 'old');
  cluster.release();
  t.same([cluster.readOf(get), cluster.stateOf(range)], ['new', 3]);
  t.equal(cluster.node('s').state.given.size, 0, 'it gives no promise');
  t.equal(cluster.writeOf(cluster.put('s', 'k', 'v')), 'NOT_HEAD');
  const beat = heartbeatOf(cluster.node('s').state, false, new Uint8Array(0), cluster.now, 0);
  t.same(beat.replica, { current: true, source: 'c' });
});

t.test('one query serves the reads that came before it, and no later one', async (t) => {
  const cluster = withSpares();
  cluster.hold = (packet) => packet.text === 'replicaAnswer' || isFeed(packet);
  const first = cluster.get('s', 'k');
  cluster.put('a', 'k', 'new');
  const later = [cluster.get('s', 'k'), cluster.get('s', 'k')];
  const answers = () => cluster.held.filter(({ text }) => text === 'replicaAnswer');
  cluster.arrive(...answers());
  cluster.run();
  t.same(
    [first, ...later].map((read) => cluster.readOf(read)),
    ['old', 'waits', 'waits'],
  );
  t.equal(answers().length, 2);
  cluster.release();
  t.same(
    later.map((read) => cluster.readOf(read)),
    ['new', 'new'],
  );
});

t.test('a read waits for an entry that raises no revision', async (t) => {
  const cluster = withSpares();
  join(cluster, view(3, 'a b c', 's~spare'));
  cluster.put('a', 'k', 'v');
  cluster.hold = isFeed;
  cluster.write('a', { $case: 'delete', value: { key: Buffer.from('none'), request: undefined } });
  t.equal(cluster.readOf(cluster.get('s', 'k')), 'waits');
});

t.test('a member neither feeds nor names an entry before it is committed', async (t) => {
  const cluster = withSpares('s~spare u~spare');
  t.equal(sourceAt(cluster, 'u'), 'b');
  cluster.hold = ({ from, text }) => from === 'c' && tellsCommit({ text });
  cluster.put('a', 'k', 'new');
  t.equal(cluster.readOf(cluster.get('s', 'k')), 'new', 'the tail has committed it');
  const read = cluster.get('u', 'k');
  t.equal(cluster.readOf(read), 'waits');
  t.equal(cluster.node('u').state.ledger.last.index, 1);
  cluster.release();
  t.equal(cluster.readOf(read), 'new');
});

t.test('an answer of another lineage confirms nothing', async (t) => {
  const cluster = withSpares();
  cluster.hold = ({ text }) => text === 'replicaAnswer';
  const read = cluster.get('s', 'k');
  const input = cluster.held[0]?.input(cluster.node('s'), cluster.now);
  if (input?.type !== 'PeerSaid' || input.message.header === undefined)
    throw new Error('no answer');
  const header = { ...input.message.header, lineage: 2 };
  cluster.give('s', { ...input, message: { ...input.message, header } });
  cluster.run();
  t.equal(cluster.readOf(read), 'waits');
  cluster.release();
  t.equal(cluster.readOf(read), 'old');
});

t.test('a spare that is cut off refuses strong reads, and returns by itself', async (t) => {
  const cluster = withSpares();
  cluster.hold = ({ from, to }) => (from === 's') !== (to === 's');
  const read = cluster.get('s', 'k');
  cluster.pass(2 * detectionMs + 20);
  t.equal(cluster.readOf(read), 'NOT_SERVING');
  t.equal(cluster.readOf(cluster.get('s', 'k')), 'NOT_SERVING');
  cluster.release();
  cluster.pass(detectionMs);
  t.equal(cluster.readOf(cluster.get('s', 'k')), 'old');
});

t.test('a spare leaves a source that stands still, and returns when that one offers', async (t) => {
  const cluster = withSpares();
  cluster.hold = ({ from, to }) => from === 'c' && to === 's';
  cluster.put('a', 'k', 'new');
  cluster.pass(3 * detectionMs);
  t.equal(sourceAt(cluster, 's'), 'b');
  t.equal(cluster.readOf(cluster.get('s', 'k')), 'new');
  const [link = 0] = cluster.node('c').state.spares.keys();
  cluster.give('c', { type: 'DownLinkClosed', link, now: cluster.now });
  cluster.release();
  cluster.pass(6 * detectionMs);
  t.equal(sourceAt(cluster, 's'), 'c');
});

t.test('the link of a spare outlasts epochs, unless its source leaves', async (t) => {
  const cluster = withSpares();
  const dial = () => cluster.node('s').state.up?.dial;
  const first = dial();
  join(cluster, view(3, 'b a c', 's~spare'));
  cluster.put('b', 'k', 'new');
  t.same([dial(), cluster.readOf(cluster.get('s', 'k'))], [first, 'new']);
  cluster.show(view(4, 'b a', 's~spare'), 'a', 'b', 'c', 's');
  cluster.pass(detectionMs);
  t.equal(sourceAt(cluster, 's'), 'a');
});

t.test('a spare that is ahead of its new source waits for it, and keeps its store', async (t) => {
  const cluster = withSpares('s~spare u~spare v~spare z~spare', 'a');
  const { state } = cluster.node('z');
  const loseLink = () => {
    cluster.give('z', { type: 'UpLinkClosed', dial: state.up?.dial ?? 0, now: cluster.now });
  };
  t.equal(sourceAt(cluster, 'z'), 's');
  cluster.hold = isFeed;
  loseLink();
  cluster.pass(20);
  cluster.put('a', 'k', 'new');
  t.same([sourceAt(cluster, 'z'), state.ledger.watermark.index], ['a', 2]);
  loseLink();
  state.sparing.dials = 0;
  cluster.pass(20);
  t.same([sourceAt(cluster, 'z'), cluster.node('z').stopped], ['s', undefined]);
  cluster.release();
  cluster.pass(20);
  cluster.put('a', 'k', 'newest');
  t.same([sourceAt(cluster, 'z'), cluster.readOf(cluster.get('z', 'k'))], ['s', 'newest']);
});

t.test('a spare that lacks dropped log takes a snapshot', async (t) => {
  const cluster = new PureCluster();
  cluster.serve(view(1, 'a'));
  cluster.put('a', 'k', 'v');
  cluster.base('a');
  t.equal(cluster.node('a').state.kept.start.id.index, 1);
  join(cluster, view(2, 'a', 's~spare'));
  t.equal(cluster.readOf(cluster.get('s', 'k')), 'v');
});

t.test('a spare whose former incarnation is in the chain keeps its staged entries', async (t) => {
  const cluster = new PureCluster();
  cluster.serve(view(1, 's~spare b'));
  cluster.hold = tellsCommit;
  cluster.put('s', 'k', 'committed at b');
  cluster.restart('s');
  cluster.held.length = 0;
  cluster.release();
  cluster.show(view(2, 's~spare b', 's2~spare'), 's', 'b');
  cluster.pass(detectionMs);
  t.match(cluster.node('s').state, { active: undefined, ledger: { last: { index: 1 } } });
  t.equal(cluster.node('s').state.up, undefined);
});

t.test('a spare answers reads all the way into the chain, and so does a slow member', async (t) => {
  const cluster = withSpares('s~spare', 'a b');
  for (const [step, place] of ['s~sync', 's~join', 's'].entries()) {
    join(cluster, view(3 + step, `a b ${place}`));
    cluster.put('a', 'k', place);
    t.equal(cluster.readOf(cluster.get('s', 'k')), place);
    t.equal(isCurrent(cluster), place !== 's');
  }
});

t.test(
  'a spare stops following before its disk is full, and starts over when it is damaged',
  async (t) => {
    const cluster = withSpares();
    const tick = (freeBytes: number) => {
      const space = { disk: { freeBytes, totalBytes: 2 ** 30 }, dataBytes: 0 };
      cluster.give('s', { type: 'Ticked', now: cluster.now, wall: cluster.wall, space });
      cluster.pass(20);
    };
    tick(2 ** 20);
    t.equal(sourceAt(cluster, 's'), undefined);
    tick(2 ** 29);
    t.not(sourceAt(cluster, 's'), undefined);
    cluster.give('s', { type: 'DamageFound', what: 'a checksum', now: cluster.now });
    cluster.pass(20);
    t.match(cluster.node('s').stopped, { wipe: true });
  },
);

t.test(
  'a spare with a hung disk falls behind, and takes no more than one link brings',
  async (t) => {
    const cluster = withSpares();
    cluster.slowDisks.add('s');
    cluster.put('a', 'k', 'new');
    cluster.pass(2 * detectionMs + 20);
    t.equal(isCurrent(cluster), false);
    cluster.give('s', {
      type: 'UpLinkClosed',
      dial: cluster.node('s').state.up?.dial ?? 0,
      now: cluster.now,
    });
    cluster.pass(detectionMs);
    t.equal(sourceAt(cluster, 's'), undefined);
    cluster.slowDisks.clear();
    cluster.sync('s');
    cluster.pass(detectionMs);
    t.equal(cluster.readOf(cluster.get('s', 'k')), 'new');
  },
);

t.test('a spare leaves a source that only keeps it waiting', async (t) => {
  const cluster = new PureCluster();
  cluster.serve(view(1, 'a b c'));
  cluster.hold = ({ from, text }) => from === 'c' && text === 'reconcile';
  join(cluster, view(2, 'a b c', 's~spare'));
  cluster.pass(50);
  t.equal(sourceAt(cluster, 's'), 'b');
});

t.test('a replica returns to the nearest member after a late answer', async (t) => {
  const cluster = withSpares();
  const asked: string[] = [];
  cluster.hold = ({ text, to }) => text === 'replicaQuery' && asked.push(to) === 1;
  cluster.pass(7 * detectionMs);
  t.match(asked.join(''), /^cb+c+$/);
});

t.test(
  'a spare stops following when the chain may hold records that it would misread',
  async (t) => {
    const cluster = withSpares();
    cluster.show({ ...view(3, 'a b c', 's~spare'), records: recordLevelKnown + 1 }, 's');
    t.match(cluster.node('s').stopped, { wipe: false });
  },
);

t.test('spares form a tree in each zone, and the head feeds none', async (t) => {
  const sources = (shown: View, failures = 0) =>
    shown.others.map((spare) => sourceOf(shown, spare, failures)?.id).join('');
  const spares = (ids: string, zone = '') => [...ids].map((id) => `${id}~spare${zone}`).join(' ');
  t.equal(sources(view(1, 'a b c', spares('mnopqrstuv'))), 'cbcbcbmmmn');
  t.equal(sources(view(1, 'a', spares('mnop'))), 'aaam');
  const zones = view(1, 'a@x b@y c@y', `${spares('mn', '@x')} ${spares('opq', '@far')}`);
  t.equal(sources(zones), 'aacoo', 'one stream goes to a zone without a member');
  t.equal(sources(zones, 1), 'cbbac');
});

t.test('a member sends only so many state transfers at a time', async (t) => {
  const cluster = new PureCluster();
  cluster.serve(view(1, 'a'));
  cluster.put('a', 'k', 'v');
  cluster.base('a');
  const waiting = ['v', 'w', 'x', 'y', 'z'];
  cluster.hold = ({ from, text }) => from === 'a' && /snapshot|chunk|blocks/i.test(text);
  const shown = { ...view(2, 'a', waiting.join(' ')), records: recordLevelKnown };
  for (const id of waiting) cluster.start(id);
  cluster.show(shown, 'a', ...waiting);
  t.equal(cluster.node('a').state.spares.size, transfersMax);
  cluster.release();
  cluster.pass(5 * detectionMs);
  for (const id of waiting) t.equal(cluster.node(id).state.ledger.watermark.index, 1, id);
});
