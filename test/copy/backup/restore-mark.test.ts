import { existsSync, mkdirSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import {
  checkRestore,
  restoreInto,
  watchForRestore,
} from '../../../src/copy/backup/restore-mark.js';

const unfinished = {
  reason: 'BAD_REQUEST',
  message: /has not finished.*run the same restore again/,
};

t.test('no role starts in a directory while a restore into it has not finished', async (t) => {
  const dir = join(t.testdir(), 's1');
  await restoreInto(dir, ['node', 'coordinator'], async (place) => {
    for (const role of ['', 'node', 'coordinator'])
      await t.rejects(checkRestore(join(dir, role)), unfinished);
    for (const role of ['node', 'coordinator']) mkdirSync(join(place, role));
    await t.rejects(checkRestore(dir), unfinished);
  });
  await checkRestore(dir);
  t.same(readdirSync(dir), ['coordinator', 'node']);
});

t.test('a server that waits learns of a restore when that has finished', async (t) => {
  const dir = t.testdir();
  const isRestored = watchForRestore(dir);
  await restoreInto(dir, ['node', 'coordinator'], async (place) => {
    for (const role of ['node', 'coordinator']) mkdirSync(join(place, role));
    t.notOk(isRestored());
  });
  t.ok(isRestored());
  t.notOk(watchForRestore(dir)(), 'a server that starts later has already seen these stores');
});

t.test('a server does not start if the restore of its coordinator has not finished', async (t) => {
  const dir = t.testdir({ node: { store: {} }, coordinator: { restoring: { store: {} } } });
  await t.rejects(checkRestore(dir), unfinished);
});

t.test('a restore that fails leaves the mark of a killed one', async (t) => {
  const dir = t.testdir({ restoring: { node: {} } });
  await t.rejects(
    restoreInto(dir, ['node'], () => Promise.reject(new Error('cut'))),
    { message: 'cut' },
  );
  await t.rejects(checkRestore(dir), unfinished);
});

t.test('a start completes a restore that was killed between its two moves', async (t) => {
  const dir = t.testdir({ node: { store: {} }, restoring: { coordinator: { store: {} } } });
  await checkRestore(dir);
  t.ok(existsSync(join(dir, 'coordinator', 'store')));
});

t.test(
  'a directory that an older release has used since a killed restore still opens',
  async (t) => {
    const dir = t.testdir({
      member: { node: {}, coordinator: {}, restoring: { node: {} } },
      spare: { node: {}, restoring: { node: {}, coordinator: {} } },
    });
    for (const name of ['member', 'spare']) await checkRestore(join(dir, name));
    t.notOk(existsSync(join(dir, 'spare', 'coordinator')));
  },
);
