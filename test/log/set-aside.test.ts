import { existsSync, mkdirSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { RocksEngine } from '../../src/log/rocks-engine.js';
import { copiesIn, dropDamagedCopies, setAside } from '../../src/log/set-aside.js';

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
  const kept = await setAside(dir);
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

t.test('only copies of damaged stores are deleted, and they replace no other copy', async (t) => {
  const dir = t.testdir({ 'set-aside': { tied: '' } });
  const engine = await RocksEngine.open(dir);
  t.equal(await setAside(dir, true), join(dir, 'set-aside-2'));
  t.same(await dropDamagedCopies(dir), [join(dir, 'set-aside-2')]);
  t.same(await copiesIn(dir), [join(dir, 'set-aside')]);
  await engine.close();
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
  const store = join(await setAside(dir), 'store');
  const unsynced = readdirSync(store).filter((name) => {
    const { ino, nlink } = statSync(join(store, name));
    return nlink === 1 && !synced.has(ino);
  });
  t.same(unsynced, []);
  await engine.close();
});

t.test('a copy that waits for an operator outlasts later ones', async (t) => {
  const dir = t.testdir({ 'set-aside': { tied: '' } });
  const engine = await RocksEngine.open(dir);
  for (const number of [2, 3, 4, 4]) t.equal(await setAside(dir), join(dir, `set-aside-${number}`));
  t.ok(existsSync(join(dir, 'set-aside/tied')));
  await engine.close();
});

t.test('a damaged copy is replaced only by one that is at least as large', async (t) => {
  const dir = t.testdir({ 'set-aside': { damaged: '', precious: 'x'.repeat(100_000) } });
  const engine = await RocksEngine.open(dir);
  t.equal(await setAside(dir, true), join(dir, 'set-aside-2'));
  t.equal(await setAside(dir, true), join(dir, 'set-aside-2'));
  t.ok(existsSync(join(dir, 'set-aside/precious')));
  const value = Buffer.alloc(200_000);
  await engine.write([{ type: 'put', key: key('large'), value }], { sync: true });
  t.equal(await setAside(dir, true), join(dir, 'set-aside'));
  t.same(await copiesIn(dir), [join(dir, 'set-aside'), join(dir, 'set-aside-2')]);
  await engine.close();
});
