import t from 'tap';
import { clientFor } from '../support/labs.js';
import { OldCluster } from '../support/old-cluster.js';
import { needsHistory } from '../support/release-builds.js';

t.test(
  'after the upgrade has closed the peer ports, no first call fails',
  needsHistory,
  async (t) => {
    const cluster = await OldCluster.start(t);
    const { lab } = cluster;
    await cluster.secure();
    await cluster.rollUnderWrites();
    for (const id of lab.ids) await lab.logs(id, /the peer port is closed/);
    for (const id of lab.ids) {
      const client = clientFor(t, {
        endpoints: [lab.named(id).grpc],
        user: 'root',
        password: 'secret',
      });
      const { coordinators } = await client.status();
      t.same(
        coordinators.map(({ answered }) => answered),
        [true, true, true],
        `status at ${id}`,
      );
    }
  },
);
