/* A cluster of each release gets this program. The cluster has had several epochs, and its logs have lost their beginning. */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Test } from 'tap';
import { version } from '../../src/base/version.js';
import { main } from '../../tools/lab/processes/cluster.js';
import { restoreServer, startServer } from './lone-server.js';
import { OldCluster, timeoutMs, valuesOf } from './old-cluster.js';
import { mainOf, type Release } from './release-builds.js';

type Way = 'stopped and opened' | 'upgraded at rest' | 'upgraded under writes';

/** Writes in several epochs, until every log has lost its beginning. */
export async function age(cluster: OldCluster): Promise<void> {
  for (const id of cluster.nodes.slice(0, 2)) {
    await cluster.write(60);
    await cluster.restart([id], mainOf(cluster.release), 'SIGTERM');
  }
  for (const id of cluster.nodes) {
    const hasDropped = /^keychaindb_log_start_revision\S* [1-9]/m;
    do await cluster.write(10);
    while (!hasDropped.test(await cluster.metrics(cluster.lab.named(id))));
  }
}

async function upgrade(t: Test, cluster: OldCluster, way: Way): Promise<void> {
  const ids = cluster.lab.processes.map(({ id }) => id);
  if (way === 'stopped and opened') return cluster.restart(ids, main, 'SIGKILL');
  if (way === 'upgraded at rest') return cluster.roll();
  const hasLocks = cluster.release !== '0.1.0';
  // 0.1.0 has neither locks nor watches. They begin once it is upgraded, and are held through a second round of restarts.
  if (!hasLocks) await cluster.rollUnderWrites();
  const check = await cluster.hold(hasLocks ? cluster.client : cluster.lab.client({ timeoutMs }));
  await cluster.rollUnderWrites();
  await check(t);
}

async function metricNames(cluster: OldCluster): Promise<readonly string[]> {
  const texts = await Promise.all(cluster.lab.processes.map((each) => cluster.metrics(each)));
  return [...new Set(texts.join('\n').match(/(?<=^# TYPE )keychaindb_\w+/gm))];
}

async function restores(t: Test, file: string, expected: Map<string, string>): Promise<void> {
  const dataDir = `${file}.restored`;
  const connectAs = startServer(t, await restoreServer(file, dataDir));
  const found = await valuesOf(connectAs('root'), expected.keys(), 'server-1');
  t.same(found, expected, 'its backup file restores');
}

export async function keepsEverything(t: Test, release: Release, way: Way): Promise<void> {
  const cluster = await OldCluster.start(t, release);
  const { lab, expected } = cluster;
  const lease = release === '0.1.0' ? undefined : await cluster.client.leases.grant(3_600);
  if (lease !== undefined) {
    await cluster.client.put('leased', 'x', { lease: lease.id });
    expected.set('leased', 'x');
    await cluster.secure();
  }
  await age(cluster);
  const backup = { file: join(lab.dir, 'backup'), expected: new Map(expected) };
  if (lease !== undefined) await cluster.command('snapshot', 'save', backup.file);
  const metrics = await metricNames(cluster);

  await upgrade(t, cluster, way);
  await cluster.hasMinimum();
  for (const id of cluster.nodes) await cluster.restart([id], main, 'SIGTERM');
  await cluster.join('newcomer');

  for (const node of cluster.nodes) {
    t.same(await valuesOf(cluster.client, expected.keys(), node), expected, `keys at ${node}`);
    const { dataDir } = lab.of('node').find(({ id }) => id === node) ?? lab.named(node);
    t.notOk(existsSync(join(dataDir, 'set-aside')), `${node} kept its store`);
    t.notMatch(readFileSync(join(lab.dir, `${node}.log`), 'utf8'), /empty store|was emptied/);
  }
  await cluster.command('put', 'greeting', 'hello');
  t.match(await cluster.command('get', 'greeting'), /^hello/);
  const { nodes } = await cluster.client.chainStatus();
  t.same(new Set(nodes.map((node) => node.version)), new Set([version()]));
  const kept = await metricNames(cluster);
  t.same(
    metrics.filter((name) => !kept.includes(name)),
    [],
    'no metric is gone',
  );
  if (lease === undefined) return;
  await cluster.client.leases.revoke(lease.id);
  t.equal(await cluster.client.get('leased'), undefined, 'the lease has kept its key');
  await t.rejects(lab.client().get('greeting'), 'users are still needed');
  if (way === 'stopped and opened') await restores(t, backup.file, backup.expected);
}
