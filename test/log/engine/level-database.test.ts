import { spawnSync } from 'node:child_process';
import { readdirSync, readFileSync, renameSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { setAside } from '../../../src/log/directory/set-aside.js';
import { isLevelStore, prepareLevelStore } from '../../../src/log/engine/level-files.js';
import { RocksEngine } from '../../../src/log/engine/rocks-engine.js';
import { refusal } from '../../support/refusal.js';
import { key } from '../support.js';

/** Opens the store in another process that finds no binary of RocksDB. */
function openWithoutRocks(dir: string): string {
  const program = fileURLToPath(new URL('./read-store.js', import.meta.url));
  const env = { ...process.env, '@SALTO_IO/ROCKSDB_PREBUILD': dir };
  return spawnSync(process.execPath, [program, dir], { env, encoding: 'utf8' }).stdout;
}

function contentOf(dir: string): unknown {
  const store = join(dir, 'store');
  return readdirSync(store).map((name) => [name, readFileSync(join(store, name), 'hex')]);
}

async function written(dir: string): Promise<RocksEngine> {
  await prepareLevelStore(join(dir, 'store'));
  const engine = await RocksEngine.open(dir);
  await engine.write([{ type: 'put', key: key('a'), value: key('1') }], { sync: true });
  return engine;
}

t.test('without RocksDB a new store gets LevelDB, and keeps it on any machine', async (t) => {
  const dir = t.testdir();
  t.match(openWithoutRocks(dir), /^0 blocks/);
  t.ok(isLevelStore(join(dir, 'store')));
  await (await RocksEngine.open(dir)).close();
  t.notOk(readdirSync(join(dir, 'store')).includes('IDENTITY'), 'RocksDB has not opened it');
});

t.test('a machine without RocksDB refuses a store of RocksDB, and changes no byte', async (t) => {
  const dir = t.testdir();
  await (await RocksEngine.open(dir)).close();
  const before = contentOf(dir);
  t.match(openWithoutRocks(dir), /^BAD_REQUEST .* was made by RocksDB/);
  t.same(contentOf(dir), before);
});

t.test('a machine without RocksDB sees that a store of RocksDB is in use', async (t) => {
  const dir = t.testdir();
  const engine = await RocksEngine.open(dir);
  const before = readdirSync(dir);
  t.match(openWithoutRocks(dir), /^BAD_REQUEST .* is in use by another process/);
  t.same(readdirSync(dir), before);
  await engine.close();
});

t.test('a reader beside the writer sees one moment, and leaves no file behind', async (t) => {
  const dir = t.testdir({ temporary: {} });
  const writer = await written(dir);
  for (const temporary of ['temporary', 'absent']) {
    process.env['TMPDIR'] = join(dir, temporary);
    const before = contentOf(dir);
    const reader = await RocksEngine.open(dir, { readOnly: true });
    t.same(contentOf(dir), before);
    await writer.write([{ type: 'put', key: key(temporary), value: key('2') }], { sync: true });
    await writer.reclaim({ gte: key('a'), lt: key('z') });
    t.same([await reader.get(key('a')), await reader.get(key(temporary))], [key('1'), undefined]);
    await reader.close();
    t.same([readdirSync(dir), readdirSync(join(dir, 'temporary'))], [['store', 'temporary'], []]);
  }
  await writer.close();
});

t.test('a second process is refused, also after the store was set aside', async (t) => {
  const dir = t.testdir();
  const engine = await written(dir);
  const kept = await RocksEngine.open(
    (await setAside(dir, { reason: 'outdated', why: '', at: 1 })).dir,
    { readOnly: true },
  );
  t.same(await kept.get(key('a')), key('1'));
  await kept.close();
  t.match(openWithoutRocks(dir), /^BAD_REQUEST .* is in use by another process/);
  await engine.close();
});

t.test('a write-ahead log that can not be opened now is kept for the next start', async (t) => {
  const dir = t.testdir();
  await (await written(dir)).close();
  const log = join(dir, 'store/000003.log');
  renameSync(log, join(dir, 'aside'));
  symlinkSync(log, log);
  await t.rejects(RocksEngine.open(dir), refusal('INTERNAL'));
  renameSync(join(dir, 'aside'), log);
  const engine = await RocksEngine.open(dir);
  t.same(await engine.get(key('a')), key('1'));
  await engine.close();
});

t.test('a full disk is named at a write and at a start', async (t) => {
  const dir = t.testdir();
  const engine = await written(dir);
  // The next table goes to a device that is always full.
  const fill = (): void => symlinkSync('/dev/full', join(dir, 'store/000005.ldb'));
  fill();
  await engine.reclaim({ gte: key('a'), lt: key('b') });
  const write = engine.write([{ type: 'del', key: key('a') }], { sync: true });
  await t.rejects(write, refusal('DISK_FULL', { dir }));
  await engine.close();
  fill();
  await t.rejects(RocksEngine.open(dir), refusal('DISK_FULL', { dir }));
  const again = await RocksEngine.open(dir);
  t.same(await again.get(key('a')), key('1'));
  await again.close();
});
