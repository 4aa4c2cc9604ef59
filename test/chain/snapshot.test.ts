import t from 'tap';
import { noBytes } from '../../src/base/bytes.js';
import { droppable, feedFrom, isBaseDue } from '../../src/chain/protocol/compaction/retention.js';
import { logBoundsDefault } from '../../src/chain/protocol/limits.js';
import { firstRound } from '../../src/chain/protocol/links/catch-up.js';
import { heartbeatOf } from '../../src/chain/protocol/links/report.js';
import { headerTo } from '../../src/chain/protocol/turn.js';
import { FollowDown } from '../../src/gen/keychaindb/v1/chain.js';
import { PureCluster, timing } from '../support/pure-cluster.js';
import { view } from '../support/views.js';

/** `a` serves alone, and its log begins after entry 4; it has 8, and a base of 6. */
function shortened(): PureCluster {
  const c = new PureCluster();
  c.serve(view(1, 'a'));
  for (let i = 1; i <= 4; i += 1) c.put('a', `k${i}`, `v${i}`);
  c.base('a');
  c.put('a', 'k5', 'v5');
  c.put('a', 'k1', 'new');
  // A follower has kept the log from being dropped through the newest base.
  const { state } = c.node('a');
  const { watermark: id, bytes, committedRevision: revision } = state.ledger;
  state.ledger.historyFrom = revision;
  state.kept = { ...state.kept, base: { id, bytes, revision } };
  c.put('a', 'k7', 'v7');
  c.put('a', 'k8', 'v8');
  return c;
}

/** Holds back one chunk of a snapshot; the first chunk has the number 1. */
function holdChunk(c: PureCluster, number: number): void {
  let chunks = 0;
  c.hold = (p) => {
    chunks += p.text === 'chunk' ? 1 : 0;
    return p.text === 'chunk' && chunks === number;
  };
}

const marks = (c: PureCluster, id: string): readonly number[] => {
  const { start, base } = c.node(id).state.kept;
  return [start.id.index, base.id.index];
};

t.test('R17: the log is dropped through the base', async (t) => {
  const c = new PureCluster();
  c.serve(view(1, 'a'));
  for (let i = 1; i <= 4; i += 1) c.put('a', `k${i}`, `v${i}`);
  c.base('a');
  t.same(marks(c, 'a'), [4, 4]);
  c.put('a', 'k5', 'v5');
  c.base('a');
  t.same(marks(c, 'a'), [5, 5]);
});

t.test('a base is due when enough of the log lies before history', async (t) => {
  const c = new PureCluster();
  c.serve(view(1, 'a'));
  for (let i = 1; i <= 4; i += 1) c.put('a', `k${i}`, `v${i}`);
  const { state } = c.node('a');
  const isDue = (historyFrom: number, logEntriesMax: number, deadBytes = 0): boolean => {
    const ledger = { ...state.ledger, historyFrom };
    return isBaseDue(
      { ...state, ledger, bounds: { ...logBoundsDefault, logBytesMax: 1e9, logEntriesMax } },
      deadBytes,
    );
  };
  t.notOk(isDue(1, 4, 1e9), 'history needs everything');
  t.ok(isDue(3, 8));
  t.notOk(isDue(3, 12));
  t.ok(isDue(5, 1e9, 32 << 20), 'a short log may have deleted much');
});

t.test('the log stays for a follower that needs it, up to twice its bound', async (t) => {
  const c = shortened();
  const { state } = c.node('a');
  const { kept, ledger } = state;
  const down = {
    ...{ link: 1, dial: 1, from: { id: 'b', incarnation: 1 }, reconciled: true },
    ...{
      fedAfter: { generation: 1, index: 5 },
      beats: false,
      heardAt: 0,
      round: firstRound(state),
    },
    acked: undefined,
  };
  const bounds = { ...logBoundsDefault, logBytesMax: 1e9, logEntriesMax: 2 };
  t.equal(droppable({ ...state, down: undefined })?.id.index, 6);
  const unlinked = {
    ...state,
    seen: view(2, 'a b~sync'),
    down: undefined,
    bounds: { ...logBoundsDefault, logBytesMax: 1, logEntriesMax: 1 },
  };
  t.equal(
    droppable(unlinked),
    undefined,
    'it may have closed its link because it is JOINING already',
  );
  t.equal(droppable({ ...state, down }), undefined, 'it was fed from 5 on');
  const acked = { generation: 1, index: 6 };
  t.equal(droppable({ ...state, down: { ...down, acked } })?.id.index, 6, 'it has 6');
  t.equal(droppable({ ...state, down, bounds }), undefined, '4 entries are twice the bound');
  const longer = { ...ledger, last: { generation: 1, index: 9 } };
  t.equal(droppable({ ...state, down, bounds, ledger: longer })?.id.index, 6, '5 are more');
  const bytesMax = (ledger.bytes - kept.start.bytes) / 2;
  t.equal(droppable({ ...state, down, bounds: { ...bounds, logBytesMax: bytesMax } }), undefined);
  t.equal(
    droppable({ ...state, down, bounds: { ...bounds, logBytesMax: bytesMax - 1 } })?.id.index,
    6,
  );
});

t.test('R6, R17: how a follower is fed is decided by where its log ends', async (t) => {
  const { state } = shortened().node('a');
  const fed = (...ends: (readonly [number, number])[]) =>
    feedFrom(
      state,
      ends.map(([generation, index]) => ({ generation, index })),
    );
  const at = (generation: number, index: number, isSnapshot: boolean) => ({
    after: { generation, index },
    isSnapshot,
  });
  t.same(fed([1, 8], [1, 7]), at(1, 8, false), 'from the last common entry');
  t.same(fed([2, 9], [1, 4]), at(1, 4, false), 'the log is kept from there on');
  t.same(fed([2, 9], [1, 3]), at(1, 6, true), 'from there on it is not: the base');
  t.same(fed([0, 0]), at(1, 6, true), 'a follower without entries');
  t.same(fed([7, 2]), at(0, 0, false), 'nothing in common: its store can’t be reconciled');
});

t.test('R17: a member that has nothing gets the base, and the log after it', async (t) => {
  const c = shortened();
  c.start('b');
  c.hold = (p) => p.text === 'chunk';
  c.show(view(2, 'a b~sync'), 'a', 'b');
  c.pass(timing.heartbeatMs);
  const { state } = c.node('b');
  t.equal(state.incomplete, true);
  const beat = heartbeatOf(state, true, new Uint8Array(16), c.now, 0);
  t.match(beat, { incomplete: true, last: { index: 0 } }, 'R10: the coordinators are told');
  const report = (): unknown =>
    heartbeatOf(c.node('a').state, true, new Uint8Array(16), c.now, 0).report;
  t.equal(report(), undefined, 'R9: nothing of it is acknowledged');
  c.release();
  c.pass(timing.heartbeatMs);
  t.equal(state.incomplete, false);
  t.same(marks(c, 'b'), [6, 6], 'its log begins there');
  t.equal(state.ledger.last.index, 8, 'what came after it is there too');
  t.match(report(), { next: 2 }, 'it may join');
});

t.test(
  'R13: a node that syncs for long names no silent peers, as it asks for no promises',
  async (t) => {
    const c = shortened();
    c.start('b');
    c.hold = (p) => p.text === 'chunk';
    c.show(view(2, 'a b~sync'), 'a', 'b');
    c.pass(4 * timing.detectionMs);
    const { state } = c.node('b');
    t.equal(state.incomplete, true, 'it is still being synced');
    const { silentPeers } = heartbeatOf(state, true, new Uint8Array(16), c.now, 0);
    t.same(silentPeers, []);
  },
);

t.test('R17: a snapshot counts only after its last chunk', async (t) => {
  const c = shortened();
  c.start('b');
  holdChunk(c, 2);
  c.show(view(2, 'a b~sync'), 'a', 'b');
  t.match(c.node('b').state, { incomplete: true, up: { install: { taken: 1, chunks: 2 } } });
  c.release();
  t.equal(c.node('b').state.incomplete, false);
});

t.test('R17: a chunk that is missing ends the link, and the snapshot begins anew', async (t) => {
  const c = shortened();
  c.start('b');
  holdChunk(c, 1);
  c.show(view(2, 'a b~sync'), 'a', 'b');
  t.equal(c.node('b').state.incomplete, true);
  const dial = c.node('b').state.nextDial;
  c.hold = () => false;
  c.held.splice(0);
  c.pass(timing.heartbeatMs);
  t.ok(c.node('b').state.nextDial > dial - 1);
  t.equal(c.node('b').state.incomplete, false);
  t.equal(c.node('b').state.ledger.last.index, 8);
});

t.test('R17: what an ended link installed is not taken for this one’s', async (t) => {
  const c = shortened();
  c.start('b');
  c.hold = (p) => p.text === 'installed';
  c.show(view(2, 'a b~sync'), 'a', 'b');
  const { state } = c.node('b');
  const dial = state.up?.dial ?? 0;
  c.give('b', { type: 'UpLinkClosed', dial, now: c.now });
  c.release();
  t.equal(state.incomplete, true);
  t.equal(state.ledger.last.index, 0);
  c.pass(timing.heartbeatMs);
  t.equal(state.incomplete, false, 'the next one is taken');
});

t.test('R17: a node that holds a part of a snapshot takes part in nothing', async (t) => {
  const part = (): PureCluster => {
    const c = shortened();
    c.start('b');
    c.hold = (p) => p.text === 'chunk';
    c.show(view(2, 'a b~sync'), 'a', 'b');
    return c;
  };
  await t.test('it starts over where it is to count', async (t) => {
    const c = part();
    c.hold = () => false;
    c.show(view(3, 'a b~join'), 'b');
    t.match(c.node('b').stopped, { wipe: true });
    t.equal(c.node('b').state.active?.epoch, 2);
  });
  await t.test('it starts over where the chain goes on from the log', async (t) => {
    const c = part();
    const { up, self } = c.node('b').state;
    c.hold = (p) => p.text === 'chunk' || p.text === 'hello';
    const header = {
      ...{ chainId: 1, lineage: 1, epoch: 2, seenEpoch: 2 },
      from: up?.to,
      to: self,
    };
    const message = {
      ...{ header, dial: up?.dial ?? 0, items: [], snapshot: undefined },
      ...{ common: { generation: 0, index: 0 }, syncedThrough: undefined, watermark: undefined },
    };
    c.give('b', { type: 'UpLinkClosed', dial: up?.dial ?? 0, now: c.now });
    c.pass(10);
    const dial = c.node('b').state.up?.dial ?? 0;
    const said = { ...message, dial };
    c.give('b', { type: 'PredecessorSaid', message: said, blocks: [], chunks: [], now: c.now });
    t.match(c.node('b').stopped, { wipe: true });
  });
});

t.test('R17: a member that counts for commits is given no snapshot', async (t) => {
  const c = shortened();
  c.start('b');
  c.show(view(2, 'a b~join'), 'a', 'b');
  c.pass(timing.heartbeatMs);
  t.match(c.node('b').stopped, { wipe: true }, 'its store starts from nothing');
  t.equal(c.node('b').state.incomplete, false);
});

t.test('R17: the log stays for a member that joins, however short it may be', async (t) => {
  const c = new PureCluster();
  c.bounds = { ...logBoundsDefault, logEntriesMax: 1 };
  c.serve(view(1, 'a'));
  c.start('b');
  c.show(view(2, 'a b~sync'), 'a', 'b');
  c.pass(timing.heartbeatMs);
  const writeSome = (): void => {
    for (let i = 1; i <= 4; i += 1) {
      c.put('a', `k${i}`, 'value');
      c.base('a');
    }
  };
  const report = (): unknown =>
    heartbeatOf(c.node('a').state, true, new Uint8Array(16), c.now, 0).report;
  t.match(report(), { next: 2 }, 'the coordinators are told that it may join');
  c.hold = (p) => p.from !== p.to;
  writeSome();
  t.same(marks(c, 'a'), [0, 4], 'its acknowledgments are late');
  c.show(view(3, 'a b~join'), 'a', 'b');
  const { state } = c.node('a');
  c.give('a', { type: 'DownLinkClosed', link: state.down?.link ?? 0, now: c.now });
  t.match(state, { active: { epoch: 2 }, down: undefined }, 'the new epoch has not begun');
  writeSome();
  t.same(marks(c, 'a'), [0, 8], 'it will need the log');
  c.release();
  c.pass(timing.heartbeatMs);
  t.equal(c.node('b').stopped, undefined, 'it needs no snapshot');
  t.match(report(), { next: 1 }, 'it may serve');
  writeSome();
  t.same(marks(c, 'a'), [12, 12], 'it has these entries');
});

for (const [ahead, behind] of [
  ['a', 'b'],
  ['b', 'a'],
] as const) {
  t.test(`R9: a state transfer outlasts an epoch that ${ahead} enters first`, async (t) => {
    const c = shortened();
    c.start('b');
    holdChunk(c, 2);
    c.show(view(2, 'a b~sync'), 'a', 'b');
    const { dial } = c.node('b').state.up ?? {};
    const unrelated = view(3, 'a b~sync', 's~spare');
    c.show(unrelated, ahead);
    const chunks = c.held.splice(0);
    c.hold = (p) => p.text === 'view';
    c.arrive(...chunks);
    c.run();
    t.equal(c.node('b').state.incomplete, false, 'the last chunk is taken');
    t.equal(c.node('a').state.down?.acked?.index, 8, 'and the log after it');
    c.show(unrelated, behind);
    t.equal(c.node('b').state.up?.dial, dial, 'on the same link');
    t.equal(c.node('a').state.down?.dial, dial);
  });
}

t.test('R9: a tail that cuts its log closes the link of the SYNCING member', async (t) => {
  const c = new PureCluster();
  c.serve(view(1, 'a b c d~sync'));
  c.put('a', 'k', 'v');
  // The entry reaches c and d, and is not committed.
  c.slowDisks.add('a');
  c.put('a', 'k', 'cut');
  t.equal(c.node('d').state.ledger.last.index, 2);
  c.show(view(2, 'a b c d~sync', 's~spare'), 'a', 'b', 'c', 'd');
  const { up, ledger } = c.node('c').state;
  const header = headerTo(c.node('b').state, c.node('c').state.self);
  c.give('c', { type: 'UpLinkClosed', dial: up?.dial ?? 0, now: c.now });
  c.hold = (p) => p.from === 'c' && p.to === 'b';
  c.pass(10);
  const dial = c.node('c').state.up?.dial ?? 0;
  const message = { ...FollowDown.decode(noBytes), header, dial, common: ledger.watermark };
  c.give('c', { type: 'PredecessorSaid', message, blocks: [], chunks: [], now: c.now });
  c.pass(20);
  t.equal(c.node('d').state.ledger.last.index, 1, 'd dials again, and cuts the entry too');
});
