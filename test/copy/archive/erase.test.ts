import assert from 'node:assert/strict';
import t from 'tap';
import { eraseBefore } from '../../../src/copy/archive/erase.js';
import { listTimelines } from '../../../src/copy/archive/locate.js';
import { ArchivedCluster } from './archived-cluster.js';

t.test('an erasure keeps the snapshots that another one writes meanwhile', async (t) => {
  const it = await ArchivedCluster.start();
  const objects = new Map(it.archive.objects);
  const [timeline] = await listTimelines(it.archive.reader(objects));
  const snapshot = timeline?.complete[0];
  assert(timeline !== undefined && snapshot !== undefined);
  const folderOf = (index: number, unique: string) =>
    snapshot.folder.replace(
      /\d{16}(-\d+-\d+-)\w+\/$/,
      `${`${index}`.padStart(16, '0')}$1${unique}/`,
    );
  const [former, same, later] = [
    folderOf(snapshot.index, 'aa'),
    folderOf(snapshot.index, 'bb'),
    folderOf(snapshot.index + 1, 'cc'),
  ];
  for (const folder of [former, same, later]) objects.set(`${folder}0`, Buffer.from('piece'));

  t.same(await eraseBefore(timeline, { snapshot, archivedIndex: 0, earlier: [former] }), []);
  t.same(
    [former, snapshot.folder, same, later].map((folder) => objects.has(`${folder}0`)),
    [false, true, true, true],
  );
});
