import { join } from 'node:path';
import t from 'tap';
import { KeptOutput } from '../../tools/lab/base/kept-output.js';
import { writeSampleLog } from '../../tools/lab/samples/sample-log.js';
import { exportTrace } from '../../tools/log/export.js';
import { Progress } from '../../tools/log/progress.js';
import { replay } from '../../tools/log/replay.js';
import { compared, dropBeginning, historyOf, replayed, verified } from './support.js';

/* The verbs of `keychaindb log` on a log that has lost its beginning. */

const root = t.testdir();
const dir = join(root, 'dropped');
const shape = { blockSize: 7, keys: 200, deleteEvery: 10 };
const shorter = join(root, 'shorter');
await writeSampleLog(dir, { ...shape, entries: 500 });
await writeSampleLog(shorter, { ...shape, entries: 420 });
await dropBeginning(dir, shorter);

t.test('the folder is whole', async (t) => {
  const { code, stdout } = await verified(dir);
  t.equal(code, 0, stdout);
});

t.test('diff leaves out keys that were written in the dropped part', async (t) => {
  const behind = join(root, 'behind');
  await writeSampleLog(behind, { ...shape, entries: 350 });
  for (const [a, b] of [
    [dir, behind],
    [behind, dir],
  ] as const) {
    const { code, stdout } = await compared(a, b);
    t.equal(code, 0, stdout);
    t.match(stdout, /the logs have no entry in common/);
    t.match(stdout, /the states are the same: \d+ keys, \d+ written since/);
  }
});

t.test('diff still finds a key that differs', async (t) => {
  const other = join(root, 'other');
  const value = (index: number) => (index < 350 ? 'another' : undefined);
  await writeSampleLog(other, { ...shape, entries: 350, value });
  const { code, stdout } = await compared(dir, other);
  t.equal(code, 6);
  t.match(stdout, /the states differ in \d+ of \d+ keys/);
});

t.test('a compacted history says where it begins, and where the rest is', async (t) => {
  const { stderr } = await historyOf(dir, 'key/1');
  t.match(
    stderr,
    /compacted: it has the changes after revision 420, from 2026-\S+ on\. .*--archive/,
  );
  t.match(await replayed(dir, { toRevision: 10 }), {
    reason: 'REVISION_NOT_FOUND',
    message: /begins at revision 420.*--archive/,
  });
});

t.test('export says where the log begins', async (t) => {
  const flags = { revision: 10, format: 'jaeger', traceContent: 0 } as const;
  const { io } = new KeptOutput();
  await t.rejects(exportTrace([dir], flags, io), {
    message: 'node-1: revision 10 is not in its log, which has entries 421 to 500',
  });
  await t.rejects(exportTrace([dir], { ...flags, revision: 501 }, io), {
    message: 'node-1: revision 501 is not in its log, which has entries 421 to 500',
  });
});

t.test('replay counts only the entries that it replayed', async (t) => {
  const said: string[] = [];
  const progress = (total: number) =>
    new Progress({ unit: 'entries', total, say: (text) => said.push(text) });
  const flags = { step: false, state: false, output: 'json' } as const;
  await replay(dir, flags, { ...new KeptOutput().io, progress });
  t.match(said.at(-1), /^80 entries in /);
});
