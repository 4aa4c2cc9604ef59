import { mkdirSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { copiesIn, deleteCopy, setAside } from '../../../src/log/directory/set-aside.js';
import { markToRestore } from '../../../src/log/engine/open-database.js';
import { RocksEngine } from '../../../src/log/engine/rocks-engine.js';

const record = { reason: 'outdated', why: 'a test', at: 1, clusterId: 'ab', lineage: 2 } as const;
const key = (text: string): Buffer => Buffer.from(text);

t.test('a store that is emptied was set aside before, whole', async (t) => {
  const dir = t.testdir();
  mkdirSync(join(dir, 'set-aside'));
  writeFileSync(join(dir, 'set-aside/earlier'), 'an earlier copy');
  // A store that is opened again has a table besides its write-ahead log.
  let engine = await RocksEngine.open(dir);
  await engine.write([{ type: 'put', key: key('in a table'), value: key('1') }], { sync: true });
  await engine.close();
  engine = await RocksEngine.open(dir);
  await engine.write([{ type: 'put', key: key('in the log'), value: key('2') }], { sync: true });
  const { dir: kept } = await setAside(dir, record);
  const deletions = ['in a table', 'in the log'].map((each) => ({
    type: 'del' as const,
    key: key(each),
  }));
  await engine.write(deletions, { sync: true });
  await engine.close();
  const copy = await RocksEngine.open(kept);
  t.same(await copy.get(key('in a table')), key('1'));
  t.same(await copy.get(key('in the log')), key('2'));
  await copy.close();
  const emptied = await RocksEngine.open(dir);
  t.equal(await emptied.get(key('in a table')), undefined);
  await emptied.close();
});

t.test('every file of a copy is fsynced before the store may be emptied', async (t) => {
  const dir = t.testdir();
  const engine = await RocksEngine.open(dir);
  await engine.write([{ type: 'put', key: key('in the log'), value: key('1') }], { sync: true });
  const handle = await open(dir);
  await handle.close();
  const methods: FileHandle = Object.getPrototypeOf(handle);
  const { sync } = methods;
  const synced = new Set<number>();
  t.capture(methods, 'sync', async function (this: FileHandle) {
    synced.add((await this.stat()).ino);
    await sync.call(this);
  });
  const store = join((await setAside(dir, record)).dir, 'store');
  const unsynced = readdirSync(store).filter((name) => {
    const { ino, nlink } = statSync(join(store, name));
    return nlink === 1 && !synced.has(ino);
  });
  t.same(unsynced, []);
  await engine.close();
});

t.test('a copy has its record, and replaces no other', async (t) => {
  const dir = t.testdir({
    'set-aside': { damaged: '' },
    'set-aside-2': { 'quarantine.json': '{"rea' },
  });
  const engine = await RocksEngine.open(dir);
  t.teardown(() => engine.close());
  for (const number of [3, 4, 5])
    t.equal((await setAside(dir, record)).dir, join(dir, `set-aside-${number}`));
  await deleteCopy(join(dir, 'set-aside-4'));
  rmSync(join(dir, 'set-aside-5/store/CURRENT'));
  const [old, torn, intact, partial] = await copiesIn(dir);
  t.match(old, { reason: 'damaged', lineage: undefined }, 'as 0.4.0 has marked it');
  t.match(torn, { reason: 'unknown' });
  t.match(intact, record);
  t.match(partial, { dir: /-5$/, reason: 'damaged' }, 'a deletion was interrupted');
});

t.test('a copy becomes the store again at the next opening', async (t) => {
  const dir = t.testdir();
  let engine = await RocksEngine.open(dir);
  await engine.write([{ type: 'put', key: key('old'), value: key('1') }], { sync: true });
  engine.writeHighWater(key('old'));
  const copy = await setAside(dir, record);
  await engine.clear([{ type: 'put', key: key('new'), value: key('2') }]);
  engine.writeHighWater(key('new'));
  await engine.close();
  await markToRestore(dir, copy.dir);
  engine = await RocksEngine.open(dir);
  t.same([await engine.get(key('old')), await engine.get(key('new'))], [key('1'), undefined]);
  t.same(await engine.readHighWater(), key('old'));
  t.same(readdirSync(dir).sort(), ['high-water', 'store']);
  await engine.close();
});
