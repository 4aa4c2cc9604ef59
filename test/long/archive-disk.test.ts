import { execFileSync, spawnSync } from 'node:child_process';
import t from 'tap';
import { needs } from '../support/programs.js';
import { testDir } from '../support/test-dir.js';

const mayMount = spawnSync('unshare', ['-Urm', 'true']).status === 0;
const skip = needs('unshare', 'mount').skip || (!mayMount && 'needs user namespaces');

/** Fills an archive on a disk of 8 MiB. Returns the number of its files, each of 0.9 MiB, and the error. */
function fill(cwd: string, dataDir: string): string {
  const script = `
    const { openArchive } = await import('${import.meta.resolve('../../src/copy/archive/open.js')}');
    const archive = await openArchive({ archive: 'disk/archive', dataDir: '${dataDir}' });
    try {
      for (let n = 0; n < 20; n += 1)
        await archive.put({ name: 'v1/' + n, recordLevel: 0, body: Buffer.alloc(940_000) });
    } catch (error) {
      console.log((await archive.list('v1/')).length, error.message);
    }`;
  const line = 'mount -t tmpfs -o size=8m none disk && exec "$0" --input-type=module -e "$1"';
  return `${execFileSync('unshare', ['-Urm', 'sh', '-c', line, process.execPath, script], { cwd })}`;
}

t.test('an archive may fill its own disk, but not that of the data', { skip }, async (t) => {
  const dir = testDir(t, { disk: {} });
  t.match(fill(dir, 'disk'), /^6 .*shares a disk with the data directory/);
  t.match(fill(dir, '.'), /^8 .*ENOSPC.*free space there/, 'no partial file stays');
});
