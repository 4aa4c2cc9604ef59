import { mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { systemClock } from '../../../src/base/clock.js';
import { systemRandom } from '../../../src/base/random.js';
import { restoreSnapshot, revisionAfterRestore } from '../../../src/copy/backup/restore.js';
import { statusOf, writeSnapshot } from '../../../src/copy/backup/snapshot-file.js';

const entry = {
  ...{ key: Buffer.from('a'), value: Buffer.from('1'), revision: 5, createRevision: 4, version: 2 },
  lease: undefined,
};

/** A file with one key. @param keys that it says it has */
function save(file: string, keys = 1): Promise<void> {
  return writeSnapshot(file, async (write) => {
    await write({ $case: 'begin', value: { clusterId: Buffer.of(1), version: '1' } });
    await write({ $case: 'keys', value: { put: [entry], deleted: [] } });
    await write({ $case: 'others', value: { leases: [], users: undefined } });
    await write({ $case: 'end', value: { revision: 5, keys, leases: 0, users: 0, at: 1 } });
  });
}

function optionsFor(file: string, dataDir: string) {
  const place = { id: 's1', address: '127.0.0.1:7100' };
  const fatal = (error: unknown): never => {
    throw error;
  };
  return { file, dataDir, ...place, clock: systemClock, random: systemRandom, fatal };
}

t.test('a file has its name only when it is whole, and only its owner reads it', async (t) => {
  const dir = t.testdir();
  const file = join(dir, 'backup');
  await save(file);
  t.equal(statSync(file).mode & 0o777, 0o600);
  t.match(await statusOf(file), { revision: 5, keys: 1, version: '1' });
  const before = readFileSync(file);
  const broken = writeSnapshot(file, async (write) => {
    await write({ $case: 'begin', value: { clusterId: Buffer.of(1), version: '2' } });
    t.equal(readdirSync(dir).length, 2, 'the new one stands beside the old one');
    throw new Error('the cluster is gone');
  });
  await t.rejects(broken, /the cluster is gone/);
  t.same(readdirSync(dir), ['backup']);
  t.same(readFileSync(file), before, 'the older backup is still there');
  await t.rejects(save(join(dir, 'none', 'backup')), { message: /choose another place/ });
});

t.test('a snapshot is restored into an empty folder only', async (t) => {
  const dir = t.testdir({
    full: { data: '' },
    disk: { 'lost+found': {}, restoring: { half: '' } },
  });
  const file = join(dir, 'backup');
  await save(file);
  await t.rejects(restoreSnapshot(optionsFor(file, join(dir, 'full'))), {
    ...{ reason: 'BAD_REQUEST', message: /full is not empty: it has data/ },
  });
  const restored = await restoreSnapshot({
    ...optionsFor(file, join(dir, 'disk')),
    bumpRevision: 9,
  });
  t.match(restored, { revision: 5, newRevision: 14, keys: 1 });
  t.same(readdirSync(join(dir, 'disk')).sort(), ['coordinator', 'lost+found', 'node']);
});

t.test('nothing is left of a restore that fails', async (t) => {
  const dir = t.testdir();
  const [file, target] = [join(dir, 'backup'), join(dir, 'server')];
  mkdirSync(target);
  await save(file, 2);
  await t.rejects(restoreSnapshot(optionsFor(file, target)), {
    ...{ reason: 'CORRUPT', message: /says that it has 2 keys, and it has 1/ },
  });
  writeFileSync(file, readFileSync(file).subarray(0, -3));
  await t.rejects(restoreSnapshot(optionsFor(file, target)), { message: /is cut/ });
  t.same(readdirSync(target), []);
});

t.test('new revisions begin above all that the old cluster can have made since', async (t) => {
  const day = 86_400_000;
  t.ok(revisionAfterRestore(5, day) > 5 + 86_400 * 500_000, 'at 500,000 writes a second');
  t.ok(revisionAfterRestore(5, -day) > 2 ** 30, 'also if the clock went back');
  t.ok(revisionAfterRestore(2 ** 50, 365 * day) < Number.MAX_SAFE_INTEGER);
});
