import assert from 'node:assert/strict';
import { chmodSync, existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import type { Command, Containers } from '../processes/containers.js';
import type { ControlPlane } from '../programs/control-plane.js';
import { apiVariables, giveApiAccess } from './api-access.js';
import type { Claim, Data, EndpointSlice, Pod, Texts } from './objects.js';
import { MissingObject, PodInputs, type Sources } from './pod-inputs.js';
import { RunningPod, removePod } from './running-pod.js';

/*
 * Stands in for the kubelets of all nodes, the volume provisioner and the cluster's DNS. Each scheduled pod runs as a process under
 * bubblewrap, with its own command, variables, mounts and probes. Resource limits and security contexts are not applied: every process
 * has the user 1000 and a read-only root. There is no kube-proxy: the name of a service resolves to its ready pods.
 */

const pollMs = 500;
const hostsFileBytes = 16_384;

export interface KubeletOptions {
  readonly plane: ControlPlane;
  readonly containers: Containers;
  readonly dir: string;
  /** The built checkout that stands for each image. */
  readonly images: Texts;
}

export class Kubelet {
  readonly #options: KubeletOptions;
  /** By the uid of the pod. Deleted pods stay, for their logs. */
  readonly #running = new Map<string, RunningPod>();
  readonly #inputs = new Map<string, PodInputs>();
  readonly #syncing: Promise<void>;
  #isStopped = false;

  constructor(options: KubeletOptions) {
    this.#options = options;
    this.#syncing = this.#run();
  }

  async addNode(name: string, zone?: string): Promise<void> {
    const { plane } = this.#options;
    const labels = { 'kubernetes.io/hostname': name, 'topology.kubernetes.io/zone': zone };
    const status = {
      capacity: { cpu: '8', memory: '16Gi', pods: '110' },
      conditions: [{ type: 'Ready', status: 'True' }],
    };
    await plane.call('/api/v1/nodes', 'POST', { metadata: { name, labels }, status });
    await plane.call(`/api/v1/nodes/${name}`, 'PATCH', { spec: { taints: null } });
  }

  /** All pods that ever ran in a namespace, oldest first. */
  pods(namespace: string): readonly RunningPod[] {
    return [...this.#running.values()].filter(({ pod }) => pod.metadata.namespace === namespace);
  }

  /** The newest pod with this name. */
  pod(namespace: string, name: string): RunningPod {
    const found = this.pods(namespace).findLast(({ pod }) => pod.metadata.name === name);
    if (found === undefined) throw new Error(`${name} has never run`);
    return found;
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#syncing;
    for (const pod of this.#running.values()) pod.abandon();
    await this.#options.containers.stop();
    await Promise.all([...this.#running.values()].map(({ ended }) => ended));
  }

  async #run(): Promise<void> {
    while (!this.#isStopped) {
      // Pods come first, so that all they refer to is at least as new.
      const pods = await this.#list<Pod>('/api/v1/pods');
      const [secrets, configMaps, claims, slices] = await Promise.all([
        this.#list<Data>('/api/v1/secrets?labelSelector=owner!=helm'),
        this.#list<Data>('/api/v1/configmaps'),
        this.#list<Claim>('/api/v1/persistentvolumeclaims'),
        this.#list<EndpointSlice>('/apis/discovery.k8s.io/v1/endpointslices'),
      ]);
      for (const claim of claims) await this.#provision(claim);
      for (const namespace of new Set(pods.map(({ metadata }) => metadata.namespace))) {
        // Running pods have this very file mounted, and must never find it truncated.
        writeFileSync(
          this.#hostsFile(namespace),
          hostsOf(slices, namespace).padEnd(hostsFileBytes, '\n'),
          { flag: existsSync(this.#hostsFile(namespace)) ? 'r+' : 'w' },
        );
      }
      for (const pod of pods)
        if (pod.spec.nodeName) await this.#sync(pod, { secrets, configMaps, claims });
      await setTimeout(pollMs);
    }
  }

  async #sync(pod: Pod, sources: Sources): Promise<void> {
    const { plane, containers } = this.#options;
    const { uid, deletionTimestamp } = pod.metadata;
    const running = this.#running.get(uid);
    if (deletionTimestamp !== undefined) {
      if (running === undefined) return removePod(plane, pod);
      return void running.delete().catch((error: Error) => assert(this.#isStopped, error));
    }
    const command = this.#commandOf(pod, sources);
    if (command === undefined) return;
    if (running !== undefined) running.command = command;
    else {
      const host = this.#running.size + 1;
      await containers.addHost(host);
      const place = { plane, containers, host };
      await giveApiAccess(pod, place, this.#options.dir);
      this.#running.set(uid, new RunningPod(pod, command, place));
    }
  }

  /** Undefined: an object that the pod refers to is missing. */
  #commandOf(pod: Pod, sources: Sources): Command | undefined {
    const { uid, namespace } = pod.metadata;
    const [{ image }] = pod.spec.containers;
    const build = this.#options.images[image] ?? assert.fail(`there is no image ${image}`);
    const inputs = this.#inputs.get(uid) ?? new PodInputs(pod, this.#options.dir);
    this.#inputs.set(uid, inputs);
    try {
      const command = inputs.command(sources);
      return {
        ...command,
        build,
        env: { ...apiVariables, ...command.env },
        readOnly: { ...command.readOnly, '/etc/hosts': this.#hostsFile(namespace) },
      };
    } catch (error) {
      if (error instanceof MissingObject) return undefined;
      throw error;
    }
  }

  /** Makes a volume like a new ext4 file system. The controller manager binds it. */
  async #provision({ metadata: { name, namespace, uid }, spec }: Claim): Promise<void> {
    const path = join(this.#options.dir, uid);
    if (existsSync(path)) return;
    mkdirSync(join(path, 'lost+found'), { recursive: true });
    // The mode after a kubelet has applied `fsGroup`.
    chmodSync(path, 0o2775);
    await this.#options.plane.call('/api/v1/persistentvolumes', 'POST', {
      metadata: { name: uid },
      spec: {
        accessModes: spec.accessModes,
        capacity: spec.resources.requests,
        claimRef: { name, namespace, uid },
        hostPath: { path },
      },
    });
  }

  #hostsFile(namespace: string): string {
    return join(this.#options.dir, `${namespace}.hosts`);
  }

  async #list<Kind>(path: string): Promise<readonly Kind[]> {
    return (await this.#options.plane.call<{ items: Kind[] }>(path)).items;
  }
}

/** The names that a pod in this namespace can resolve, with its search domains. */
function hostsOf(slices: readonly EndpointSlice[], own: string): string {
  const lines = slices.flatMap(({ metadata: { namespace, labels }, endpoints }) => {
    const service = labels?.['kubernetes.io/service-name'];
    const domains = ['', '.svc', '.svc.cluster.local'].map((end) => `.${namespace}${end}`);
    if (namespace === own) domains.push('');
    return (endpoints ?? [])
      .filter(({ conditions }) => conditions.ready)
      .map(({ addresses, hostname }) => {
        const names = hostname === undefined ? [service] : [service, `${hostname}.${service}`];
        return [
          addresses[0],
          ...names.flatMap((name) => domains.map((domain) => name + domain)),
        ].join(' ');
      });
  });
  return ['127.0.0.1 localhost', ...lines].join('\n');
}
