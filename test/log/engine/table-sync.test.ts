import { randomBytes } from 'node:crypto';
import { appendFileSync, readlinkSync } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { basename, join } from 'node:path';
import t, { type Test } from 'tap';
import { everything, put } from '../../../src/log/engine/engine.js';
import { RocksEngine } from '../../../src/log/engine/rocks-engine.js';
import { TableSync } from '../../../src/log/engine/table-sync.js';

/** Returns a function that takes the names of the files that Node has synced. */
async function watchSyncs(t: Test, error?: Error) {
  const handle = await open('.');
  await handle.close();
  const names: string[] = [];
  t.capture(Object.getPrototypeOf(handle), 'sync', async function (this: FileHandle) {
    names.push(basename(readlinkSync(`/proc/self/fd/${this.fd}`)));
    if (error) throw error;
  });
  return () => names.splice(0);
}

t.test('the newest tables are synced whenever they have grown', async (t) => {
  const dir = t.testdir();
  const synced = await watchSyncs(t);
  const grow = (name: string, bytes = 1 << 20) =>
    appendFileSync(join(dir, name), Buffer.alloc(bytes));
  for (const name of ['7.sst', '8.sst', '9.sst', '10.sst', '11.sst', '12.log']) grow(name);
  let isWriting = false;
  const tables = new TableSync(dir, () => isWriting);
  t.equal(tables.poll(0), undefined, 'RocksDB is idle');
  isWriting = true;
  const pass = tables.poll(100);
  t.equal(tables.poll(200), undefined, 'one pass at a time');
  await pass;
  t.same(synced(), ['8.sst', '9.sst', '10.sst', '11.sst']);
  grow('9.sst');
  grow('11.sst', 100);
  await tables.poll(300);
  t.same(synced(), ['9.sst']);
  t.equal(tables.poll(301), undefined, 'not at each write');
});

t.test('a store that was removed meanwhile is no error', async (t) => {
  t.equal(await new TableSync(join(t.testdir(), 'gone'), () => true).poll(0), undefined);
});

t.test('a failed sync names a full quota, for which Node has no words', async (t) => {
  const dir = t.testdir({ '7.sst': Buffer.alloc(1 << 20) });
  const error = new Error('Unknown system error -122, fsync');
  await watchSyncs(t, Object.assign(error, { syscall: 'fsync', errno: -122 }));
  await t.rejects(async () => new TableSync(dir, () => true).poll(0), /Disk quota exceeded/);
});

t.test('a store takes no write after a failed sync of a table', async (t) => {
  const engine = await RocksEngine.open(t.testdir());
  await watchSyncs(t, Object.assign(new Error('EIO: i/o error, fsync'), { syscall: 'fsync' }));
  const write = (bytes: number) =>
    engine.write([put(Buffer.from(`a${randomBytes(8).toString('hex')}`), randomBytes(bytes))], {
      sync: true,
    });
  const writeBesideCompactions = async () => {
    for (let round = 0; round < 30; round += 1) {
      await write(4 << 20);
      let isDone = false;
      void engine.reclaim(everything).then(() => (isDone = true));
      while (!isDone) await write(1);
    }
  };
  await t.rejects(writeBesideCompactions(), /EIO: i\/o error, fsync/);
  await t.rejects(write(1), /EIO/);
  await engine.close();
});
