import { randomBytes } from 'node:crypto';
import { readdirSync, rmSync, statSync, truncateSync } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { systemRandom } from '../../../src/base/random.js';
import { formatOfRecords } from '../../../src/base/record-level.js';
import { DataFolder } from '../../../src/log/directory/data-folder.js';
import { setAside } from '../../../src/log/directory/set-aside.js';
import { BlobFolder } from '../../../src/log/engine/blob-folder.js';
import { del, everything, type StorageEngine } from '../../../src/log/engine/engine.js';
import { rangeOfPrefix, versionKey, versionPrefix } from '../../../src/log/engine/keys.js';
import { getChecked, putSealed, unseal } from '../../../src/log/engine/record.js';
import { openEngine } from '../../../src/log/engine/rocks-engine.js';
import { all, key } from '../support.js';
import { engines } from './native-engines.js';

const keyOf = (entry: number) => versionKey(entry, key('k'), false);
const values = Array.from({ length: 300 }, () => randomBytes(10_000));
const puts = values.map((value, at) => putSealed(keyOf(at), value));
const firstHalf = puts.slice(0, 150).map((op) => del(op.key));
const everyFile = { isAll: true, goesOn: () => true };

function filesIn(dir: string) {
  return readdirSync(join(dir, 'store')).filter((name) => name.startsWith('values-'));
}

async function filled(dir: string) {
  const engine = await openEngine(dir);
  engine.allowBlobs?.();
  await engine.write(puts, { sync: true });
  return engine;
}

async function hasValues(engine: StorageEngine, from = 0) {
  const records = await all(engine.scan(rangeOfPrefix(versionPrefix)));
  const scanned = Buffer.concat(records.map(([name, sealed]) => unseal(name, sealed)));
  const got = (await getChecked(engine, keyOf(299))) ?? key('');
  return scanned.equals(Buffer.concat(values.slice(from))) && values[299]?.equals(got);
}

for (const { name, prepare } of engines) {
  t.test(`${name}: values outlast a collection and a restart, and no emptying`, async (t) => {
    const dir = t.testdir();
    await prepare(dir);
    let engine = await filled(dir);
    t.ok(await hasValues(engine));
    await engine.write(firstHalf, { sync: false });
    await engine.collect?.(everyFile);
    await engine.close();
    t.same(filesIn(dir), ['values-000002']);
    t.equal(statSync(join(dir, 'store/values-000002')).size, 150 * 10_004);
    engine = await openEngine(dir);
    t.ok(await hasValues(engine, 150));
    await engine.clear([]);
    t.same([filesIn(dir), engine.blobBytes], [[], 0]);
    engine.allowBlobs?.();
    await engine.load?.(puts);
    await engine.write([], { sync: true });
    await engine.close();
    engine = await openEngine(dir);
    await engine.collect?.(everyFile);
    t.ok(await hasValues(engine), 'a bulk load records its files');
    await engine.close();
  });

  t.test(
    `${name}: a reader and a quarantined copy keep the files that the writer removes`,
    async (t) => {
      const dir = t.testdir();
      await prepare(dir);
      const engine = await filled(dir);
      const reader = await openEngine(dir, { readOnly: true });
      const kept = await setAside(dir, { reason: 'outdated', why: 'a test', at: 1 });
      t.equal(statSync(join(dir, 'store/values-000001')).nlink, 2, 'the copy takes no room');
      await engine.write(firstHalf, { sync: false });
      await engine.collect?.(everyFile);
      t.same(filesIn(dir), ['values-000002']);
      for (const other of [reader, await openEngine(kept.dir)]) {
        await other.verify?.(everything);
        t.ok(await hasValues(other));
        await other.close();
      }
      await engine.close();
    },
  );
}

for (const [how, harm] of [
  ['truncated', (file: string) => truncateSync(file, 2_000_000)],
  ['missing', (file: string) => rmSync(file)],
] as const) {
  t.test(`a blob file that is ${how} is damage, and other values can be read`, async (t) => {
    const dir = t.testdir();
    let engine = await filled(dir);
    await engine.write([putSealed(keyOf(300), key('small')), ...firstHalf], { sync: true });
    await engine.close();
    harm(join(dir, 'store/values-000001'));
    engine = await openEngine(dir);
    const damage = { reason: 'CORRUPT', message: /store\/values-000001 is missing, truncated/ };
    t.match(engine.damage, damage.message);
    await t.rejects(engine.verify?.(everything) ?? Promise.resolve(), damage);
    await engine.collect?.(everyFile);
    t.same(
      filesIn(dir),
      how === 'missing' ? [] : ['values-000001'],
      'a collection leaves it alone',
    );
    await t.rejects(getChecked(engine, keyOf(299)), { message: /a\/299\/k: its checksum/ });
    t.equal(`${await getChecked(engine, keyOf(300))}`, 'small');
    t.equal((await all(engine.scan(rangeOfPrefix(versionPrefix)))).length, 151);
    await engine.close();
  });
}

t.test('a store gets no blob file as long as release 0.4.0 may open it', async (t) => {
  const dir = t.testdir();
  const open = () =>
    DataFolder.open({ dir, kind: 'node', id: 'a', random: systemRandom, openEngine });
  let folder = await open();
  const filesAfterWrite = () => folder.engine.write(puts, { sync: true }).then(() => filesIn(dir));
  await folder.raiseFormat(formatOfRecords(2));
  t.same(await filesAfterWrite(), []);
  await folder.raiseFormat(formatOfRecords(3));
  t.same(await filesAfterWrite(), ['values-000001']);
  await folder.engine.close();
  folder = await open();
  t.same(await filesAfterWrite(), ['values-000001', 'values-000002']);
  await folder.engine.close();
});

t.test(
  'an append of several pieces outlasts short writes, and fails after its last write',
  async (t) => {
    const dir = t.testdir({ other: '' });
    const other = await open(join(dir, 'other'));
    await other.close();
    const { writev } = other;
    const disk = { running: 0, failsAt: -1 };
    async function writeFirst(this: FileHandle, parts: Uint8Array[], position: number) {
      if (position === disk.failsAt) throw new Error('no room');
      disk.running += 1;
      return writev.call(this, parts.slice(0, 1), position).finally(() => (disk.running -= 1));
    }
    t.capture(Object.getPrototypeOf(other), 'writev', writeFirst);
    const folder = new BlobFolder(dir, (_, write) => write());
    const large = Array.from({ length: 7 }, () => randomBytes(1_000_000));
    await folder.append(1, 0, large.slice(0, 1));
    await folder.append(1, 1_000_000, large.slice(1));
    t.ok(Buffer.concat(large).equals(await folder.read(1, 0, 8_000_000)));
    for (const [file, position] of [0, 2 << 20].entries()) {
      disk.failsAt = position;
      await t.rejects(folder.append(2 + file, 0, large), /no room/);
      t.equal(disk.running, 0);
    }
    await folder.close();
  },
);
