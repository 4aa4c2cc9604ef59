import { cpSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { conversionCrashes } from '../support/conversion.js';

t.test('a store of 0.1.0 is converted whole, wherever the power fails', async (t) => {
  const dir = join(t.testdir(), 'node-1');
  cpSync('test/fixtures/0.1.0/node-1', dir, { recursive: true });
  const { crashes, faults } = await conversionCrashes(dir);
  t.ok(crashes >= 6, `${crashes} crashes`);
  t.same(faults, []);
});
