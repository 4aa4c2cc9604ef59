import { mkdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { watchFolder } from '../../../src/log/directory/folder-watch.js';
import { ManualClock } from '../../support/manual-clock.js';

t.test('files that are deleted, or replaced by another disk, are missed once', async (t) => {
  const losses: Readonly<Record<string, (dir: string) => void>> = {
    'the folder is deleted': (dir) => rmSync(dir, { recursive: true }),
    'its files are deleted': (dir) => rmSync(join(dir, 'store/CURRENT')),
    'another one is in its place': (dir) => {
      renameSync(join(dir, 'store'), join(dir, 'old'));
      mkdirSync(join(dir, 'store'));
      writeFileSync(join(dir, 'store/CURRENT'), '');
    },
  };
  for (const [name, lose] of Object.entries(losses)) {
    const dir = t.testdir({ store: { CURRENT: '' } });
    const clock = new ManualClock();
    let missed = 0;
    watchFolder(dir, clock, () => {
      missed += 1;
    });
    await look(clock);
    t.equal(missed, 0, name);
    lose(dir);
    while (missed === 0) await look(clock);
    t.equal(clock.timers, 0, name);
  }
});

/** Time for a look, and a turn of the event loop for the answer of the file system. */
async function look(clock: ManualClock): Promise<void> {
  await clock.pass(5_000);
  await new Promise((resolve) => setImmediate(resolve));
}
