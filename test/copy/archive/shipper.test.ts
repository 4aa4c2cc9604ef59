import assert from 'node:assert/strict';
import t from 'tap';
import { Pace } from '../../../src/base/pace.js';
import { bytesLeft } from '../../../src/chain/protocol/writes/space.js';
import { newestName, parseSegment } from '../../../src/copy/archive/layout.js';
import { committedParts, readSnapshotParts } from '../../../src/copy/archive/snapshots.js';
import { txnRequestOf } from '../../../src/model/operations/transaction.js';
import { archiveVitalsIn } from '../../../tools/lab/sim/archive.js';
import type { Place } from '../../../tools/lab/sim/machine.js';
import { ArchivedCluster } from './archived-cluster.js';

t.test('the log goes out once a second, and an idle cluster only polls one object', async (t) => {
  const it = await ArchivedCluster.start();
  const calls: string[] = [];
  await it.pass(4_000);
  it.archive.faultOf = (method, name) => void (name === newestName || calls.push(method));
  await it.pass(5_000);
  t.strictSame(calls, []);
  const until = it.cluster.schedule.now + 2_500;
  while (it.cluster.schedule.now < until) await it.put('a').then(() => it.pass(50));
  await it.pass(1_500);
  t.strictSame(calls, ['put', 'put', 'put', 'put']);
  t.match(it.status, { revision: it.cluster.ghost.revision, lagMs: 0, gaps: 0 });
});

t.test('the job moves with the tail, without a gap or a new snapshot', async (t) => {
  const it = await ArchivedCluster.start({ nodes: 3 });
  await it.ship('a');
  const snapshots = it.names('/end-');
  it.archive.faultOf = () => 'hangs';
  await it.put('b');
  it.cluster.crash(it.tail, false);
  it.archive.heal();
  await it.ship('c');
  t.strictSame(Object.keys((await it.archive.restore()).keys), ['a', 'b', 'c']);
  t.strictSame(it.names('/end-'), snapshots);
});

t.test('the last member that has an archive ships, and hands the job back', async (t) => {
  const it = await ArchivedCluster.start({ nodes: 3 });
  const { archive, cluster } = it;
  const [head, ...others] = cluster.of('node');
  assert(head !== undefined);
  const shippers = () =>
    cluster.of('node').filter(({ id }) => archiveVitalsIn(cluster, id)?.shipping);
  const rejoin = async (place: Place, hasArchive: boolean): Promise<void> => {
    archive.isConfigured = () => hasArchive;
    cluster.crash(place, false);
    cluster.start(place);
    await it.until(() => place.node?.state.authority);
  };
  const snapshots = it.names('/end-');
  for (const place of others) {
    await rejoin(place, false);
    await it.ship(`without ${place.id}`);
  }
  await it.until(() => shippers().length === 1 && shippers()[0] === head);
  await it.compact();
  const tail = it.tail;
  await rejoin(tail, true);
  await it.ship('with');
  await it.until(() => shippers().length === 1 && shippers()[0] === tail);
  t.equal((await archive.restore()).count, 3);
  t.strictSame(it.names('/end-'), snapshots);
});

t.test('a write that the tail holds is not shipped before its commit', async (t) => {
  const it = await ArchivedCluster.start({ nodes: 3, segmentMs: 400 });
  await it.ship('a');
  await it.put('b');
  const segments = it.names('/log/').length;
  const other = it.cluster.of('node').find((place) => place !== it.tail);
  other?.disk?.slowSyncs(800);
  t.equal(await it.put('c'), 4);
  const next = parseSegment(it.names('/log/')[segments] ?? '');
  t.equal(next?.last.revision, 3, 'this segment left while c waited for the slow disk');
});

t.test('a piece that is sent again is not overwritten by the next ones', async (t) => {
  const keys = [...'abcdef'];
  const it = await ArchivedCluster.start({ objectBytes: 1, snapshotEntries: keys.length });
  const failed = new Set<string>();
  it.archive.faultOf = (method, name) => {
    if (method !== 'put' || !/\/\d+$/.test(name) || failed.has(name)) return undefined;
    failed.add(name);
    return 'fails';
  };
  const before = it.names('/end-').length;
  for (const key of keys) await it.put(key);
  await it.until(() => it.names('/end-').length > before);
  const snapshot = (await it.timeline()).complete.at(-1);
  assert(snapshot !== undefined && snapshot.pieces > 2 && failed.size >= snapshot.pieces);
  const saved: string[] = [];
  for await (const part of readSnapshotParts(it.archive.reader(), snapshot)) {
    if (part.$case === 'keys')
      saved.push(...part.value.put.map(({ key }) => `${Buffer.from(key)}`));
  }
  t.strictSame(saved, keys.slice(0, snapshot.revision - 1));
});

t.test('a snapshot has no write that is committed before its keys are read', async (t) => {
  const it = await ArchivedCluster.start();
  await it.put('a', 'old');
  const { node, log } = it.tail;
  assert(node !== undefined && log !== undefined);
  const parts = committedParts(node, log, 0);
  await it.put('a', 'new');
  const values = async (): Promise<string[]> => {
    const read: string[] = [];
    for await (const { $case, value } of parts)
      if ($case === 'keys') read.push(...value.put.map((put) => `${Buffer.from(put.value)}`));
    return read;
  };
  t.strictSame(await it.done(values()), ['old']);
});

t.test('a snapshot has the leases that were granted before it', async (t) => {
  const it = await ArchivedCluster.start({ snapshotEntries: 3 });
  const before = it.names('/end-').length;
  await it.write((request) => ({
    $case: 'grantLease',
    value: { id: '7', ttlSeconds: 60, request },
  }));
  await it.put('held', 'x', '7');
  await it.ship('a', 'b');
  await it.until(() => it.names('/end-').length > before);
  t.strictSame((await it.archive.restore()).leases, { 7: 60 });
});

t.test('a stopping server ships its last commits, and waits 2 s at most', async (t) => {
  for (const isHung of [false, true]) {
    const it = await ArchivedCluster.start({ segmentMs: 60_000 });
    await it.ship('a');
    await it.put('b');
    if (isHung) it.archive.faultOf = () => 'hangs';
    const began = it.cluster.schedule.now;
    await it.done(new Promise<void>((exited) => it.cluster.stop(it.tail, exited)));
    t.ok(it.cluster.schedule.now - began < 3_000);
    t.equal((await it.archive.restore()).count, isHung ? 1 : 2);
  }
});

t.test('when shipping stalls the lag grows, also across a restart', async (t) => {
  const it = await ArchivedCluster.start();
  await it.ship('a');
  it.archive.faultOf = (method) => (method === 'put' ? 'hangs' : undefined);
  await it.put('b');
  await it.pass(10_000);
  await it.put('c');
  t.ok(Math.abs((it.status?.lagMs ?? 0) - 10_000) < 1_000);
  t.match(it.status, { revision: 2, error: /has not responded within/ });
  it.restart();
  await it.pass(5_000);
  t.ok((it.status?.lagMs ?? 0) > 10_000);
  it.archive.heal();
  await it.until(() => it.status?.lagMs === 0 && it.status.error === '');
  t.equal(it.status?.revision, 4);
});

t.test('a compaction waits for a short outage', async (t) => {
  const it = await ArchivedCluster.start();
  it.archive.faultOf = () => 'fails';
  for (const key of 'abcd') await it.put(key).then(() => it.pass(200));
  await it.compact();
  it.archive.heal();
  await it.archived();
  t.strictSame((await it.timeline()).gaps, []);
  await it.ship('e');
  await it.compact();
  t.ok((it.tail.log?.start.index ?? 0) >= 3, 'then it frees the log');
});

const kibs = (count: number): string => 'v'.repeat(count * 1_024);

t.test('a quota goes before the archive', async (t) => {
  const it = await ArchivedCluster.start({ bounds: { quotaBytes: 128 << 10 } });
  it.archive.faultOf = () => 'fails';
  for (let n = 0; n < 12; n += 1) await it.put('a', kibs(7.5));
  await it.compact();
  t.ok((it.tail.log?.start.index ?? 0) >= 11);
});

function roomOf({ tail: { node } }: ArchivedCluster): number {
  assert(node !== undefined);
  return bytesLeft(node.state);
}

/** A write is admitted by its keys and values. Many small keys take much more in the store, and so exceed the quota. */
async function overfill(it: ArchivedCluster): Promise<void> {
  const value = 'v'.repeat(Math.floor(roomOf(it) / 100) - 3);
  const success = Array.from({ length: 100 }, (_, at) => ({ put: `k${at}`, value }));
  await it.write((request) => ({ $case: 'txn', value: { ...txnRequestOf({ success }), request } }));
  await assert.rejects(it.put('more'), /reached the quota/);
}

/** The keys that get 7.5 KiB before a snapshot begins, and those that get 2.5 KiB while it hangs. The quota has 128 KiB. */
const crowded = {
  'live data': ['abcdefghij', 'zzz'],
  'history from before the snapshot': ['aaaaaaaaaaaa', 'zzz'],
  'so much live data that writes are refused': ['abcdefghijklmnop', ''],
} as const;

for (const [what, [before, during]] of Object.entries(crowded)) {
  t.test(`a slow snapshot outlasts a compaction, if the quota is taken by ${what}`, async (t) => {
    const bounds = { quotaBytes: 128 << 10 };
    const it = await ArchivedCluster.start({ bounds, objectBytes: 1, snapshotMs: 5_000 });
    const remove = (key: string): Promise<number> =>
      it.write((request) => ({ $case: 'delete', value: { key: Buffer.from(key), request } }));
    await it.ship('x', 'y');
    for (const key of before) await it.put(key, kibs(7.5));
    await it.pass(5_000);
    if (during === '') await overfill(it);
    const snapshots = it.names('/end-').length;
    it.archive.faultOf = (_, name) => (name.includes('/snapshots/') ? 'hangs' : undefined);
    await remove('x');
    const index = it.tail.node?.state.ledger.watermark.index ?? 0;
    await it.pass(200);
    for (const key of during) await it.put(key, kibs(2.5));
    await remove('y');
    await it.archived();
    await it.compact();
    t.equal(roomOf(it) < 0, during === '', 'only live data leaves no room for the hold');
    t.ok((it.tail.log?.start.index ?? Infinity) <= index, 'the state of the snapshot is kept');
    it.archive.heal();
    await it.until(() => it.names('/end-').length > snapshots);
    t.match((await it.timeline()).snapshots[snapshots], { index });
  });
}

t.test('a long outage fills no disk: compaction overtakes it, and leaves a gap', async (t) => {
  const it = await ArchivedCluster.start({ bounds: { logEntriesMax: 40 } });
  await it.ship('before');
  it.archive.faultOf = () => 'hangs';
  let longest = 0;
  for (let n = 0; n < 100; n += 1) {
    await it.put('during', `${n}`).then(() => it.pass(40));
    const { start, last } = it.tail.log ?? {};
    longest = Math.max(longest, (last?.index ?? Infinity) - (start?.index ?? 0));
  }
  t.ok(longest < 55, `the log had at most ${longest} entries`);
  it.archive.heal();
  await it.until(() => it.status?.lagMs === 0 && it.status.error === '');
  t.equal(it.status?.gaps, 1);
  const onlySnapshot = await it.archive.restore({ revision: 102 });
  t.equal(onlySnapshot.keys['during']?.value, '99', 'a target that only a snapshot covers');
  await t.rejects(it.archive.restore({ revision: 60 }), /60 is in a gap.*, and revision 102/);
  await it.ship('after');
  await it.archive.checkRestores(it.cluster);
  t.strictSame(await it.archive.damage(), [], 'such a gap is no damage');
});

t.test('a snapshot amid writes and a compaction is the state of its entry', async (t) => {
  const it = await ArchivedCluster.start({ objectBytes: 1, snapshotEntries: 3 });
  await it.ship('a', 'b');
  const before = it.names('/end-').length;
  it.archive.faultOf = (_, name) => (name.includes('/snapshots/') ? 'hangs' : undefined);
  await it.ship('c');
  for (const key of 'ab') await it.put(key, 'changed');
  await it.archived();
  await it.compact();
  it.archive.heal();
  await it.until(() => it.names('/end-').length > before);
  t.match((await it.timeline()).snapshots[before], { index: 3, revision: 4 });
  t.match(await it.archive.restore({ index: 3 }), { count: 3, keys: { a: { version: 1 } } });
});

t.test(
  'the retention keeps its period, after the job has moved, in its own timeline',
  async (t) => {
    const limits = { keepMs: 4_000, snapshotMs: 1_000, retentionMs: 1_000 };
    const other = await ArchivedCluster.start({ seed: 2 });
    await other.ship('foreign');
    const it = await ArchivedCluster.start({ nodes: 3, ...limits });
    await it.ship('a', 'b');
    const ofFirstTail = it.names('/0');
    it.cluster.crash(it.tail, false);
    it.receive(other);
    while (ofFirstTail.some((name) => it.archive.objects.has(name))) {
      t.ok((await it.put('later')) < 30);
      await it.pass(1_000);
    }
    await it.pass(2 * limits.keepMs);
    for (const name of other.names('')) t.ok(it.archive.objects.delete(name), name);
    const time = (it.tail.node?.state.ledger.lastAt ?? 0) - limits.keepMs;
    await t.resolves(it.archive.restore({ time }), 'idle time ages nothing');
    t.strictSame((await it.timeline()).gaps, []);
    t.strictSame(await it.archive.damage(), []);
  },
);

t.test('a lost object is followed by a snapshot, even if deletions are refused', async (t) => {
  const it = await ArchivedCluster.start({ retentionMs: 4_000 });
  await it.ship('a', 'b', 'c');
  it.archive.objects.delete(it.names('/log/')[1] ?? '');
  await it.until(() => it.status?.gaps === 1 && it.status.revision === 4);
  t.match(await it.archive.damage(), [/entries 2 to 2 are missing/]);
  it.archive.faultOf = (method) => (method === 'delete' ? 'fails' : undefined);
  const marker = it.names('/end-').at(-1) ?? '';
  it.archive.objects.delete(marker.replace(/end-1$/, '0'));
  await it.archived();
  t.equal((await it.archive.restore()).count, 3);
  it.archive.heal();
  await it.until(() => !it.archive.objects.has(marker));
});

t.test('a clone, or a server without encryption, writes nothing', async (t) => {
  const original = await ArchivedCluster.start();
  await original.ship('a', 'b');
  for (const [keys, error] of [
    ['x', /is ahead of this cluster's log/],
    ['xyz', /differs from this cluster's log/],
    ['', /is encrypted: name its key/],
  ] as const) {
    const clone = await ArchivedCluster.start({ retentionMs: 500, snapshotMs: 500 });
    await clone.ship(...keys);
    await clone.pass(5_000);
    clone.archive.objects.clear();
    clone.receive(original);
    if (keys === '') clone.archive.keys = new Map();
    clone.restart();
    await clone.until(() => clone.status?.error);
    t.match(clone.status?.error, error);
    await clone.put('more');
    await clone.pass(3_000);
    t.strictSame(clone.names(''), original.names(''));
  }
});

t.test('the retention gets past more locked hours than fit between two read-backs', async (t) => {
  const limits = { keepMs: 1_000, snapshotMs: 1_000, retentionMs: 1_000, readBackMs: 300 };
  const it = await ArchivedCluster.start(limits);
  await it.ship('a');
  const [deletable = ''] = it.names('/log/');
  for (let year = 1900; year < 1960; year += 1)
    it.archive.objects.set(deletable.replace(/log\/\d{4}/, `log/${year}`), Buffer.of());
  it.archive.faultOf = (method, name) =>
    method === 'delete' && name.includes('/log/19') ? 'fails' : undefined;
  await it.ship(...'bcde');
  await it.until(() => !it.archive.objects.has(deletable));
  t.equal(it.names('/log/19').length, 60);
});

for (const [log, logEntriesMax] of [
  ['has room', 100],
  ['fills up', 50],
] as const) {
  t.test(`the rests of a snapshot while the log ${log}`, async (t) => {
    const it = await ArchivedCluster.start({
      // The beginning and the keys are a piece each. The rest is read after the first upload.
      objectBytes: 50,
      snapshotEntries: 3,
      bounds: { logEntriesMax },
    });
    await it.put('a', 'a'.repeat(500));
    const before = it.names('/end-').length;
    it.archive.faultOf = (_, name) => (name.includes('/snapshots/') ? 'hangs' : undefined);
    await it.ship('b', 'c');
    for (let n = 0; n < 10; n += 1) await it.put('d');
    const rests = t.capture(Pace.prototype, 'rest', Pace.prototype.rest);
    it.archive.heal();
    await it.until(() => it.names('/end-').length > before);
    t.equal(
      rests().some(({ args: [writes = 0] }) => writes > 0),
      log === 'has room',
    );
  });
}

for (const piece of [0, 1, 2]) {
  t.test(`a snapshot gets no end marker while the upload of piece ${piece} fails`, async (t) => {
    const it = await ArchivedCluster.start({ objectBytes: 50, snapshotEntries: 3 });
    await it.put('a', 'a'.repeat(500));
    const refused = new Set<string>();
    const markers: string[] = [];
    it.archive.faultOf = (method, name) => {
      if (method === 'put' && name.includes('/end-')) markers.push(name);
      if (method !== 'put' || !name.endsWith(`/${piece}`)) return undefined;
      refused.add(name);
      return 'fails';
    };
    await it.ship('b', 'c');
    await it.until(() => refused.size > 1 || markers.length > 0);
    t.strictSame(markers, []);
  });
}
