import t from 'tap';
import { registryOf, storeLoneGroup } from '../../src/coordinator/lone-group.js';
import { DataFolder } from '../../src/log/directory/data-folder.js';
import { MemoryEngine } from '../../tools/lab/base/memory-engine.js';
import { SeededRandom } from '../../tools/lab/base/seeded-random.js';
import { view } from '../support/views.js';

t.test('a disk that fills up at any write fails the founding of a lone group', async (t) => {
  const full = new Error('the disk is full');
  let writes = 0;
  const found = async (fitting: number): Promise<void> => {
    writes = 0;
    const volume = {
      space: () => ({ freeBytes: 2 ** 30, totalBytes: 2 ** 30 }),
      refusalOf: () => (writes++ < fitting ? undefined : full),
      storeEmptied: () => undefined,
    };
    const folder = await DataFolder.open({
      dir: 'a',
      kind: 'coordinator',
      id: 'a',
      random: new SeededRandom(1),
      openEngine: async () => new MemoryEngine({ volume }),
    });
    await storeLoneGroup(folder, {
      id: 'a',
      address: 'a:1',
      registry: registryOf(view(1, 'a')),
      time: 1,
      removed: [],
    });
  };
  await found(Infinity);
  const needed = writes;
  t.ok(needed >= 2, 'the identity and the log are written');
  for (let fitting = 0; fitting < needed; fitting += 1) await t.rejects(found(fitting), full);
});
