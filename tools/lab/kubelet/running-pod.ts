import { setTimeout } from 'node:timers/promises';
import type { Command, Container, Containers, Ended } from '../processes/containers.js';
import { addressOf } from '../processes/containers.js';
import type { ControlPlane } from '../programs/control-plane.js';
import type { Pod, Probe } from './objects.js';

const restartMs = 1_000;

export interface PodPlace {
  readonly plane: ControlPlane;
  readonly containers: Containers;
  /** Each pod has a host of its own, so a pod that is made again has another address. */
  readonly host: number;
}

/** The life of one pod: starts, probes, status reports and the graceful end. */
export class RunningPod {
  readonly pod: Pod;
  /** For the next start. */
  command: Command;
  restarts = 0;
  /** Resolves when the container has exited for the last time. */
  readonly ended: Promise<void>;
  readonly #place: PodPlace;
  #container: Container | undefined;
  #deleted: Promise<void> | undefined;
  #isAbandoned = false;

  constructor(pod: Pod, command: Command, place: PodPlace) {
    this.pod = pod;
    this.command = command;
    this.#place = place;
    this.ended = this.#run();
  }

  get log(): string {
    return this.#place.containers.logOf(this.#place.host);
  }

  /** As `kubectl exec`: with the address, variables and mounts of the pod. */
  exec(words: readonly string[]): Promise<Ended> {
    return this.#place.containers.run(this.#place.host, { ...this.command, words });
  }

  /** Stops the container, and then removes the pod from the API server. */
  delete(): Promise<void> {
    this.#deleted ??= this.#delete();
    return this.#deleted;
  }

  /** The container will not be started again. */
  abandon(): void {
    this.#isAbandoned = true;
  }

  async #run(): Promise<void> {
    const { containers, host } = this.#place;
    const { restartPolicy } = this.pod.spec;
    while (!this.#isAbandoned) {
      const container = containers.serve(host, this.command);
      this.#container = container;
      const exited = container.exitCode.finally(() => {
        this.#container = undefined;
      });
      const [code] = await Promise.all([exited, this.#watch(container)]);
      if (
        this.#isAbandoned ||
        restartPolicy === 'Never' ||
        (restartPolicy === 'OnFailure' && code === 0)
      ) {
        return this.#report(code === 0 ? 'Succeeded' : 'Failed', false);
      }
      this.restarts += 1;
      await this.#report('Running', false);
      await setTimeout(restartMs);
    }
  }

  async #watch(container: Container): Promise<void> {
    const [{ startupProbe, livenessProbe, readinessProbe }] = this.pod.spec.containers;
    await this.#report('Running', readinessProbe === undefined);
    for await (const hasStarted of this.#verdicts(startupProbe, container)) {
      if (hasStarted) break;
      await container.signal('SIGKILL');
    }
    const liveness = async (): Promise<void> => {
      for await (const isAlive of this.#verdicts(livenessProbe, container)) {
        if (!isAlive) await container.signal('SIGKILL');
      }
    };
    const readiness = async (): Promise<void> => {
      for await (const isReady of this.#verdicts(readinessProbe, container))
        await this.#report('Running', isReady);
    };
    await Promise.all([liveness(), readiness()]);
  }

  /** Yields each change of a probe's result while the container runs. Like a kubelet, it shows and checks no certificate. */
  async *#verdicts(probe: Probe | undefined, container: Container): AsyncGenerator<boolean> {
    if (probe === undefined) return;
    const { containers, host } = this.#place;
    const { scheme, port, path } = probe.httpGet;
    const named = this.pod.spec.containers[0].ports?.find(({ name }) => name === port);
    const url = `${scheme}://${addressOf(host)}:${named?.containerPort ?? port}${path}`;
    const words = ['curl', '--fail', '--insecure', '--max-time', `${probe.timeoutSeconds}`, url];
    let failures = 0;
    let last: boolean | undefined;
    while (this.#container === container) {
      const passes = (await containers.run(host, { words })).code === 0;
      failures = passes ? 0 : failures + 1;
      if (passes !== last && (passes || failures >= probe.failureThreshold)) {
        last = passes;
        yield passes;
      }
      await untilExit(container, probe.periodSeconds);
    }
  }

  async #delete(): Promise<void> {
    const { plane, containers, host } = this.#place;
    const { spec } = this.pod;
    const container = this.#container;
    this.abandon();
    if (container !== undefined) {
      const preStop = spec.containers[0].lifecycle?.preStop.sleep.seconds ?? 0;
      await untilExit(container, preStop);
      await container.signal('SIGTERM');
      await untilExit(container, spec.terminationGracePeriodSeconds - preStop);
      await container.signal('SIGKILL');
    }
    await this.ended;
    await containers.unplug(host);
    await removePod(plane, this.pod);
  }

  async #report(phase: string, isReady: boolean): Promise<void> {
    const podIP = addressOf(this.#place.host);
    const ready = {
      type: 'Ready',
      status: isReady ? 'True' : 'False',
      lastTransitionTime: new Date().toISOString(),
    };
    const status = { phase, podIP, podIPs: [{ ip: podIP }], conditions: [ready] };
    const metadata = { uid: this.pod.metadata.uid };
    await this.#place.plane
      .call(`${pathOf(this.pod)}/status`, 'PATCH', { metadata, status })
      .catch(unlessGone);
  }
}

export async function removePod(plane: ControlPlane, pod: Pod): Promise<void> {
  const options = { gracePeriodSeconds: 0, preconditions: { uid: pod.metadata.uid } };
  await plane.call(pathOf(pod), 'DELETE', options).catch(unlessGone);
}

/** A controller may have removed a pod that has ended, and made another one with its name. */
function unlessGone(error: unknown): void {
  if (!/: (404|409) /.test(String(error))) throw error;
}

function pathOf({ metadata }: Pod): string {
  return `/api/v1/namespaces/${metadata.namespace}/pods/${metadata.name}`;
}

async function untilExit({ exitCode }: Container, secondsMax: number): Promise<void> {
  await Promise.race([exitCode, setTimeout(1_000 * secondsMax, undefined, { ref: false })]);
}
