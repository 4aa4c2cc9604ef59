import t from 'tap';
import { KeychainError } from '../../../src/base/errors.js';
import { changesAlong, type WantedChanges } from '../../../src/copy/archive/changes.js';
import { type Leg, lineageOf } from '../../../src/copy/archive/lineage.js';
import { listTimelines } from '../../../src/copy/archive/locate.js';
import { versionsAlong } from '../../../src/copy/archive/versions.js';
import { KeySelection } from '../../../src/model/operations/key-selection.js';
import { SeededRandom } from '../../../tools/lab/base/seeded-random.js';
import { SimArchive } from '../../../tools/lab/sim/archive.js';
import { ArchiveLife } from '../../../tools/lab/sim/archive-life.js';
import { LostQuorum } from '../../../tools/lab/sim/lost-quorum.js';
import { Script } from '../../../tools/lab/sim/script.js';
import { ArchivedCluster } from './archived-cluster.js';

/** Of the timeline with the highest revision. */
async function legsIn(archive: SimArchive): Promise<readonly Leg[]> {
  const all = await listTimelines(archive.reader().with({ concurrency: 1 }));
  const [last] = all.toSorted((a, b) => (b.end?.revision ?? 0) - (a.end?.revision ?? 0));
  return last === undefined ? [] : lineageOf(last, all);
}

/** The values that a feed gets, and the error that ends it. */
async function feed(archive: SimArchive, wanted: Partial<WantedChanges> = {}) {
  const legs = await legsIn(archive);
  const through = legs.at(-1)?.timeline.end?.revision ?? 0;
  const all = { keys: KeySelection.all, after: 0, through, isAudit: true, ...wanted };
  const values: string[] = [];
  try {
    for await (const { changes } of changesAlong(legs, all))
      values.push(...changes.map(({ value }) => `${Buffer.from(value)}`));
    return { values: values.join(), message: '', next: 0 };
  } catch (thrown) {
    const { message, metadata } = KeychainError.from(thrown);
    return { values: values.join(), message, next: Number(metadata['historyFrom']) };
  }
}

async function versions(archive: SimArchive, key: string) {
  const legs = await legsIn(archive);
  const wanted = { key: Buffer.from(key), through: legs.at(-1)?.timeline.end?.revision ?? 0 };
  const notices: string[] = [];
  const found = await Array.fromAsync(versionsAlong(legs, wanted, (text) => notices.push(text)));
  return { values: found.map(({ value }) => Buffer.from(value)).join(), notices };
}

t.test('a feed names a lost or damaged segment, and where it can go on', async (t) => {
  const it = await ArchivedCluster.start();
  await it.ship('a', 'b', 'c', 'd');
  const { archive } = it;
  t.strictSame(await feed(archive), { values: 'a,b,c,d', message: '', next: 0 });
  t.equal((await feed(archive, { after: 2, through: 4 })).values, 'b,c');
  const [, second = '', , last = ''] = it.names('/log/').slice(-4);
  it.archive.objects.set(second, Buffer.from('damaged'));
  t.match(await feed(archive), {
    values: /^a$/,
    message: /lacks revision 3: .*no valid header/,
    next: 4,
  });
  it.archive.objects.delete(second);
  t.match(await feed(archive), {
    values: /^a$/,
    message: /has a gap, and lacks revision 3$/,
    next: 4,
  });
  t.equal((await feed(archive, { after: 3 })).values, 'c,d');
  t.match(await versions(archive, 'a'), { values: 'a', notices: [/lacks revision 3/] });

  t.equal((await feed(archive, { after: 4, through: 9 })).message, '', 'the rest may still come');
  await it.pass(30_000);
  it.archive.objects.delete(last);
  t.match(await feed(archive, { after: 4, through: 5 }), { message: /lacks revision 5$/, next: 6 });
});

t.test('the versions of a key are found without the segments between them', async (t) => {
  const it = await ArchivedCluster.start();
  for (const value of ['1', '2', '3']) {
    await it.put('key', value);
    await it.ship(...'abcd');
  }
  await it.put('key', '4');
  await it.archived();
  const unneeded = it.names('/log/').slice(-3, -1);
  for (const name of unneeded) it.archive.objects.set(name, Buffer.from('damaged'));
  const { archive } = it;
  t.strictSame(await versions(archive, 'key'), { values: '4,3,2,1', notices: [] });
});

t.test('a feed follows a restore, unless that went back', async (t) => {
  const life = new ArchiveLife(new SeededRandom(1), 1, 60_000);
  await life.begin();
  const { archive } = life;
  await life.meet('loss');
  t.strictSame(await feed(archive), { values: 'value 0,value 1', message: '', next: 0 });
  t.strictSame(await versions(archive, 'key'), { values: 'value 1,value 0', notices: [] });
  t.match(await feed(archive, { after: 3 }), {
    message: /went back to revision 2, and gave up revision 3$/,
  });

  await life.meet('missing mount');
  const revision = (await legsIn(archive)).at(-1)?.timeline.end?.revision ?? 0;
  await life.lose({ revision: revision - 1, timeline: life.timeline });
  const stopped = await feed(archive, { through: 2 ** 50 });
  t.match(stopped.message, `gave up revision ${revision}, which --timeline`);
  t.strictSame(await feed(archive, { isAudit: false }), { ...stopped, message: '', next: 0 });
  t.equal((await feed(archive, { after: stopped.next - 1, through: 2 ** 50 })).message, '');
});

t.test('the bump of a recovery is no gap', async (t) => {
  const archive = new SimArchive(new SeededRandom(1));
  const world = new Script(1, { archive, compaction: {} });
  await world.begin();
  // A write that the archive lacks would be a gap.
  await world.clients.disconnect();
  await world.done('the first timeline is written', archive.caughtUp(world));
  await new LostQuorum(world, world.clients).strike({ mayLag: false });
  await world.done('the second timeline is written', archive.caughtUp(world));
  const [parent, child] = await legsIn(archive);
  t.match(parent?.fork, { isSeamless: true });
  t.ok((child?.timeline.end?.revision ?? 0) > 2 ** 30);
  const after = parent?.timeline.spans[0]?.from.revision ?? 0;
  t.equal((await feed(archive, { after, isAudit: false })).message, '');
});
