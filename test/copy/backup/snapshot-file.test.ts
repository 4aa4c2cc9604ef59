import { open, readdir } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { writeSnapshot } from '../../../src/copy/backup/snapshot-file.js';

for (const mebibytes of [10, 20]) {
  t.test(`a backup of ${mebibytes} MiB fails if its first sync does`, async (t) => {
    const dir = t.testdir();
    const handle = await open(dir);
    const errors = [new Error('EIO')];
    t.capture(Object.getPrototypeOf(handle), 'datasync', async () => {
      if (errors.length > 0) throw errors.pop();
    });
    await handle.close();
    const saved = writeSnapshot(join(dir, 'backup'), async (write) => {
      for (let n = 0; n < mebibytes; n += 1)
        await write({ $case: 'keys', value: { put: [], deleted: [Buffer.alloc(1 << 20)] } });
    });
    await t.rejects(saved, /EIO/);
    t.same(await readdir(dir), []);
  });
}
