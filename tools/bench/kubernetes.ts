/* A fixed workload for Kubernetes' own API server, controller manager and scheduler, which reach their store with TLS. */
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import type { Lab } from '../lab/processes/cluster.js';
import { filesOf, type Product } from '../lab/processes/command-lines.js';
import { cpuMsOf, residentMb } from '../lab/processes/usage.js';
import { ControlPlane } from '../lab/programs/control-plane.js';
import { startCluster } from './cluster.js';
import { atCleanup } from './programs.js';
import { alternate, type Pair } from './report.js';
import type { Settings } from './settings.js';

const podsPerDeployment = 10;
const podsPerLargeConfigMap = 50;

export interface KubernetesResult {
  readonly seconds: number;
  /** Of all three servers. */
  readonly cpuSeconds: number;
  /** Of the largest server, since its start. */
  readonly peakMb: number;
}

/** Each store keeps its control plane for all rounds. Nothing warms the servers but the start of the API server. */
export async function kubernetesRounds({
  rounds,
  pods,
}: Settings): Promise<readonly Pair<KubernetesResult>[]> {
  const sides = [await planeOn('keychaindb'), await planeOn('etcd')] as const;
  return alternate(sides, rounds, async ([cluster, plane], round) => {
    const [began, cpuBefore] = [performance.now(), cpuMsOf(cluster)];
    await workload(plane, `round-${round}`, pods);
    return {
      seconds: (performance.now() - began) / 1_000,
      cpuSeconds: (cpuMsOf(cluster) - cpuBefore) / 1_000,
      peakMb: residentMb(cluster, 'VmHWM'),
    };
  });
}

export async function planeOn(product: Product): Promise<readonly [Lab, ControlPlane]> {
  const cluster = await startCluster({ product, isSecure: true });
  const plane = await ControlPlane.create({
    dir: join(cluster.dir, 'kubernetes'),
    urls: cluster.processes.map(({ grpc }) => cluster.urlOf(grpc)),
    tls: filesOf(cluster, 'admin'),
  });
  atCleanup(() => plane.stop());
  await plane.startApiServer();
  plane.startControllers();
  const capacity = { cpu: '64', memory: '256Gi', pods: '100000' };
  const status = { capacity, conditions: [{ type: 'Ready', status: 'True' }] };
  await plane.call('/api/v1/nodes', 'POST', { metadata: { name: 'node' }, status });
  await plane.call('/api/v1/nodes/node', 'PATCH', { spec: { taints: null } });
  await plane.until('the controllers run', async () => {
    return (await plane.count('/api/v1/namespaces/default/serviceaccounts')) > 0;
  });
  return [cluster, plane];
}

/** Makes Deployments, a Secret for each pod and some ConfigMaps of 900 KB; updates each pod; deletes the namespace. */
export async function workload(plane: ControlPlane, name: string, podsMin: number): Promise<void> {
  const deployments = Math.ceil(podsMin / podsPerDeployment);
  const namespace = `/api/v1/namespaces/${name}`;
  const pods = deployments * podsPerDeployment;
  await plane.call('/api/v1/namespaces', 'POST', { metadata: { name } });
  for (let i = 0; i < deployments; i += 1) {
    await plane.call(
      `/apis/apps/v1/namespaces/${name}/deployments`,
      'POST',
      deployment(`app-${i}`),
    );
  }
  for (let i = 0; i < pods; i += 1) {
    const metadata = { name: `data-${i}` };
    await plane.call(`${namespace}/secrets`, 'POST', { metadata, data: { key: base64(1_500) } });
    if (i % podsPerLargeConfigMap > 0) continue;
    await plane.call(`${namespace}/configmaps`, 'POST', {
      metadata,
      data: { key: base64(675_000) },
    });
  }
  await plane.until(`${pods} scheduled pods`, async () => {
    return (await plane.list(`${namespace}/pods?fieldSelector=spec.nodeName=node`)).length === pods;
  });
  // As a kubelet would report it.
  const status = { phase: 'Running', conditions: [{ type: 'Ready', status: 'True' }] };
  for (const { metadata } of await plane.list(`${namespace}/pods`)) {
    await plane.call(`${namespace}/pods/${metadata.name}/status`, 'PATCH', { status });
  }
  await plane.call(namespace, 'DELETE');
  await plane.until('the end of the namespace', async () => {
    return (await plane.list('/api/v1/namespaces')).every(({ metadata }) => metadata.name !== name);
  });
}

function deployment(name: string): object {
  const labels = { app: name };
  const spec = { terminationGracePeriodSeconds: 0, containers: [{ name, image: 'none' }] };
  const template = { metadata: { labels }, spec };
  return {
    metadata: { name },
    spec: { replicas: podsPerDeployment, selector: { matchLabels: labels }, template },
  };
}

function base64(bytes: number): string {
  return randomBytes(bytes).toString('base64');
}
