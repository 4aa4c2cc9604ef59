import { randomBytes } from 'node:crypto';
import { readdir, rename, symlink } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { storeBytes } from '../../../src/log/engine/disk-space.js';
import { everything } from '../../../src/log/engine/engine.js';
import { databaseAt } from '../../../src/log/engine/rocks-binding.js';
import { RocksEngine } from '../../../src/log/engine/rocks-engine.js';
import { MemoryEngine } from '../../../tools/lab/base/memory-engine.js';
import { refusal } from '../../support/refusal.js';
import { key } from '../support.js';
import { contract } from './engine-contract.js';
import { engines } from './native-engines.js';

contract('memory', async () => {
  const engine = new MemoryEngine();
  return { engine, reopen: async () => engine.crash({ power: true }) };
});

for (const { name, prepare } of engines) {
  contract(name, async (t) => {
    const dir = t.testdir();
    await prepare(dir);
    return { engine: await RocksEngine.open(dir), reopen: () => RocksEngine.open(dir) };
  });

  t.test(`${name}: a folder that is open is refused, by name`, async (t) => {
    const dir = t.testdir();
    await prepare(dir);
    const engine = await RocksEngine.open(dir);
    await t.rejects(RocksEngine.open(dir), refusal('BAD_REQUEST', { dir }));
    await t.rejects(RocksEngine.open(dir), { message: new RegExp(`${dir} is in use`) });
    await engine.write([{ type: 'put', key: key('a'), value: key('1') }], { sync: true });
    t.same(await engine.get(key('a')), key('1'), 'who has it keeps it');
    await engine.close();
    const again = await RocksEngine.open(dir);
    t.same(await again.get(key('a')), key('1'));
    await again.close();
  });
}

t.test('RocksDB: no write repeats or loses a part of another write', async (t) => {
  const engine = await RocksEngine.open(t.testdir());
  const put = (name: string, value: Uint8Array) =>
    engine.write([{ type: 'put', key: new Uint8Array(key(name)), value }], { sync: false });
  const large = randomBytes(5 << 20);
  await put('a', key('small'));
  // A write of this size goes past the batch that is used again.
  await put('a', large);
  await Promise.all([put('b', key('1')), put('c', key('2')), put('d', new Uint8Array(0))]);
  t.ok(large.equals((await engine.get(key('a'))) ?? key('')));
  t.same(await engine.get(key('b')), key('1'));
  t.same(await engine.get(key('c')), key('2'));
  t.equal((await engine.get(key('d')))?.length, 0);
  await engine.close();
  await t.rejects(put('e', key('3')), 'a closed store takes no write');
});

t.test('RocksDB: what can not be read now can be read later, and is no damage', async (t) => {
  const dir = t.testdir();
  const store = join(dir, 'store');
  let engine = await RocksEngine.open(dir);
  await engine.write([{ type: 'put', key: key('a'), value: key('1') }], { sync: true });
  await engine.close();
  // Opening the store again moves the write-ahead log to a table.
  await (await RocksEngine.open(dir)).close();
  const like = async (name: RegExp): Promise<string> =>
    (await readdir(store)).find((file) => name.test(file)) ?? '';
  const table = await like(/\.sst$/);
  /** The system refuses to open the file, as for want of a file handle, though the file is there. */
  const block = async (file: string): Promise<() => Promise<void>> => {
    const aside = join(dir, file);
    await rename(join(store, file), aside);
    await symlink(file, join(store, file));
    return () => rename(aside, join(store, file));
  };

  const free = await block(await like(/^MANIFEST/));
  await t.rejects(RocksEngine.open(dir), refusal('INTERNAL', { dir }));
  await free();

  const give = await block(table);
  await t.rejects(RocksEngine.open(dir), refusal('INTERNAL', { dir }));
  await give();
  engine = await RocksEngine.open(dir);
  t.same(await engine.get(key('a')), key('1'));
  await engine.close();

  await rename(join(store, table), join(dir, table));
  await t.rejects(RocksEngine.open(dir), refusal('CORRUPT'), 'a table that is gone');
});

t.test('memory: a power cut takes what was not synced, a kill takes nothing', async (t) => {
  for (const power of [true, false]) {
    const engine = new MemoryEngine();
    await engine.write([{ type: 'put', key: key('a'), value: key('1') }], { sync: true });
    await engine.write([{ type: 'put', key: key('a'), value: key('2') }], { sync: false });
    t.same(await engine.get(key('a')), key('2'));
    const left = engine.crash({ power });
    t.same(await left.get(key('a')), key(power ? '1' : '2'), `power: ${power}`);
  }
});

t.test('memory: a sync carries what was written before it', async (t) => {
  const engine = new MemoryEngine();
  await engine.write([{ type: 'put', key: key('a'), value: key('1') }], { sync: false });
  await engine.write([], { sync: true });
  t.same(await engine.crash({ power: true }).get(key('a')), key('1'));
});

t.test('memory: a disk that ignores syncs keeps nothing', async (t) => {
  const engine = new MemoryEngine({ ignoreSync: true });
  await engine.write([{ type: 'put', key: key('a'), value: key('1') }], { sync: true });
  t.equal(await engine.crash({ power: true }).get(key('a')), undefined);
});

for (const { name, prepare } of engines) {
  t.test(`${name}: reclaiming gives the disk back what deleted records had`, async (t) => {
    const dir = t.testdir();
    await prepare(dir);
    const engine = await RocksEngine.open(dir);
    const keys = Array.from({ length: 500 }, (_, i) => key(`a${i}`));
    const puts = keys.map((of) => ({ type: 'put', key: of, value: randomBytes(1_000) }) as const);
    await engine.write([...puts, { type: 'put', key: key('b'), value: key('1') }], { sync: true });
    const range = { gte: key('a'), lt: key('b') };
    await engine.reclaim(range);
    const before = engine.property('rocksdb.total-sst-files-size');
    await engine.write(
      keys.map((of) => ({ type: 'del', key: of }) as const),
      { sync: true },
    );
    await engine.reclaim(range);
    t.ok(engine.property('rocksdb.total-sst-files-size') < before / 10);
    t.same(await engine.get(key('b')), key('1'));
    await engine.close();
  });
}

for (const { name, prepare } of engines) {
  t.test(`${name}: a long scan has each record once, and may end at any page`, async (t) => {
    const dir = t.testdir();
    await prepare(dir);
    const engine = await RocksEngine.open(dir);
    const names = Array.from({ length: 60 }, (_, i) => `a${100 + i}`);
    const value = randomBytes(100_000);
    await engine.write(
      names.map((of) => ({ type: 'put', key: key(of), value })),
      { sync: true },
    );
    for (const wanted of [1, 30, 45, 60]) {
      const seen = [];
      for await (const [of] of engine.scan({ gte: key('a'), lt: key('b') })) {
        if (seen.push(Buffer.from(of).toString()) === wanted) break;
      }
      t.same(seen, names.slice(0, wanted));
    }
    await engine.close();
    // The folder would still be locked if a scan had not ended.
    await (await RocksEngine.open(dir)).close();
  });
}

t.test('RocksDB: reclaiming waits for an iterator that is slow to end', async (t) => {
  const dir = t.testdir();
  const engine = await RocksEngine.open(dir);
  const binding = Object.getPrototypeOf(databaseAt(join(dir, 'store')));
  const { iterator, compactRange } = binding;
  let end = (): void => undefined;
  t.capture(binding, 'iterator', function (this: unknown, options: unknown) {
    const opened = iterator.call(this, options);
    const ownEnd = opened.end.bind(opened);
    opened.end = (ended: unknown) => {
      end = () => ownEnd(ended);
    };
    return opened;
  });
  const compactions = t.capture(binding, 'compactRange', compactRange);
  await engine.write([{ type: 'put', key: key('a'), value: randomBytes(1 << 20) }], { sync: true });
  for await (const _ of engine.pages(everything));
  await engine.write([{ type: 'del', key: key('a') }], { sync: true });
  const reclaimed = engine.reclaim(everything);
  await engine.get(key('a'));
  t.equal(compactions().length, 0);
  end();
  await reclaimed;
  await engine.close();
  t.ok(storeBytes(dir) < 1 << 20);
});
