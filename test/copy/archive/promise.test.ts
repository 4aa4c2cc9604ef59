import t from 'tap';
import { keyUsesOf } from '../../../src/copy/archive/key-uses.js';
import { refuseIfArchiveIsAhead } from '../../../src/copy/archive/later-writes.js';
import { listTimelines } from '../../../src/copy/archive/locate.js';
import { Verification } from '../../../src/copy/archive/verify.js';
import { archiveVitalsIn } from '../../../tools/lab/sim/archive.js';
import { ArchivedCluster } from './archived-cluster.js';

const readBackMs = 1_000;

t.test('damage that a restore would meet brings a new snapshot', async (t) => {
  for (const part of ['/log/', '/snapshots/']) {
    const it = await ArchivedCluster.start({ readBackMs });
    await it.ship('a', 'b', 'c');
    await it.pass(2 * readBackMs);
    it.archive.harm(it.names(part)[1] ?? '', 'damaged', 0);
    await t.rejects(it.archive.restore(), /was truncated, changed/);
    await it.pass(it.archive.promiseMs);
    t.equal((await it.archive.restore()).count, 3);
    it.restart();
    await it.pass(3_000);
    t.match(it.status, { revision: 4, gaps: 1 }, 'the next tail knows it');
  }
});

t.test('a new key brings a snapshot, and a dropped key is named', async (t) => {
  const it = await ArchivedCluster.start({ readBackMs });
  await it.ship('a');
  it.archive.rotateKey({ keepsOld: true });
  const [added, old] = it.archive.keys.keys();
  it.restart();
  await it.until(() => it.names('/end-').length === 2);
  t.match(await keyUsesOf(await it.timeline()), [
    { id: old, before: { revision: 2 } },
    { id: added, before: undefined },
  ]);
  it.archive.rotateKey({ keepsOld: false });
  it.restart();
  await it.ship('b');
  await it.pass(it.archive.promiseMs);
  t.equal((await it.archive.restore()).count, 2);
  t.match(it.status, { revision: 3, missingKey: new RegExp(`${old}|${added}`) });
  t.equal(it.names('/end-').length, 3, 'what another key opens is not deleted');
});

t.test(
  'a missing mount is no empty archive, neither after a restart nor at the next tail',
  async (t) => {
    const it = await ArchivedCluster.start({ nodes: 3, readBackMs });
    await it.ship('a');
    it.archive.isMounted = () => false;
    await it.put('b');
    for (const machine of it.cluster.machines) it.cluster.restart(machine, true);
    await it.put('c');
    await it.until(() => /check its mount/.test(it.status?.error ?? ''));
    t.equal(it.status?.revision, undefined);
    t.equal(it.archive.beneathMount.size, 0);
    it.archive.heal();
    await it.archived();
    t.strictSame((await it.timeline()).gaps, []);
  },
);

t.test('an archive that cannot be read back promises nothing', async (t) => {
  const it = await ArchivedCluster.start({ readBackMs });
  await it.ship('a');
  it.archive.faultOf = (method) => (method === 'put' ? undefined : 'fails');
  await it.pass(it.archive.promiseMs);
  t.equal(it.status?.revision, undefined);
  t.ok((it.status?.lagMs ?? 0) > 3 * readBackMs);
});

t.test('every member checks the archive, and holds the history that it lacks', async (t) => {
  const it = await ArchivedCluster.start({ nodes: 3, readBackMs });
  const others = it.cluster.of('node').filter((place) => place !== it.tail);
  const complaints = () => others.map(({ id }) => archiveVitalsIn(it.cluster, id)?.unreadable);
  it.archive.isMounted = (id) => id !== others[0]?.id;
  await it.pass(it.archive.promiseMs);
  t.match(complaints(), [/all servers must share one folder/, undefined]);
  it.archive.heal();
  await it.until(() => !complaints().some(Boolean));
  it.archive.faultOf = () => 'fails';
  for (const key of 'abcd') await it.put(key).then(() => it.pass(200));
  await it.compact();
  it.cluster.crash(it.tail, false);
  it.archive.heal();
  await it.ship('e');
  t.strictSame((await it.timeline()).gaps, []);
  await it.pass(1_000);
  await it.compact();
  t.ok(
    others.every(({ log }) => (log?.start.index ?? 0) >= 3),
    'then each frees its log',
  );
});

t.test(
  'the retention goes past an undeletable object, and is no damage to a verification',
  async (t) => {
    const it = await ArchivedCluster.start({
      keepMs: 2_000,
      snapshotMs: 1_000,
      retentionMs: 1_000,
    });
    await it.ship('a', 'b');
    const [old, stuck] = [it.names('/0'), [it.names('/log/')[0], it.names('/end-')[0]]];
    it.archive.faultOf = (method, name) =>
      method === 'delete' && stuck.includes(name) ? 'fails' : undefined;
    const checks = (await listTimelines(it.archive.reader(it.archive.objects))).map(
      (each) => new Verification(each),
    );
    await it.ship(...'cdefghijk');
    t.strictSame(
      old.filter((name) => it.archive.objects.has(name)),
      stuck,
    );
    t.match(it.status, { gaps: 0, error: /the archive fails/ });
    await checks[0]?.checkSnapshots(() => undefined);
    await checks[0]?.checkLog(() => undefined);
    await it.pass(2_000);
    t.strictSame([checks[0]?.damage, await it.archive.damage()], [[], []]);
  },
);

t.test('a lost end of the log is not taken for the newest state', async (t) => {
  const it = await ArchivedCluster.start({ readBackMs });
  await it.ship('a', 'b');
  await it.pass(2 * readBackMs);
  it.archive.objects.delete(it.names('/log/').at(-1) ?? '');
  await t.rejects(it.archive.restore(), /accept the loss with --to-revision 2/);
  t.match(await it.archive.damage(), [/missing at the end/]);
});

t.test('an object that the store refuses counts as damaged, until it is read again', async (t) => {
  const it = await ArchivedCluster.start({ readBackMs });
  await it.ship('a', 'b');
  it.archive.isRefused = () => true;
  await it.pass(it.archive.promiseMs);
  t.match(it.status, { revision: undefined, gaps: 0 }, 'a refusal of all objects is an outage');
  const last = it.names('/log/').at(-1);
  it.archive.isRefused = (name) => name === last;
  it.restart();
  await it.until(() => it.status?.gaps === 1 && it.status.revision === 3);
  t.equal((await it.archive.restore()).count, 2);
  it.archive.isRefused = () => false;
  await it.until(() => it.status?.gaps === 0);
  it.archive.isRefused = (name) => name === it.names('/end-').at(-1);
  t.equal((await it.archive.restore()).count, 2, 'an older snapshot stands in');
});

t.test('the loss of the oldest snapshot is a gap, until its states expire', async (t) => {
  const it = await ArchivedCluster.start({ readBackMs, retentionMs: 1_000, keepMs: 10_000 });
  await it.ship('a', 'b');
  for (const name of it.names('/snapshots/')) it.archive.objects.delete(name);
  it.restart();
  await it.pass(it.archive.promiseMs);
  t.match(it.status, { revision: 3, gaps: 1 });
  t.match(await it.archive.damage(), [/oldest snapshot, of revision 1, is lost/]);
  t.equal(it.names('/log/').length, 2, 'its log stays');
  await it.pass(10_000);
  await it.ship('c');
  await it.until(() => it.status?.gaps === 0 && it.names('/log/').length === 1);
  t.strictSame(await it.archive.damage(), []);
});

t.test('a new tail does not go on promising what it has not read', async (t) => {
  const it = await ArchivedCluster.start({ readBackMs: 150, segmentMs: 0 });
  await it.ship('a');
  // Overlapping copies of one segment make a long log.
  const [name = ''] = it.names('/log/');
  const archive = it.archive.reader(it.archive.objects);
  const body = await archive.get(name);
  for (let n = 1_000; n < 1_500; n += 1)
    await archive.put({ name: name.replace(/\d{4}$/, `${n}`), recordLevel: 0, body });
  const unread = new Set(it.names('/log/'));
  it.archive.faultOf = (_, read) => void unread.delete(read);
  it.restart();
  await it.until(() => unread.size < 100);
  t.match(it.status, { revision: undefined, error: /^$/ });
  await it.until(() => it.status?.revision === 2);
  t.equal(unread.size, 0);
});

t.test('R36: a recovery is refused while the archive has later writes, or may have', async (t) => {
  const it = await ArchivedCluster.start();
  await it.ship('a', 'b');
  const archive = it.archive.reader();
  const [timeline] = await it.done(listTimelines(archive));
  const [id = '', lineage] = timeline?.name.split('-') ?? [];
  const view = { clusterId: Buffer.from(id, 'hex'), lineage: Number(lineage) };
  const { index = 0 } = timeline?.end ?? {};
  const use = { url: archive.url, timeline: timeline?.name ?? '', origin: undefined };
  const recover = (index: number, of = view, from = archive) =>
    it.done(refuseIfArchiveIsAhead(from, of, { id: 's3', index, revision: 2 }, use).catch(String));
  t.match(
    await recover(index - 1),
    /reaches revision 3, and the copy of s3 only 2.*archive restore/,
  );
  t.equal(await recover(index), undefined);
  t.equal(await recover(0, { ...view, lineage: 9 }), undefined, 'another timeline');
  const empty = it.archive.reader(new Map());
  t.match(await recover(index, view, empty), /sim lacks all that this cluster has archived.*mount/);
  const kept = { id: 's3', index, revision: 2 };
  await t.resolves(refuseIfArchiveIsAhead(empty, view, kept, undefined), 'a new archive');
  t.capture(
    archive,
    'with',
    () => ({ list: () => Promise.reject(new Error('no route')) }) as never,
  );
  t.match(await recover(index), /can't be read: no route.*without --archive/);
});
