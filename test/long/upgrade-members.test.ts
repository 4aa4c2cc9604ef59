/* S6: the members do not change while the previous release runs, and a dead server does not block the upgrade. */
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { recordLevelFloor, recordLevelOfMemberIds } from '../../src/base/record-level.js';
import { CoordinatorService } from '../../src/gen/keychaindb/v1/coordinator.js';
import { KeyExchangeService } from '../../src/gen/keychaindb/v1/key.js';
import { SocketNetwork } from '../../src/net/dial/network.js';
import { until } from '../../tools/lab/base/until.js';
import { main } from '../../tools/lab/processes/cluster.js';
import { serverIn, startServer } from '../support/lone-server.js';
import { OldCluster, valuesOf } from '../support/old-cluster.js';
import { needsHistory, root } from '../support/release-builds.js';
import { testDir } from '../support/test-dir.js';

t.setTimeout(600_000);

async function allServeAndVote(t: Test, { lab, client, expected }: OldCluster): Promise<void> {
  const { records } = await lab.serving(lab.ids);
  t.ok(records >= recordLevelOfMemberIds);
  await lab.status(
    's1',
    ({ healthy, coordinators }) => healthy && coordinators.length === lab.ids.length,
  );
  for (const id of lab.ids)
    t.same(await valuesOf(client, expected.keys(), id), expected, `keys at ${id}`);
}

t.test(
  'two servers are upgraded while the third is dead, and an empty one replaces it',
  needsHistory,
  async (t) => {
    const cluster = await OldCluster.start(t);
    await cluster.write(60);
    await cluster.lab.wipe('s3');
    for (const id of ['s1', 's2']) {
      await cluster.restart([id], main, 'SIGTERM');
      await cluster.write(60);
    }
    await cluster.launch(['s3'], main);
    await cluster.write(10);
    await allServeAndVote(t, cluster);
  },
);

t.test(
  'a join waits while the previous release runs, which is refused afterwards',
  needsHistory,
  async (t) => {
    const cluster = await OldCluster.start(t);
    const { lab } = cluster;
    await cluster.write(60);
    // The server that is left behind is the first of the list, so the newcomer asks it first.
    for (const id of ['s2', 's3']) await cluster.restart([id], main, 'SIGTERM');
    await lab.addServer('s4');
    cluster.install('s4', main);
    lab.start('s4');
    await lab.logs('s4', /the members can't change during an upgrade/);
    const operator = lab.clientOf('s2');
    await t.rejects(operator.removeMember('s3'), /the previous release runs on s1/);
    t.match(await operator.members(), { records: recordLevelFloor, others: { length: 0 } });

    await lab.kill('s1', 'SIGTERM');
    await lab.ready('s4');
    lab.start('s1');
    const { problems } = await lab.status('s2', (report) =>
      report.problems.some(({ kind }) => kind === 'version-unknown'),
    );
    t.match(
      problems.find(({ kind }) => kind === 'version-unknown'),
      { id: 'server s1', command: /^upgrade server s1$/ },
    );
    await cluster.write(10);

    await lab.kill('s1');
    await cluster.launch(['s1'], main);
    await allServeAndVote(t, cluster);
  },
);

t.test('a server with stored users of 0.6.0 closes its peer port when it opens', async (t) => {
  const dataDir = join(testDir(t), 'data');
  cpSync(join(root, 'test/fixtures/0.6.0/server-1'), dataDir, { recursive: true });
  const server = await serverIn(dataDir);
  t.ok(await startServer(t, server)('root').get('key/1'));
  const stranger = new SocketNetwork();
  t.teardown(() => stranger.close());
  const [peer, options] = [server.peer ?? '', { timeoutMs: 5_000 }];
  await until(
    'the peer port is closed',
    async () => (await stranger.call(peer, KeyExchangeService.getPublicKey, {}, options)).isClosed,
  );
  await t.rejects(
    stranger.call(peer, CoordinatorService.getMembers, {} as never, options),
    /lack the cluster key/,
  );
});
