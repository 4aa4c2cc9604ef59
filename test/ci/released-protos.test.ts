import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import t from 'tap';
import { needsHistory, previousBuild, root } from '../support/release-builds.js';

/** What `buf breaking` finds. Its rules for files include the JSON names. */
function breaks(now: string, against: string): readonly string[] {
  const buf = join(root, 'node_modules/.bin/buf');
  const args = ['breaking', '--against', against, '--error-format', 'json'];
  const { status, stdout, stderr } = spawnSync(buf, args, { cwd: now, encoding: 'utf8' });
  if (status !== 0 && status !== 100) throw new Error(stderr);
  return stdout
    .split('\n')
    .filter((line) => line !== '')
    .map((line) => JSON.parse(line).message);
}

t.test('the protos break nothing that the previous release has', needsHistory, async (t) => {
  t.same(breaks(root, previousBuild()), []);
  t.match(breaks(previousBuild(), root).join(), /reserved/, 'the comparison finds differences');
});
