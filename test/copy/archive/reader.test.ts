import { Readable } from 'node:stream';
import t from 'tap';
import { parseSegment } from '../../../src/copy/archive/layout.js';
import { listTimelines, locate } from '../../../src/copy/archive/locate.js';
import { readKeys, readState } from '../../../src/copy/archive/reader.js';
import { KeySelection } from '../../../src/model/operations/key-selection.js';
import { ArchivedCluster } from './archived-cluster.js';

/** The keys a, b, c have the revisions 2, 3, 4, each in a segment of its own. */
async function abc(options = {}): Promise<ArchivedCluster> {
  const it = await ArchivedCluster.start(options);
  await it.ship('a', 'b', 'c');
  return it;
}

function truncate({ archive }: ArchivedCluster, name = ''): void {
  archive.objects.set(name, archive.objects.get(name)?.subarray(0, -1) ?? Buffer.of());
}

t.test('a target is the end, a revision or a time', async (t) => {
  const it = await abc();
  const time = parseSegment(it.names('/log/')[1] ?? '')?.last.time ?? 0;
  t.match(await it.archive.restore(), { revision: 4, count: 3 });
  t.match(await it.archive.restore({ revision: 3 }), { revision: 3, count: 2 });
  t.match(await it.archive.restore({ time }), { revision: 3 });
  t.match(await it.archive.restore({ time: time - 1 }), { revision: 2 });
  await t.rejects(it.archive.restore({ revision: 5 }), /after the last .* to revision 4 \(20/);
  await t.rejects(it.archive.restore({ time: 5 }), /before the beginning.* has revision 1 /);
  const end = locate(await listTimelines(it.archive.reader()), {});
  const { entries } = await readKeys(end, new KeySelection({ prefixes: [Buffer.from('b')] }));
  t.strictSame(
    entries.map(({ value }) => `${value}`),
    ['b'],
  );
});

t.test('a restored state has the time of its last entry, not that of its snapshot', async (t) => {
  const it = await abc();
  const end = locate(await listTimelines(it.archive.reader()), {});
  const parts = await readState(end, (all) => Readable.from(all).toArray());
  t.equal(parts.at(-1).value.at, parseSegment(it.names('/log/').at(-1) ?? '')?.last.time);
});

t.test('a lease that expired long ago is restored as it was at the target', async (t) => {
  const it = await ArchivedCluster.start();
  await it.write((request) => ({
    $case: 'grantLease',
    value: { id: '7', ttlSeconds: 2, request },
  }));
  const revision = await it.put('held', 'x', '7');
  await it.until(() => it.cluster.ghost.revision > revision);
  await it.archived();
  const before = await it.archive.restore({ revision });
  t.strictSame([before.leases, before.keys['held']?.lease], [{ 7: 2 }, '7']);
  const after = await it.archive.restore();
  t.strictSame([after.leases, after.keys], [{}, {}]);
});

t.test('of two timelines none is chosen silently', async (t) => {
  const [it, drill] = [await abc(), await ArchivedCluster.start({ seed: 2 })];
  await drill.ship('drill');
  const { name } = await drill.timeline();
  it.receive(drill);
  await t.rejects(it.archive.restore(), /2 timelines fit: choose one with --timeline/);
  await t.rejects(it.archive.restore({ timeline: 'x' }), /there is no timeline x/);
  t.equal((await it.archive.restore({ revision: 4 })).count, 3, 'only one has this revision');
  t.equal((await it.archive.restore({ timeline: name.slice(0, 8) })).count, 1);
  t.equal((await it.archive.restore({ clusterId: name.split('-')[0] })).count, 1);
});

t.test('a drill does not stand in for a gap, nor another cluster for the own one', async (t) => {
  const [it, drill] = [await abc({ snapshotEntries: 3 }), await abc({ seed: 2 })];
  const [own = '', other] = [(await it.timeline()).name, (await drill.timeline()).name];
  await drill.ship('d', 'e');
  await it.until(() => it.names('/end-').length === 2);
  it.archive.objects.delete(it.names('/log/')[1] ?? '');
  it.receive(drill);
  await t.rejects(it.archive.restore({ revision: 3 }), /2 timelines fit/);
  const clusterId = own.split('-')[0];
  await t.rejects(it.archive.restore({ revision: 3, clusterId }), /is in a gap/);
  await t.rejects(it.archive.restore({ revision: 6, clusterId }), /another cluster.*--timeline/);
  t.equal((await it.archive.restore({ revision: 6, clusterId, timeline: other })).count, 5);
});

t.test('a missing or damaged segment ends a restore, which names what is whole', async (t) => {
  const it = await abc();
  const second = it.names('/log/')[1] ?? '';
  truncate(it, second);
  await t.rejects(it.archive.restore(), /was truncated.*--to-revision 2$/);
  t.equal((await it.archive.restore({ revision: 2 })).count, 1);
  t.match(await it.archive.damage(), [/was truncated/]);
  it.archive.objects.delete(second);
  await t.rejects(it.archive.restore(), /has a gap after revision 2 .*--to-revision 2$/);
  await t.rejects(it.archive.restore({ revision: 3 }), /is in a gap/);
});

t.test('a segment that disappears during a restore is noticed', async (t) => {
  const it = await abc();
  for (const lost of it.names('/log/')) {
    const objects = new Map(it.archive.objects);
    const located = locate(await listTimelines(it.archive.reader(objects)), {});
    objects.delete(lost);
    const read = readState(located, (parts) => Readable.from(parts).toArray());
    await t.rejects(read, /the archive has lost entry/);
  }
});

t.test('an older snapshot stands in for a damaged one', async (t) => {
  const it = await abc({ snapshotEntries: 2 });
  const pieces = it.names('/snapshots/').filter((name) => name.endsWith('/0'));
  t.equal(pieces.length, 2);
  truncate(it, pieces[1]);
  t.equal((await it.archive.restore()).count, 3);
  truncate(it, pieces[0]);
  await t.rejects(it.archive.restore(), /no older snapshot/);
  t.equal((await it.archive.damage()).length, 2);
});

t.test('the segments of two clones are never mixed', async (t) => {
  const [it, clone] = [await abc(), await ArchivedCluster.start()];
  await clone.ship('x', 'y', 'z', 'more');
  for (const name of clone.names('/log/').slice(0, 3)) clone.archive.objects.delete(name);
  it.receive(clone);
  await t.rejects(it.archive.restore(), /contradicts another one at entry 3: a clone/);
  t.match(await it.archive.damage(), [/a clone/]);
});

t.test('segments that overlap give each entry once', async (t) => {
  const it = await abc();
  const single = new Map(it.archive.objects);
  for (const name of it.names('/log/').slice(1)) it.archive.objects.delete(name);
  it.restart();
  await it.ship('d');
  for (const [name, bytes] of single) it.archive.objects.set(name, bytes);
  t.equal(it.names('/0000000000000002-').length, 2);
  t.match(await it.archive.restore(), { revision: 5, count: 4 });
  t.strictSame(await it.archive.damage(), []);
});
