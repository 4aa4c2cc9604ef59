import t from 'tap';
import { fillOf } from '../../src/chain/protocol/compaction/retention.js';
import { canRewrite, isTight, spaceReport } from '../../src/chain/protocol/writes/space.js';
import { PureCluster, timing } from '../support/pure-cluster.js';
import { view } from '../support/views.js';

const mebibyte = 1 << 20;
const totalBytes = 1_000 * mebibyte;
/** An empty store needs so much for its flushes. */
const needed = 32 * mebibyte;
const key = Buffer.from('key');

function chain(): PureCluster {
  const c = new PureCluster();
  c.serve(view(1, 'a b c'));
  return c;
}

/** Each named node reads its free space, and the head hears of it. */
function measure(c: PureCluster, free: Readonly<Record<string, number>>, dataBytes = 0): void {
  const tick = (id: string): void => {
    const disk = { freeBytes: free[id] ?? totalBytes, totalBytes };
    c.give(id, { type: 'Ticked', now: c.now, wall: c.wall, space: { disk, dataBytes } });
  };
  for (const id of ['a', 'b', 'c']) tick(id);
  c.pass(2 * timing.heartbeatMs);
  tick('a');
}

const put = (c: PureCluster, bytes = 1): string => c.writeOf(c.put('a', 'key', 'v'.repeat(bytes)));

t.test('while any member is short of space, only writes that add data are refused', async (t) => {
  for (const id of ['a', 'b', 'c']) {
    const c = chain();
    t.equal(put(c), 'committed 2');
    measure(c, { [id]: needed });
    t.equal(spaceReport(c.node('a').state).noSpace, `the disk of ${id} is nearly full`);
    t.equal(spaceReport(c.node('b').state).noSpace, '', 'only the head has the alarm');
    t.equal(put(c), 'DISK_FULL');
    const grant = { id: '7', ttlSeconds: 5, request: undefined };
    t.equal(c.writeOf(c.write('a', { $case: 'grantLease', value: grant })), 'DISK_FULL');
    t.equal(c.readOf(c.get('c', 'key')), 'v');
    const deletion = { key, request: undefined };
    t.equal(c.writeOf(c.write('a', { $case: 'delete', value: deletion })), 'committed 3');
  }
});

t.test('a head with a full heap refuses writes that add data', async (t) => {
  const c = chain();
  t.equal(put(c), 'committed 2');
  const space = { disk: undefined, dataBytes: 0, isHeapFull: true };
  c.give('a', { type: 'Ticked', now: c.now, wall: c.wall, space });
  t.equal(put(c), 'DISK_FULL');
  t.match(spaceReport(c.node('a').state).noSpace, 'the heap of a is nearly full');
  const deletion = { key, request: undefined };
  t.equal(c.writeOf(c.write('a', { $case: 'delete', value: deletion })), 'committed 3');
});

t.test('a head refuses growth when its keys fill four fifths of the index', async (t) => {
  const c = chain();
  const { state } = c.node('a');
  const outcomes = [24, 25].map((keys) => {
    const index = { keys, indexBytes: keys * mebibyte, memoryBytes: 128 * mebibyte };
    const space = { disk: undefined, dataBytes: 0, ...index };
    c.give('a', { type: 'Ticked', now: c.now, wall: c.wall, space });
    return put(c);
  });
  t.same(outcomes, ['committed 2', 'DISK_FULL']);
  t.match(spaceReport(state).noSpace, 'the memory limit of a allows 25 keys');
});

t.test('the bounds of the index follow a change of the memory limit', async (t) => {
  const c = chain();
  const { state } = c.node('a');
  const outcomes = [628, 1_128, 378].map((mebibytes) => {
    const index = { keys: 144, pastVersions: 6, indexBytes: 150 * mebibyte };
    const space = { disk: undefined, dataBytes: 0, ...index, memoryBytes: mebibytes * mebibyte };
    c.give('a', { type: 'Ticked', now: c.now, wall: c.wall, space });
    return [fillOf(state), put(c)];
  });
  t.same(outcomes, [
    [0.1, 'committed 2'],
    [0.05, 'committed 3'],
    [0.2, 'DISK_FULL'],
  ]);
});

t.test('R17: a node that waits gives up its partial snapshot when the disk fills', async (t) => {
  const c = new PureCluster();
  c.start('a');
  const transferred = { index: 1, through: key, bytes: mebibyte };
  Object.assign(c.node('a').state, { incomplete: true, transferred });
  const wipes = [totalBytes, needed].map((freeBytes) => {
    const space = { disk: { freeBytes, totalBytes }, dataBytes: mebibyte };
    c.give('a', { type: 'Ticked', now: c.now, wall: c.wall, space });
    return c.node('a').stopped?.wipe;
  });
  t.same(wipes, [undefined, true]);
});

t.test('a node keeps as much free as its data takes', async (t) => {
  const c = chain();
  measure(c, { b: needed + 101 * mebibyte }, 100 * mebibyte);
  t.equal(put(c), 'committed 2');
  t.same([isTight(c.node('b').state), isTight(c.node('c').state)], [true, false]);
  t.same(
    [100, 200].map((size) => canRewrite(c.node('b').state, size * mebibyte)),
    [true, false],
  );
  measure(c, { b: needed + 101 * mebibyte }, 101 * mebibyte);
  t.equal(put(c), 'DISK_FULL');
});

t.test('writes since the last report count, and so do those that are staged', async (t) => {
  const c = chain();
  measure(c, { c: needed + 5_000 });
  c.slowDisks.add('c');
  t.same([put(c, 1_000), put(c, 1_000)], ['waits', 'waits']);
  measure(c, { c: needed + 5_000 });
  t.same([put(c, 1_000), put(c, 1_000)], ['waits', 'DISK_FULL']);
});

t.test('a new store stops syncing before its disk is full, and goes on with room', async (t) => {
  const c = new PureCluster();
  c.serve(view(1, 'a b c~sync'));
  const isFed = (freeBytes: number): boolean => {
    measure(c, { c: freeBytes });
    return c.node('c').state.up !== undefined;
  };
  t.same([needed, needed - 1, needed].map(isFed), [true, false, true]);
});

t.test('a store that has served catches up on a full disk, to get the deletions', async (t) => {
  const c = new PureCluster();
  c.start('c').state.servedEpoch = 1;
  c.serve(view(2, 'a b c~sync'));
  measure(c, { c: needed - 1 });
  t.ok(c.node('c').state.up);
});

t.test('the alarm ends by itself, but not with the first free byte', async (t) => {
  const c = chain();
  measure(c, { b: needed });
  measure(c, {});
  t.equal(put(c), 'DISK_FULL', 'it lasts for some seconds');
  measure(c, { b: needed + mebibyte });
  c.pass(3_000);
  measure(c, { b: needed + mebibyte });
  t.equal(put(c), 'DISK_FULL', 'and until there is some room');
  measure(c, {});
  t.equal(put(c), 'committed 2');
});

t.test('the quota refuses writes until a compaction has made the data smaller', async (t) => {
  const c = chain();
  Object.assign(c.node('a').state, { bounds: { ...c.node('a').state.bounds, quotaBytes: 5_000 } });
  measure(c, {}, 3_000);
  t.equal(put(c, 6_000), 'DISK_FULL', 'a write above the whole quota raises no alarm');
  t.same([put(c, 1_000), put(c, 1_000), put(c)], ['committed 2', 'DISK_FULL', 'DISK_FULL']);
  c.pass(4_000);
  measure(c, {}, 4_100);
  t.match(spaceReport(c.node('a').state).noSpace, 'quota of 5000 bytes');
  c.write('a', { $case: 'compact', value: { revision: 2, leap: false, request: undefined } });
  measure(c, {}, 1_000);
  t.equal(put(c), 'committed 3');
});

/** The head's log is full if this many bytes are history. */
function isFullWith(c: PureCluster, pastBytes: number): boolean {
  const { state } = c.node('a');
  state.space.reading = { ...state.space.reading, pastBytes };
  return fillOf(state) > 1;
}

t.test('history is full when it takes more than the fullest disk has left', async (t) => {
  const c = chain();
  measure(c, { c: needed + 40 * mebibyte });
  t.same(
    [19, 21].map((size) => isFullWith(c, size * mebibyte)),
    [false, true],
    'each byte costs two',
  );
  measure(c, { c: 0 });
  t.notOk(isFullWith(c, mebibyte), 'a small history would free nothing');
});

t.test('--quota-bytes bounds the history only beside a quota of a prefix', async (t) => {
  const c = chain();
  Object.assign(c.node('a').state, {
    bounds: { ...c.node('a').state.bounds, quotaBytes: 100_000 },
  });
  measure(c, {}, 70_000);
  t.notOk(isFullWith(c, 60_000), 'as in etcd');
  const value = { prefix: Buffer.from('jobs/'), each: false, maxKeys: 1 };
  c.write('a', {
    $case: 'changeQuota',
    value: { change: { $case: 'set', value }, request: undefined },
  });
  measure(c, {}, 70_000);
  t.same(
    [29_000, 31_000].map((size) => isFullWith(c, size)),
    [false, true],
  );
});
