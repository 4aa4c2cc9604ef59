import t from 'tap';
import { noBytes } from '../../../src/base/bytes.js';
import type { Archive } from '../../../src/copy/archive/archive.js';
import { markerOf, segmentOf, snapshotFolder } from '../../../src/copy/archive/layout.js';
import { listTimelines, locate, type Target } from '../../../src/copy/archive/locate.js';
import { type RestoreTarget, restoreWith } from '../../../src/copy/archive/restore.js';
import { noKeys } from '../../../src/copy/archive/timeline.js';
import { TimelineMarker } from '../../../src/gen/keychaindb/v1/archive.js';
import { SeededRandom } from '../../../tools/lab/base/seeded-random.js';
import { SimArchive } from '../../../tools/lab/sim/archive.js';

const hourMs = 3_600_000;

interface Sketch extends Partial<TimelineMarker> {
  /** Of its snapshot, and of each later entry. An entry's revision is its hour. */
  readonly hours: readonly number[];
}

/** The choice of a timeline depends only on names and markers, so all other objects are empty. */
async function archiveOf(timelines: Record<string, Sketch>): Promise<Archive> {
  const archive = new SimArchive(new SeededRandom(1)).reader();
  const put = (name: string, body: Uint8Array = noBytes) =>
    archive.put({ name, recordLevel: 0, body }, noKeys);
  for (const [name, { hours, ...marker }] of Object.entries(timelines)) {
    await put(
      markerOf(name),
      TimelineMarker.encode({ ...TimelineMarker.decode(noBytes), ...marker }).finish(),
    );
    for (const [at, hour] of hours.entries()) {
      const point = { index: at + 1, revision: hour, time: hour * hourMs };
      const folder = snapshotFolder(name, point, Buffer.of(0));
      const objects =
        at > 0 ? [segmentOf(name, point, point).name] : [`${folder}0`, `${folder}end-1`];
      for (const object of objects) await put(object);
    }
  }
  return archive.with({ keys: noKeys });
}

/** Restored from the third entry of a-0. */
function originAt(hour: number, flags = ''): TimelineMarker['origin'] {
  return {
    parent: 'a-0',
    fork: { index: 3, revision: 3, time: 3 * hourMs },
    restoredAt: hour * hourMs,
    flags,
  };
}

async function chosen(archive: Archive, target: Target): Promise<string> {
  return locate(await listTimelines(archive), target).timeline.name;
}

const lost = { 'a-0': { hours: [1, 2, 3] } };

t.test('a restoring machine whose clock is ahead does not hide the new timeline', async (t) => {
  const child = { origin: originAt(28), seen: ['a-0'] };
  const archive = await archiveOf({ ...lost, 'b-0': { ...child, hours: [3, 5, 7] } });
  t.equal(await chosen(archive, { time: 6 * hourMs }), 'b-0');
  t.equal(await chosen(archive, { time: 6 * hourMs, clusterId: 'b' }), 'b-0');
  t.equal(await chosen(archive, { time: 4 * hourMs }), 'a-0');
  const stepped = await archiveOf({
    ...lost,
    'b-0': { ...child, hours: [3, 5, 7], clockOffsetMs: 2 * hourMs },
  });
  t.equal(await chosen(stepped, { time: 6 * hourMs }), 'b-0');
  const expired = await archiveOf({
    ...lost,
    'b-0': { ...child, hours: [8, 9], firstWriteAt: 5 * hourMs },
  });
  await t.rejects(chosen(expired, { time: 6 * hourMs }), /Timeline b-0 .* has revision 8 /);
});

t.test('a drill does not stand in for the expired states of its sibling', async (t) => {
  const archive = await archiveOf({
    ...lost,
    'b-0': { origin: originAt(4), seen: ['a-0', 'd-0'], hours: [20, 21] },
    'd-0': { origin: originAt(5), seen: ['a-0', 'b-0'], hours: [3, 6, 8] },
  });
  await t.rejects(chosen(archive, { time: 7 * hourMs }), /2 timelines fit/);
  t.equal(await chosen(archive, { time: 7 * hourMs, timeline: 'd' }), 'd-0');
  t.equal(await chosen(archive, { time: 2 * hourMs }), 'a-0');
});

t.test('flags are outdated by a descendant that outlived their timeline', async (t) => {
  const restore = async (parentEnd: number, target: RestoreTarget) => {
    const archive = await archiveOf({
      'a-0': { hours: [1, 2, 3, 4], seen: ['b-0'], completeAt: parentEnd * hourMs },
      'b-0': { origin: originAt(5, '3'), seen: ['a-0'], hours: [5, 6, 8] },
    });
    return restoreWith(archive, target, async () => 'restored');
  };
  for (const target of [
    { flag: '3', revision: 3 },
    { flag: 'latest', timeline: 'a' },
  ]) {
    await t.rejects(restore(5, target), /left from an earlier restore: timeline b-0/);
    t.equal(await restore(9, target), 'restored', 'a drill that ended first outdates nothing');
  }
  t.equal(await restore(5, { flag: '4', revision: 4, timeline: 'a' }), 'restored', 'new and exact');
});
