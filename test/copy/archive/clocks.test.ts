import assert from 'node:assert/strict';
import t from 'tap';
import { revisionAtTime } from '../../../src/chain/store/entry-of-revision.js';
import { keptFrom } from '../../../src/copy/archive/layout.js';
import { wallStart } from '../../../tools/lab/sim/process.js';
import { ArchivedCluster } from './archived-cluster.js';

const dayMs = 86_400_000;
/** More than the clock of a simulated machine is off. */
const marginMs = 2_700;

/** Writes a key. Returns its revision, and a true time at which that is the newest one. */
async function mark(
  it: ArchivedCluster,
): Promise<{ readonly revision: number; readonly time: number }> {
  const revision = await it.put('key');
  await it.pass(2 * marginMs);
  return { revision, time: wallStart + it.cluster.schedule.now - marginMs };
}

/** What history and the archive answer: a revision, or the text of a refusal. */
async function revisionsAt(
  it: ArchivedCluster,
  time: number,
): Promise<readonly (number | string)[]> {
  const { log, records } = it.tail;
  assert(log !== undefined && records !== undefined);
  return [
    await it.done(revisionAtTime({ log, records }, log.last.index, time).catch(String)),
    await it.archive.restore({ time }).then(({ revision }) => revision, String),
  ];
}

t.test("the head's wrong clock reaches no entry", async (t) => {
  const it = await ArchivedCluster.start({ nodes: 3 });
  it.cluster.named(it.cluster.ghost.decided?.members[0]?.id ?? '').process?.jumpWall(dayMs);
  for (const { revision, time } of [await mark(it), await mark(it)])
    t.strictSame(await revisionsAt(it, time), [revision, revision]);
  t.equal(it.cluster.ghost.committed.length, 2, 'and no step is logged');
});

t.test('times recover with one server, and only the wrong stretch is refused', async (t) => {
  for (const stepMs of [dayMs, -dayMs]) {
    const it = await ArchivedCluster.start();
    const before = await mark(it);
    it.tail.process?.jumpWall(stepMs);
    const during = await mark(it);
    it.tail.process?.jumpWall(-stepMs);
    for (const { revision, time } of [before, await mark(it), await mark(it)])
      t.strictSame(await revisionsAt(it, time), [revision, revision]);
    const refusal = /doubtful stretch.*between the revisions 3 and 4/;
    t.match(await revisionsAt(it, during.time), [refusal, refusal]);
  }
});

t.test('times recover if a restart corrects the clock', async (t) => {
  for (const stepMs of [dayMs, -dayMs]) {
    const it = await ArchivedCluster.start();
    it.tail.process?.jumpWall(stepMs);
    const [during] = [await mark(it), await mark(it)];
    it.restart();
    for (const { revision, time } of [await mark(it), await mark(it)])
      t.strictSame(await revisionsAt(it, time), [revision, revision]);
    t.match(await revisionsAt(it, during.time), [/doubtful|begins/, /doubtful|beginning/]);
  }
});

t.test('a quiet cluster is restored to any time at which its archive was complete', async (t) => {
  const it = await ArchivedCluster.start();
  await it.ship('a');
  await it.pass(45_000);
  t.equal((await it.archive.restore({ time: wallStart + it.cluster.schedule.now })).revision, 2);
  await t.rejects(it.archive.restore({ time: wallStart + dayMs }), /had no word from the cluster/);
});

t.test('a start with a clock that is far ahead does not empty the archive', async (t) => {
  const at = (time: number) => ({ time, index: time, revision: time, folder: '', pieces: 1 });
  const limits = { keepMs: 100, snapshotMs: 10 };
  t.equal(keptFrom([500, 510, 520].map(at), { ...limits, lastAt: 525 }), 425);
  t.equal(keptFrom([500, 510, 520].map(at), { ...limits, lastAt: 9_999 }), 440);
});

t.test('a busy cluster that loses its archive is not taken for a quiet one', async (t) => {
  const it = await ArchivedCluster.start();
  const restoreNow = () => it.archive.restore({ time: wallStart + it.cluster.schedule.now });
  await it.ship('a');
  for (let pauses = 0; pauses < 6; pauses += 1) {
    await it.pass(4_000);
    t.equal((await restoreNow()).revision, 2);
  }
  await it.ship('b', 'c');
  it.archive.faultOf = () => 'fails';
  await it.put('d');
  await it.pass(10_000);
  await t.rejects(restoreNow(), /had no word from the cluster/);
});
