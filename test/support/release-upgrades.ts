/* A cluster of the previous release gets this program. It has had several epochs, and its logs have lost their beginning. */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Test } from 'tap';
import { version } from '../../src/base/version.js';
import { type Lab, main } from '../../tools/lab/processes/cluster.js';
import { restoreServer, startServer } from './lone-server.js';
import { OldCluster, type OldOptions, valuesOf } from './old-cluster.js';
import { isInChangelog, previousMain } from './release-builds.js';

type Way = 'stopped and opened' | 'upgraded at rest' | 'upgraded under writes';

/** Writes in several epochs, until every log has lost its beginning. */
export async function age(cluster: OldCluster): Promise<void> {
  const { lab } = cluster;
  for (const id of lab.ids.slice(0, 2)) {
    await cluster.write(60);
    await cluster.restart([id], previousMain(), 'SIGTERM');
  }
  for (const id of lab.ids) {
    do await cluster.write(10);
    while (!/^keychaindb_log_start_index\S* [1-9]/m.test(await lab.metrics(id)));
  }
}

async function upgrade(t: Test, cluster: OldCluster, way: Way): Promise<void> {
  if (way === 'stopped and opened') return cluster.restart(cluster.lab.ids, main, 'SIGKILL');
  if (way === 'upgraded at rest') return cluster.roll();
  const check = await cluster.hold();
  await cluster.rollUnderWrites();
  await check(t);
}

async function metricNames(lab: Lab): Promise<readonly string[]> {
  const texts = await Promise.all(lab.ids.map((id) => lab.metrics(id)));
  return [...new Set(texts.join('\n').match(/(?<=^# TYPE )keychaindb_\w+/gm))];
}

async function restores(t: Test, file: string, expected: Map<string, string>): Promise<void> {
  const dataDir = `${file}.restored`;
  const connectAs = startServer(t, await restoreServer(file, dataDir));
  const found = await valuesOf(connectAs('root'), expected.keys(), 'server-1');
  t.same(found, expected, 'its backup file restores');
}

export async function keepsEverything(t: Test, way: Way, options?: OldOptions): Promise<void> {
  const cluster = await OldCluster.start(t, options);
  const { lab, expected } = cluster;
  const lease = await cluster.client.leases.grant(3_600);
  await cluster.client.put('leased', 'x', { lease: lease.id });
  expected.set('leased', 'x');
  await cluster.secure();
  await age(cluster);
  const backup = { file: join(lab.dir, 'backup'), expected: new Map(expected) };
  await cluster.command('snapshot', 'save', backup.file);
  const metrics = await metricNames(lab);

  await upgrade(t, cluster, way);
  await cluster.join('newcomer');

  for (const { id, dataDir } of lab.of('node')) {
    t.same(await valuesOf(cluster.client, expected.keys(), id), expected, `keys at ${id}`);
    t.notOk(existsSync(join(dataDir, 'set-aside')), `${id} kept its store`);
    t.notMatch(readFileSync(join(lab.dir, `${id}.log`), 'utf8'), /empty store|was emptied/);
  }
  await cluster.command('put', 'greeting', 'hello');
  t.match(await cluster.command('get', 'greeting'), /^hello/);
  const { nodes } = await cluster.client.chainStatus();
  t.same(new Set(nodes.map((node) => node.version)), new Set([version()]));
  const kept = await metricNames(lab);
  t.same(
    metrics.filter((name) => !kept.includes(name) && !isInChangelog(name)),
    [],
    'no metric is gone without its upgrade step',
  );
  await cluster.client.leases.revoke(lease.id);
  t.equal(await cluster.client.get('leased'), undefined, 'the lease has kept its key');
  await t.rejects(lab.client().get('greeting'), 'users are still needed');
  if (way === 'stopped and opened') await restores(t, backup.file, backup.expected);
}
