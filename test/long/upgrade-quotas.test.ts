import t from 'tap';
import { main } from '../../tools/lab/processes/cluster.js';
import { type Ran, runCommand } from '../support/commands.js';
import { OldCluster } from '../support/old-cluster.js';
import { refusal } from '../support/refusal.js';
import { needsHistory } from '../support/release-builds.js';

/* Q2: a head of 0.6.0 would ignore a quota, and its store would forget it. */

t.test('quotas wait for the last server of the previous release', needsHistory, async (t) => {
  const cluster = await OldCluster.start(t);
  const { lab } = cluster;
  await cluster.client.put('p/1', 'x');
  const setAt = (id: string, timeout: string): Promise<Ran> => {
    const flags = [`--endpoints=${lab.named(id).grpc}`, `--timeout=${timeout}`];
    return runCommand(['quota', 'set', 'p/', '--keys', '1', ...flags]);
  };
  for (const upgraded of lab.ids) {
    for (const id of lab.ids) {
      const stderr = /VERSION_UNKNOWN.* runs an older release.*: upgrade all servers/;
      t.match(
        await setAt(id, '2s'),
        { code: 1, stderr },
        `at ${id}, before ${upgraded} is upgraded`,
      );
    }
    await cluster.restart([upgraded], main, 'SIGTERM');
  }
  t.match(await setAt(lab.ids[0] ?? '', '60s'), { code: 0 });
  await t.rejects(lab.client().put('p/2', 'x'), refusal('QUOTA_EXCEEDED'));
  await t.rejects(cluster.client.put('p/2', 'x'), /p\/ has 1 key/, 'an older client gets the text');
});
