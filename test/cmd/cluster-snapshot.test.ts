import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { saveNew } from '../../src/copy/backup/cluster-snapshot.js';
import { refusal } from '../support/refusal.js';

const module_ = new URL('../../src/copy/backup/cluster-snapshot.js', import.meta.url).href;

t.test('a file that the disk has no room for is an error, and is not left behind', async (t) => {
  const file = join(t.testdir(), 'saved');
  const save = `
    const { saveNew } = await import(process.argv[1]);
    const [, , file] = process.argv;
    process.exitCode = await saveNew(file, Buffer.alloc(1 << 20)).then(() => 0, ({ reason }) => (reason === 'BAD_REQUEST' ? 9 : 1));
  `;
  // A write past the limit on file sizes is cut short, as on a full disk.
  const limited = 'trap "" XFSZ; ulimit -f 64; exec "$@"';
  const node = [process.execPath, '--input-type=module', '-e', save, module_, file];
  const { status, stderr } = spawnSync('sh', ['-c', limited, 'sh', ...node], { encoding: 'utf8' });
  t.equal(status, 9, stderr);
  t.notOk(existsSync(file));
});

t.test('a file that is there already is not written over', async (t) => {
  const file = join(t.testdir({ saved: 'of yesterday' }), 'saved');
  await t.rejects(saveNew(file, Buffer.from('of today')), refusal('BAD_REQUEST'));
  t.equal(readFileSync(file, 'utf8'), 'of yesterday');
});

t.test('a restore from a file that is not there is a usage error', async (t) => {
  const dir = t.testdir();
  const main = fileURLToPath(new URL('../../src/cmd/main.js', import.meta.url));
  const files = ['--from', join(dir, 'none'), '--data-dir', join(dir, 'new')];
  const args = [main, 'cluster', 'restore', ...files, '--id', 'c', '--listen', 'h:1', '--lossy'];
  const { status, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8' });
  t.equal(status, 2);
  t.match(stderr, /^BAD_REQUEST: --from .*none can't be read/);
});
