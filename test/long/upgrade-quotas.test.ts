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
  const [first = '', second = '', last = ''] = lab.ids;
  for (const id of [first, second]) await cluster.restart([id], main, 'SIGTERM');
  const remedy = /runs an older release.*: upgrade all servers/;
  for (const order of [[last, first, second], lab.ids]) {
    await cluster.client.reorderChain(order);
    for (const id of [first, last])
      t.match(
        await setAt(id, '2s'),
        { code: 1, stderr: remedy },
        `at ${id}, in the chain ${order}`,
      );
    const body = { prefix: 'p/', maxKeys: 1 };
    t.match(JSON.stringify(await lab.json(first, '/v1/quotas', body)), remedy);
  }
  await cluster.restart([last], main, 'SIGTERM');
  t.match(await setAt(first, '60s'), { code: 0 });
  await t.rejects(lab.client().put('p/2', 'x'), refusal('QUOTA_EXCEEDED'));
  const unknown = { reason: 'OUTCOME_UNKNOWN', message: /p\/ has 1 key/ };
  await t.rejects(cluster.client.put('p/2', 'x'), unknown, 'an older client gets only the text');
});
