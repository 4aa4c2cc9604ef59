import t from 'tap';
import { listTimelines } from '../../../src/copy/archive/locate.js';
import { SeededRandom } from '../../../tools/lab/base/seeded-random.js';
import { SimArchive } from '../../../tools/lab/sim/archive.js';
import { ArchiveLife } from '../../../tools/lab/sim/archive-life.js';
import { LostQuorum } from '../../../tools/lab/sim/lost-quorum.js';
import { Script } from '../../../tools/lab/sim/script.js';

async function begun(): Promise<ArchiveLife> {
  const life = new ArchiveLife(new SeededRandom(1), 1, 60_000);
  await life.begin();
  return life;
}

t.test('a restore follows repeated losses, and asks once a drill has run', async (t) => {
  const life = await begun();
  for (const event of ['loss', 'loss'] as const) await life.meet(event);
  t.equal(await life.valueAt({}), 'value 2');
  t.equal(
    await life.valueAt({ timeline: life.timeline, revision: 2 }),
    'value 0',
    'of an ancestor',
  );
  // Soon after a write, the marker is renewed anyway.
  await life.pass(25_000);
  await life.meet('drill');
  t.match(`${await life.valueAt({})}`, /2 timelines fit.*while that cluster still ran/);
});

t.test('a flag that has restored a revision does not restore it at the next loss', async (t) => {
  const life = await begun();
  const target = { flag: '2', revision: 2 };
  await life.lose(target);
  await life.meet('missing mount');
  await t.rejects(life.lose(target), /left from an earlier restore/);
});

t.test('a recovered cluster names its parent and its fork', async (t) => {
  const archive = new SimArchive(new SeededRandom(1));
  const world = new Script(1, { archive, compaction: {} });
  await world.begin();
  await world.done('the first timeline is written', archive.caughtUp(world));
  // A survivor that is behind the archive is refused.
  await new LostQuorum(world, world.clients).strike({ mayLag: false });
  const timelines = () => listTimelines(archive.reader());
  await world.until('the second timeline is written', async () => (await timelines()).length === 2);
  const all = await timelines();
  const [origin] = all.flatMap(({ marker }) => marker?.origin ?? []);
  t.equal(origin?.parent, all.find(({ marker }) => !marker?.origin)?.name);
  const bump = world.ghost.committed.findIndex(({ revision }) => revision > 2 ** 30);
  t.equal(origin?.fork?.index, bump, 'the fork is the entry before the bump');
});
