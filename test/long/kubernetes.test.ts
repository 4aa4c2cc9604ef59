import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { parseAllDocuments } from 'yaml';
import { filesOf } from '../../tools/lab/processes/command-lines.js';
import { killInTurn } from '../../tools/lab/processes/kill-in-turn.js';
import { ControlPlane } from '../../tools/lab/programs/control-plane.js';
import { KubernetesAudit } from '../../tools/lab/programs/kubernetes-audit.js';
import {
  restartInTurn,
  startSecureServers,
  urlsOf,
} from '../../tools/lab/programs/secure-servers.js';
import { needs, programPath } from '../support/programs.js';

const programs = needs('kube-apiserver', 'kube-controller-manager', 'kube-scheduler');
const deployments = '/apis/apps/v1/namespaces/shop/deployments';
const widgets = '/apis/example.com/v1/namespaces/shop/widgets';

function deployment(name: string): object {
  const labels = { app: name };
  const spec = { terminationGracePeriodSeconds: 0, containers: [{ name, image: 'none' }] };
  const template = { metadata: { labels }, spec };
  return { metadata: { name }, spec: { replicas: 5, selector: { matchLabels: labels }, template } };
}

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

async function addNode(plane: ControlPlane): Promise<void> {
  const capacity = { cpu: '64', memory: '256Gi', pods: '500' };
  const status = { capacity, conditions: [{ type: 'Ready', status: 'True' }] };
  await plane.call('/api/v1/nodes', 'POST', { metadata: { name: 'node' }, status });
  await plane.call('/api/v1/nodes/node', 'PATCH', { spec: { taints: null } });
}

/** The controllers have made so many pods, and the scheduler has placed them all. */
function scheduled(plane: ControlPlane, count: number): Promise<void> {
  return plane.until(`${count} scheduled pods`, async () => {
    const pods = await plane.list('/api/v1/namespaces/shop/pods');
    return pods.length === count && pods.every(({ spec }) => spec?.nodeName === 'node');
  });
}

/** Applies our manifest in a namespace with the strictest pod security. Resolves when its pods exist. */
async function applyManifest(plane: ControlPlane): Promise<void> {
  const labels = { 'pod-security.kubernetes.io/enforce': 'restricted' };
  await plane.call('/api/v1/namespaces', 'POST', { metadata: { name: 'store', labels } });
  const file = new URL('../../../packaging/kubernetes/keychaindb.yaml', import.meta.url);
  for (const document of parseAllDocuments(readFileSync(file, 'utf8'), { version: '1.1' })) {
    const object: { apiVersion: string; kind: string } = document.toJS();
    const root = object.apiVersion === 'v1' ? '/api' : '/apis';
    const path = `${root}/${object.apiVersion}/namespaces/store/${object.kind.toLowerCase()}s`;
    await plane.call(`${path}?fieldValidation=Strict`, 'POST', object);
  }
  const pods = '/api/v1/namespaces/store/pods';
  await plane.until('the pods of the manifest', async () => (await plane.list(pods)).length === 3);
}

t.test('a control plane of Kubernetes outlives each server', programs, async (t) => {
  const lab = await startSecureServers();
  const plane = await ControlPlane.create({
    dir: join(lab.dir, 'kubernetes'),
    urls: urlsOf(lab),
    tls: filesOf(lab, 'app'),
    pathOf: programPath,
  });
  t.teardown(() => plane.stop().then(() => lab.stop()));
  await plane.startApiServer();
  const controllers = plane.startControllers();
  await addNode(plane);
  await plane.call('/api/v1/namespaces', 'POST', { metadata: { name: 'shop' } });
  await plane.call('/apis/apiextensions.k8s.io/v1/customresourcedefinitions', 'POST', widgetKind);
  await plane.until('the new kind', async () => (await plane.list(widgets)).length === 0);
  await t.resolves(applyManifest(plane), 'our manifest is accepted');

  let rounds = 0;
  const work = async (): Promise<void> => {
    rounds += 1;
    const name = `app-${rounds}`;
    await plane.call(deployments, 'POST', deployment(name));
    const widget = { apiVersion: 'example.com/v1', kind: 'Widget', metadata: { name } };
    await plane.call(widgets, 'POST', widget);
    await scheduled(plane, 5 * rounds);
  };
  const say = (text: string): void => t.comment(text);
  const kills = () => new KubernetesAudit(plane).during(() => killInTurn(lab, { say, work }));
  const killed = await plane.writeDuring('kill', kills);
  const restarted = await plane.writeDuring('restart', () => restartInTurn(lab));
  t.same(
    restarted.failures,
    [],
    `a rolling restart fails none of ${restarted.acknowledged.length}`,
  );
  await work();
  t.ok(
    controllers.every(({ isRunning }) => isRunning),
    'the controller manager and the scheduler have kept their leases',
  );

  await plane.startApiServer();
  const counts = new Map<string, number>();
  for (const path of await plane.kinds()) counts.set(path, (await plane.list(path)).length);
  t.ok(counts.size > 50, `after a restart the API server lists ${counts.size} kinds`);
  t.equal(counts.get('/apis/apps/v1/deployments'), rounds);
  t.equal(counts.get('/apis/example.com/v1/widgets'), rounds);
  t.equal(counts.get('/api/v1/pods'), 5 * rounds + 3);
  t.ok((counts.get('/api/v1/events') ?? 0) >= 5 * rounds, 'the events are there');
  const stored = await plane.list('/api/v1/namespaces/default/configmaps');
  const names = new Set(stored.map(({ metadata }) => metadata.name));
  const lost = [...killed.acknowledged, ...restarted.acknowledged].filter((n) => !names.has(n));
  t.same(lost, [], 'no acknowledged write is lost');

  // The controller manager exits if the API server is away for longer than its lease.
  await Promise.all(controllers.map((program) => program.stop()));
  plane.startControllers();
  await plane.call('/api/v1/namespaces/shop', 'DELETE');
  await plane.until('the end of the namespace', async () =>
    (await plane.list('/api/v1/namespaces')).every(({ metadata }) => metadata.name !== 'shop'),
  );
  const { entries } = await lab
    .client()
    .range({ prefix: '/registry/', keysOnly: true, limit: 10_000 });
  const left = entries
    .map(({ key }) => `${Buffer.from(key)}`)
    .filter((key) => key.includes('/shop/'));
  t.same(left, [], 'the store has no key of the namespace');
});
