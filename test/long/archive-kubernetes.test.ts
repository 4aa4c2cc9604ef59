import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import t, { type Test } from 'tap';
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

t.setTimeout(900_000);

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

const withControllers = needs('kube-apiserver', 'kube-controller-manager');
const labels = { app: 'db' };
const widget = { apiVersion: 'example.com/v1', kind: 'Widget' };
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
const deployment = (name: string) => ({
  metadata: { name },
  spec: {
    replicas: 2,
    selector: { matchLabels: { app: name } },
    template: { ...statefulSet.spec.template, metadata: { labels: { app: name } } },
  },
});
const widgetKind = {
  metadata: { name: 'widgets.example.com' },
  spec: {
    group: 'example.com',
    scope: 'Namespaced',
    names: { plural: 'widgets', kind: 'Widget' },
    versions: [
      { name: 'v1', served: true, storage: true, schema: { openAPIV3Schema: { type: 'object' } } },
    ],
  },
};
const storage = { storage: '1Gi' };
const volumeSpec = { accessModes: ['ReadWriteOnce'], storageClassName: 'kept' };
const groupsOfKinds = {
  '/api/v1': 'configmaps secrets services serviceaccounts pods persistentvolumeclaims',
  '/apis/apps/v1': 'deployments replicasets statefulsets controllerrevisions',
  '/apis/discovery.k8s.io/v1': 'endpointslices',
  '/apis/example.com/v1': 'widgets',
};

/** The objects of a namespace with their UIDs, unless they are terminating. */
async function objectsIn(plane: ControlPlane, namespace: string): Promise<readonly string[]> {
  const lists = Object.entries(groupsOfKinds).flatMap(([group, kinds]) =>
    kinds.split(' ').map(async (kind) => {
      const items = await plane.list(`${group}/namespaces/${namespace}/${kind}`);
      return items.flatMap(({ metadata }) => {
        const { name, uid, deletionTimestamp } = Object(metadata);
        return deletionTimestamp ? [] : `${kind}/${name} ${uid}`;
      });
    }),
  );
  return (await Promise.all(lists)).flat();
}

/** With what the controllers add: 8 objects of the StatefulSet, 8 of the Deployments, 2 of the Service, and 8 others. */
const objectCount = 26;

async function fill(plane: ControlPlane, name: string): Promise<void> {
  const create = (group: string, kind: string, body: object) =>
    plane.call(`${group}/namespaces/${name}/${kind}`, 'POST', body);
  await plane.call('/api/v1/namespaces', 'POST', { metadata: { name } });
  for (const app of ['web', 'cart']) await create('/apis/apps/v1', 'deployments', deployment(app));
  const spec = { selector: { app: 'web' }, ports: [{ port: 80 }] };
  await create('/api/v1', 'services', { metadata: { name: 'web' }, spec });
  // The Widget stands for the resource of an operator.
  const { metadata } = await create('/apis/example.com/v1', 'widgets', {
    ...widget,
    metadata: { name: 'w' },
  });
  const ownerReferences = [{ ...widget, name: 'w', uid: Object(metadata).uid }];
  await create('/apis/apps/v1', 'statefulsets', {
    ...statefulSet,
    metadata: { name: 'db', ownerReferences },
  });
  await create('/api/v1', 'secrets', { metadata: { name: 'of-widget', ownerReferences } });
  await create('/api/v1', 'secrets', {
    metadata: { name: 'db' },
    stringData: { password: 'test' },
  });
  await create('/api/v1', 'serviceaccounts', { metadata: { name: 'robot' } });
  await create('/api/v1', 'secrets', {
    metadata: { name: 'token', annotations: { 'kubernetes.io/service-account.name': 'robot' } },
    type: 'kubernetes.io/service-account-token',
  });
  await plane.call('/api/v1/persistentvolumes', 'POST', {
    metadata: { name },
    spec: {
      ...volumeSpec,
      capacity: storage,
      hostPath: { path: '/kept' },
      persistentVolumeReclaimPolicy: 'Retain',
    },
  });
  const claim = { ...volumeSpec, volumeName: name, resources: { requests: storage } };
  await create('/api/v1', 'persistentvolumeclaims', { metadata: { name: 'kept' }, spec: claim });
  await plane.until(
    'the controllers have done their work',
    async () => {
      const isWhole = (await objectsIn(plane, name)).length === objectCount;
      return isWhole && (await phaseOfVolume(plane, name)) === 'Bound';
    },
    120_000,
  );
}

async function phaseOfVolume(plane: ControlPlane, name: string): Promise<string> {
  return Object(await plane.call(`/api/v1/persistentvolumes/${name}`)).status.phase;
}

/** Resolves when the 3 Pods, the 3 volume claims and the ControllerRevision of its StatefulSet are gone, too. */
async function deleteWidget(plane: ControlPlane, namespace: string): Promise<void> {
  await plane.call(`/apis/example.com/v1/namespaces/${namespace}/widgets/w`, 'DELETE');
  const paths = ['pods', 'persistentvolumeclaims'].map(
    (kind) => `/api/v1/namespaces/${namespace}/${kind}`,
  );
  paths.push(`/apis/apps/v1/namespaces/${namespace}/controllerrevisions`);
  const areGone = async () =>
    (await Promise.all(paths.map((path) => plane.list(path))))
      .flat()
      .every(({ metadata }) => !metadata.name.includes('db-'));
  await plane.until('the dependents are gone', areGone, 120_000);
}

/** Resolves when the garbage collector has deleted an object whose owner has never existed. */
async function collected(plane: ControlPlane): Promise<void> {
  const path = '/api/v1/namespaces/default/configmaps';
  const owner = { apiVersion: 'v1', kind: 'ConfigMap', name: 'absent', uid: 'absent' };
  await plane.call(path, 'POST', { metadata: { name: 'orphan', ownerReferences: [owner] } });
  await plane.until('the garbage collector runs', async () =>
    (await plane.list(path)).every(({ metadata }) => metadata.name !== 'orphan'),
  );
}

/** Relabels two Pods and deletes `db-1`, which makes the garbage collector look at their owners. Returns the objects that are gone. */
async function lostByDisturbing(
  plane: ControlPlane,
  namespace: string,
): Promise<readonly string[]> {
  const before = await objectsIn(plane, namespace);
  const path = `/api/v1/namespaces/${namespace}/pods`;
  const names = (await plane.list(path)).map(({ metadata }) => metadata.name);
  const [relabelled, deleted] = [names.find((name) => name.startsWith('web-')), 'db-1'];
  await plane.call(`${path}/${relabelled}`, 'PATCH', { metadata: { labels: { app: 'debug' } } });
  await plane.call(`${path}/${deleted}`, 'DELETE');
  await plane.call(`${path}/db-2`, 'PATCH', { metadata: { labels: { app: 'debug' } } });
  await plane.until('both are replaced, and db-2 has lost its owner', async () => {
    const pods = await plane.list(path);
    const orphans = pods.filter(({ metadata }) => !('ownerReferences' in metadata));
    return pods.length === names.length + 1 && orphans.length === 2;
  });
  await collected(plane);
  const left = await objectsIn(plane, namespace);
  return before.filter((each) => !left.includes(each)).map((each) => each.replace(/ .*/, ''));
}

/** One server with an archive, and an API server that knows Widgets. */
async function startPlane(t: Test) {
  const dir = testDir(t);
  useArchiveKey(dir);
  const lab = await planArchived(join(dir, 'archive'), {
    count: 1,
    isSecure: true,
    flags: ['--detection-ms=5000'],
  });
  const [urls, tls] = [urlsOf(lab), filesOf(lab, 'app')];
  const manager = { 'service-account-private-key-file': join(dir, 'accounts.key') };
  const flags = { 'kube-controller-manager': manager };
  const plane = await ControlPlane.create({ dir, urls, tls, flags, pathOf: programPath });
  t.teardown(() => plane.stop().then(() => lab.stop()));
  await lab.launch();
  await plane.startApiServer();
  await plane.call('/apis/apiextensions.k8s.io/v1/customresourcedefinitions', 'POST', widgetKind);
  await plane.until('widgets are served', () =>
    plane.list('/apis/example.com/v1/widgets').then(() => true),
  );
  return { lab, plane };
}

t.test('undo pauses the controllers, and what it brings back stays', withControllers, async (t) => {
  const { lab, plane } = await startPlane(t);
  let running = plane.startControllerManager();
  /** Starts the manager again when it has exited, as a kubelet does. */
  const restarted = async (): Promise<void> => {
    await plane.until('the controller manager exits', async () => !running.isRunning);
    running = plane.startControllerManager();
  };
  const names = ['shop', 'shop-old', 'shop-2'];
  for (const name of names) await fill(plane, name);
  const [wanted, neighbour] = [await objectsIn(plane, 'shop'), await objectsIn(plane, 'shop-2')];
  for (const name of ['shop-old', 'shop']) await plane.call(`/api/v1/namespaces/${name}`, 'DELETE');
  const existing = async () =>
    (await plane.list('/api/v1/namespaces'))
      .map(({ metadata }) => metadata.name)
      .filter((name) => names.includes(name));
  await plane.until('both are gone', async () => (await existing()).length === 1, 180_000);
  await plane.until(
    'the volume is free',
    async () => (await phaseOfVolume(plane, 'shop')) === 'Released',
  );

  const client = lab.client({ timeoutMs: 60_000 });
  const compact = async () => client.compact((await client.put('tick', '')).revision);
  await compact();
  const manual = readFileSync(new URL('../../../docs/undo.md', import.meta.url), 'utf8');
  const command = /\$ keychaindb (undo --namespace shop)$/m.exec(manual)?.[1]?.split(' ') ?? [];
  const { ca, cert, key } = filesOf(lab, 'admin');
  const reach = ['--endpoints', urlsOf(lab).join(), '--cacert', ca, '--cert', cert, '--key', key];
  const { stderr } = await runVerb(...command, ...reach, '--timeout=60s');
  t.match(stderr, /reading the archive.*the deletion of shop began.*will pause for 15 s/s);
  await compact();
  const offered = /To write this: .*? (undo .*)/.exec(stderr)?.[1]?.split(' ') ?? [];
  const [applied] = await Promise.all([runVerb(...offered), restarted()]);
  t.comment(applied.stderr);
  t.notMatch(applied.stderr, 'restart every');
  await collected(plane);
  t.strictSame(await objectsIn(plane, 'shop'), wanted);
  t.strictSame(await lostByDisturbing(plane, 'shop'), ['pods/db-1']);

  // The namespace of these objects stays, so only the pause keeps the controller from creating empty claims.
  const { revision: past } = await client.put('tick', '');
  await deleteWidget(plane, 'shop-2');
  const inPlace = ['--namespace=shop-2', '--only-missing', `--to-revision=${past}`, '--apply'];
  const [second] = await Promise.all([
    runVerb('undo', ...inPlace, ...reach, '--timeout=60s'),
    restarted(),
  ]);
  t.match(second.stderr, /^10 restored$/m);
  await collected(plane);
  t.equal(await phaseOfVolume(plane, 'shop'), 'Bound', 'a retained volume has its claim again');
  t.strictSame(await existing(), ['shop', 'shop-2']);
  t.strictSame(await objectsIn(plane, 'shop-2'), neighbour);
  t.strictSame(await objectsIn(plane, 'shop-old'), []);

  t.strictSame(await lostByDisturbing(plane, 'shop-2'), ['pods/db-1']);
  // The archive is in the directory of this test, which is deleted before the teardown.
  await plane.stop();
  await loseAll(lab);
});
