/* A cluster of the previous release gets this program. test/long/upgrade-at-rest has the other ways. */
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { main } from '../../tools/lab/processes/cluster.js';
import { OldCluster, valuesOf } from '../support/old-cluster.js';
import { needsHistory, previousMain } from '../support/release-builds.js';
import { age, keepsEverything } from '../support/release-upgrades.js';

t.test(
  "the previous release and this program take each other's snapshots",
  needsHistory,
  async (t) => {
    const cluster = await OldCluster.start(t);
    const { lab, expected, client } = cluster;
    await age(cluster);
    // The tail feeds an empty node, which becomes the tail. Its server keeps the coordinator's store, so the members do not change.
    for (const [id, program] of Object.entries({ s1: main, s2: previousMain() })) {
      await lab.kill(id, 'SIGTERM');
      await lab.serving(lab.ids.filter((other) => other !== id));
      await rm(join(lab.named(id).dataDir, 'node'), { recursive: true });
      await cluster.launch([id], program);
      t.equal((await lab.serving(lab.ids)).members.at(-1)?.id, id);
      t.same(await valuesOf(client, expected.keys(), id), expected, `keys at ${id}`);
    }
  },
);

const ways = {
  "without TLS, and with etcd's --initial-cluster": { founding: '--initial-cluster' },
  'with TLS and --cluster': { isSecure: true },
} as const;

for (const [how, options] of Object.entries(ways)) {
  t.test(`three servers are upgraded under writes, ${how}`, needsHistory, (t) =>
    keepsEverything(t, 'upgraded under writes', options),
  );
}
