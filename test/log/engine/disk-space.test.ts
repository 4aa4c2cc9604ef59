import { mkdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { Reserve } from '../../../src/log/engine/disk-space.js';

t.test('the reserve follows the size of the store, but looks only after a write', async (t) => {
  const dir = t.testdir();
  const reserve = new Reserve(dir, 1);
  const grownMebibytes = async (): Promise<number> => {
    await reserve.grow();
    await reserve.grow();
    return statSync(join(dir, 'reserve')).size / 2 ** 20;
  };
  t.equal(await grownMebibytes(), 1);
  mkdirSync(join(dir, 'store'));
  writeFileSync(join(dir, 'store', 'table'), Buffer.alloc(1 << 20));
  t.equal(await grownMebibytes(), 1);
  reserve.releaseFor(100);
  t.equal(await grownMebibytes(), 3);
});
