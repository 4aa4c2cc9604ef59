/* A cluster of each release gets this program. test/long/upgrade-at-rest has a third way. */
import t from 'tap';
import { main } from '../../tools/lab/processes/cluster.js';
import { OldCluster, timeoutMs, valuesOf } from '../support/old-cluster.js';
import { mainOf, needsHistory, type Release, releases } from '../support/release-builds.js';
import { age, keepsEverything } from '../support/release-upgrades.js';

for (const release of Object.keys(releases) as Release[]) {
  t.test(`${release} and this program take each other's snapshots`, needsHistory, async (t) => {
    const cluster = await OldCluster.start(t, release);
    const { lab, expected, client } = cluster;
    await age(cluster);
    // The tail feeds a newcomer, and the newcomer becomes the tail.
    for (const [id, program] of Object.entries({ newer: main, older: mainOf(release) })) {
      await cluster.join(id, program);
      t.equal((await lab.serving(cluster.nodes, timeoutMs)).members.at(-1)?.id, id);
      t.same(await valuesOf(client, expected.keys(), id), expected, `keys at ${id}`);
    }
  });

  for (const way of ['stopped and opened', 'upgraded under writes'] as const) {
    t.test(`a cluster of ${release} is ${way}`, needsHistory, (t) =>
      keepsEverything(t, release, way),
    );
  }
}
