import { execFile, spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import t from 'tap';
import { needs } from '../support/programs.js';

const command = fileURLToPath(new URL('../../tools/lab/fill-disks.js', import.meta.url));
const mayMount = spawnSync('unshare', ['-Urm', 'true']).status === 0;
const skip = needs('unshare', 'mount', 'setpriv').skip || (!mayMount && 'needs user namespaces');

t.test('servers outlive full disks, and lose no write', { skip, timeout: 300_000 }, async (t) => {
  const args = ['-Urm', process.execPath, command, '--rounds', '3'];
  const { stdout } = await promisify(execFile)('unshare', args);
  const stored = Array.from(stdout.matchAll(/refused after (\d+) MiB/g), ([, size]) =>
    Number(size),
  );
  t.equal(stored.length, 3);
  t.ok(Math.min(...stored) >= 20, `each round stores a fair part of the disk: ${stored} MiB`);
  t.match(stdout, /while the disks were emptied has returned/);
  t.equal(stdout.match(/reads and deletions went on/g)?.length, 2);
});
