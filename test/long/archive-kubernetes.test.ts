import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import t from 'tap';
import {
  archived,
  loseAll,
  planArchived,
  restoreFirst,
  useArchiveKey,
} from '../../tools/lab/archive/servers.js';
import { until } from '../../tools/lab/base/until.js';
import { filesOf } from '../../tools/lab/processes/command-lines.js';
import { runVerb } from '../../tools/lab/processes/restored.js';
import { ControlPlane } from '../../tools/lab/programs/control-plane.js';
import { urlsOf } from '../../tools/lab/programs/secure-servers.js';
import { needs, programPath } from '../support/programs.js';
import { testDir } from '../support/test-dir.js';

const programs = needs('kube-apiserver', 'kubectl');
const maps = '/api/v1/namespaces/shop/configmaps';

/** Creates ConfigMaps for some seconds. Returns the names of those that were acknowledged two seconds before the end. */
async function createMaps(plane: ControlPlane): Promise<readonly string[]> {
  const times: number[] = [];
  const old = (): number => times.filter((at) => at <= performance.now() - 2_000).length;
  await until('enough ConfigMaps', async () => {
    const name = `map-${times.length}`;
    await plane.call(maps, 'POST', { metadata: { name }, data: { name } });
    times.push(performance.now());
    return old() >= 50;
  });
  return Array.from({ length: old() }, (_, n) => `map-${n}`);
}

t.test('Kubernetes outlives the loss of all disks, and a deletion', programs, async (t) => {
  const dir = testDir(t);
  const url = join(dir, 'archive');
  useArchiveKey(dir);
  const lab = await planArchived(url, { isSecure: true, flags: ['--detection-ms=5000'] });
  const [urls, tls] = [urlsOf(lab), filesOf(lab, 'app')];
  const plane = await ControlPlane.create({ dir, urls, tls, pathOf: programPath });
  t.teardown(() => plane.stop().then(() => lab.stop()));
  const kubectl = async (...words: readonly string[]): Promise<string> => {
    const flags = [`--kubeconfig=${plane.kubeconfig}`, `--cache-dir=${dir}/cache`, '-n', 'shop'];
    return (await promisify(execFile)(programPath('kubectl'), [...flags, ...words])).stdout;
  };
  const listed = () => kubectl('get', 'configmaps', '-o', 'jsonpath={.items[*].data.name}');
  const objects = async (): Promise<string[]> => {
    const { entries } = await lab
      .client({ timeoutMs: 60_000 })
      .range({ keysOnly: true, limit: 10_000 });
    return entries.map(({ key, createRevision }) => `${Buffer.from(key)}@${createRevision}`);
  };
  await lab.launch();
  await plane.startApiServer();
  await kubectl('create', 'namespace', 'shop');
  const older = await objects();
  const acknowledged = await createMaps(plane);

  await loseAll(lab);
  await restoreFirst(lab, url);
  await lab.launch();
  const restored = new Set(await objects());
  t.strictSame(
    older.filter((name) => !restored.has(name)),
    [],
    `all ${older.length} older objects`,
  );
  await plane.startApiServer();
  const before = await listed();
  t.strictSame(
    acknowledged.filter((name) => !before.split(' ').includes(name)),
    [],
  );

  const { ca, cert, key } = filesOf(lab, 'admin');
  const flags = ['--endpoints', urls.join(), '--cacert', ca, '--cert', cert, '--key', key];
  flags.push('--prefix', '/registry/configmaps/shop/', '--archive', url, '--timeout', '60s');
  const client = lab.client({ timeoutMs: 60_000 });
  for (const source of ['history', 'the archive']) {
    await archived(lab);
    const time = new Date().toISOString();
    await kubectl('delete', '--raw', maps);
    t.equal(await listed(), '');
    const { revision } = await client.range({ limit: 1 });
    await archived(lab, revision);
    if (source === 'the archive') await client.compact(revision);
    await runVerb('undo', ...flags, '--to-time', time, '--apply');
    t.equal(await listed(), before, `undo brings them back from ${source}`);
  }
  await plane.stop();
  await loseAll(lab);
});

const withControllers = needs('kube-apiserver', 'kube-controller-manager', 'kube-scheduler');
const labels = { app: 'db' };
const statefulSet = {
  metadata: { name: 'db' },
  spec: {
    replicas: 3,
    podManagementPolicy: 'Parallel',
    selector: { matchLabels: labels },
    template: {
      metadata: { labels },
      spec: { terminationGracePeriodSeconds: 0, containers: [{ name: 'db', image: 'db' }] },
    },
    persistentVolumeClaimRetentionPolicy: { whenDeleted: 'Delete' },
    volumeClaimTemplates: [
      {
        metadata: { name: 'data' },
        spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } },
      },
    ],
  },
};
const home = '/api/v1/namespaces/shop';
const sets = '/apis/apps/v1/namespaces/shop/statefulsets';

/** The set, and the claims and pods that it owns, unless they are terminating. */
async function uidsIn(plane: ControlPlane): Promise<readonly string[]> {
  const lists = [sets, `${home}/persistentvolumeclaims`, `${home}/pods`].map((path) =>
    plane.list(path),
  );
  return (await Promise.all(lists)).flat().flatMap(({ metadata }) => {
    const { name, uid, ownerReferences, deletionTimestamp } = Object(metadata);
    return !deletionTimestamp && (name === 'db' || ownerReferences) ? `${name} ${uid}` : [];
  });
}

t.test(
  "the manual's procedure brings back a namespace with owners and claims",
  withControllers,
  async (t) => {
    const dir = testDir(t);
    const url = join(dir, 'archive');
    useArchiveKey(dir);
    const lab = await planArchived(url, {
      count: 1,
      isSecure: true,
      flags: ['--detection-ms=5000'],
    });
    const [urls, tls, alone] = [urlsOf(lab), filesOf(lab, 'app'), { 'leader-elect': 'false' }];
    const flags = { 'kube-controller-manager': alone, 'kube-scheduler': alone };
    const plane = await ControlPlane.create({ dir, urls, tls, flags, pathOf: programPath });
    t.teardown(() => plane.stop().then(() => lab.stop()));
    await lab.launch();
    await plane.startApiServer();
    const controllers = plane.startControllers();
    await plane.call('/api/v1/namespaces', 'POST', { metadata: { name: 'shop' } });
    await plane.call(sets, 'POST', statefulSet);
    await plane.until(
      'the set owns its claims and pods',
      async () => (await uidsIn(plane)).length === 7,
    );
    const [wanted, time] = [await uidsIn(plane), new Date().toISOString()];
    await plane.call(home, 'DELETE');

    await plane.until('the namespace is gone', () =>
      plane.call(home).then(
        () => false,
        (error) => / 404 /.test(`${error}`),
      ),
    );
    await Promise.all(controllers.map((program) => program.stop()));
    const manual = readFileSync(new URL('../../../docs/undo.md', import.meta.url), 'utf8');
    const command = /undo --prefix \/registry\/.*/
      .exec(manual)?.[0]
      .replace('TIME', time)
      .replace('URL', url);
    const { ca, cert, key } = filesOf(lab, 'admin');
    const reach = ['--endpoints', urls.join(), '--cacert', ca, '--cert', cert, '--key', key];
    const { stderr } = await runVerb(...(command?.split(' ') ?? []), ...reach, '--timeout=60s');
    await runVerb(...(/To write this: .*? (undo .*)/.exec(stderr)?.[1]?.split(' ') ?? []));
    plane.startControllers();

    const owner = { apiVersion: 'v1', kind: 'ConfigMap', name: 'absent', uid: 'absent' };
    await plane.call(maps, 'POST', { metadata: { name: 'orphan', ownerReferences: [owner] } });
    const end = performance.now() + 60_000;
    await plane.until('the garbage collector runs', async () =>
      (await plane.list(maps)).every(({ metadata }) => metadata.name !== 'orphan'),
    );
    await plane.until('a minute has passed', async () => performance.now() > end, 120_000);
    t.strictSame(await uidsIn(plane), wanted);
    // The archive is in the directory of this test, which is deleted before the teardown.
    await plane.stop();
    await loseAll(lab);
  },
);
