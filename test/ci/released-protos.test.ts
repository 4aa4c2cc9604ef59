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

/** Only our own processes have used these, and none has stored them. */
const removedInternals = [
  'Previously present enum "ServerVote" was deleted from file.',
  'Previously present message "AddWitnessResponse" was deleted from file.',
  'Previously present RPC "AddWitness" on service "Coordinator" was deleted.',
  'Previously present message "ProbeAddressRequest" was deleted from file.',
  'Previously present message "ProbeAddressResponse" was deleted from file.',
  'Previously present RPC "ProbeAddress" on service "Raft" was deleted.',
];

t.test('the protos break nothing that the previous release has', needsHistory, async (t) => {
  t.same(breaks(root, previousBuild()), removedInternals);
  t.match(breaks(previousBuild(), root).join(), /reserved/, 'the comparison finds differences');
});
