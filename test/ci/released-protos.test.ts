import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import t from 'tap';
import { built, needsHistory, type Release, releases, root } from '../support/release-builds.js';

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

for (const release of (Object.keys(releases) as Release[]).slice(1)) {
  t.test(`the protos break nothing that ${release} has`, needsHistory, async (t) => {
    t.same(breaks(root, built(release)), []);
  });
}

t.test('nor of 0.1.0, except where 0.2.0 contradicts it', needsHistory, async (t) => {
  const contradictions = breaks(built('0.2.0'), built('0.1.0'));
  t.match(contradictions.join('\n'), /json_name.*leaseMs.*readLeaseMs/, 'JSON names are checked');
  t.same(breaks(root, built('0.1.0')).toSorted(), contradictions.toSorted());
});
