/* What the faults, loads and checks of one cluster share. It is also the supervisor, which restarts a process that exits by itself. */

import { once } from 'node:events';
import { connect } from 'node:net';
import { setTimeout as pause } from 'node:timers/promises';
import type { StatusReport } from '../../../../src/api/status/report.js';
import { addressOf } from '../../../../src/base/address.js';
import { SeededRandom } from '../../base/seeded-random.js';
import { until } from '../../base/until.js';
import { type Lab, servingIds } from '../../processes/cluster.js';
import type { Load } from '../../processes/load.js';
import { replaceMember } from '../../processes/members.js';
import type { NameServer } from '../../processes/name-server.js';
import type { Network } from '../../processes/network.js';
import { Recorder } from '../../processes/recorder.js';
import type { Cluster, Defer } from './cluster.js';
import type { Plan, Settings } from './plan.js';
import { type Report, Stuck } from './report.js';
import { Witness } from './witness.js';

export interface RunningLoad {
  /** Resolves when the clients have worked for a while. */
  work?(): Promise<unknown>;
  /** Stops the clients, checks what they saw, and returns their figures. */
  stop(): Promise<string>;
}

/** Milliseconds from SIGTERM to SIGKILL, and from an exit to the next start, as in packaging/. */
const graceMs = 20_000;
const restartMs = 2_000;
/** Milliseconds between two polls. Many runs share the machine. */
const pollMs = 300;
/** Milliseconds after which clients that should have finished count as hung. */
const hungMs = 300_000;

export class Run {
  readonly lab: Lab;
  readonly settings: Settings;
  readonly report: Report;
  readonly defer: Defer;
  readonly random: SeededRandom;
  readonly recorders: Recorder[] = [];
  readonly witness: Witness = new Witness(this);
  readonly loads: RunningLoad[] = [];
  /** The supervisor and the witness leave these processes to a fault. */
  readonly ignored = new Set<string>();
  /** The load, if it is an open loop: only that measures gaps. */
  meter: Load | undefined;
  readonly #network: Network | undefined;
  readonly #names: NameServer | undefined;
  /** When each process that has exited by itself starts again. */
  readonly #restartsAt = new Map<string, number>();

  constructor({ seed, settings = {} }: Plan, cluster: Cluster, report: Report, defer: Defer) {
    this.lab = cluster.lab;
    this.#network = cluster.network;
    this.#names = cluster.names;
    this.settings = settings;
    this.report = report;
    this.defer = defer;
    this.random = new SeededRandom(seed);
    const supervisor = setInterval(() => this.supervise(), pollMs);
    defer(() => clearInterval(supervisor));
  }

  get hasNetwork(): boolean {
    return this.#network !== undefined;
  }

  get network(): Network {
    if (this.#network === undefined) throw new Error('this fault needs network namespaces');
    return this.#network;
  }

  get names(): NameServer {
    if (this.#names === undefined) throw new Error('this fault needs a name server');
    return this.#names;
  }

  /** The processes for clients that no fault has stopped. */
  get entrances(): readonly string[] {
    return this.lab.of('proxy').flatMap(({ id }) => (this.#shouldRun(id) ? [id] : []));
  }

  #shouldRun(id: string): boolean {
    return this.lab.shouldRun(id) && !this.ignored.has(id);
  }

  readonly say = (text: string): void => this.report.say(text);

  readonly work = async (): Promise<void> => {
    await unlessHung(Promise.all(this.loads.map((load) => load.work?.())));
  };

  /** A recorder for one load. The check `linearizable` judges its history. */
  record(): Recorder {
    const recorder = new Recorder(this.lab.client());
    this.recorders.push(recorder);
    return recorder;
  }

  supervise(): void {
    for (const id of this.lab.ids) {
      const restartsAt = this.#restartsAt.get(id);
      if (!this.#shouldRun(id) || this.lab.isRunning(id)) this.#restartsAt.delete(id);
      else if (restartsAt === undefined) {
        this.report.add('a server crashed', `${id} has exited by itself`);
        this.#restartsAt.set(id, performance.now() + restartMs);
      } else if (performance.now() > restartsAt) {
        this.#restartsAt.delete(id);
        this.lab.start(id);
      }
    }
  }

  /** Notes how long a step took, and what clients noticed of it until they have worked again. */
  async step(name: string, work: () => Promise<unknown>): Promise<void> {
    const { meter } = this;
    const [from, failedBefore] = [performance.now(), meter?.failures ?? 0];
    meter?.restartGaps();
    await work();
    const took = `${name}: ${Math.round(performance.now() - from)} ms`;
    await this.work();
    if (meter === undefined) return this.say(took);
    const gaps = `writes ${meter.gaps.writeGapMs} ms, reads ${meter.gaps.readGapMs} ms`;
    this.say(`${took}; longest gap of ${gaps}; ${meter.failures - failedBefore} failed`);
  }

  /** Notes what `status` says at these servers. etcd has no such report. */
  async sayProblems(ids: readonly string[]): Promise<void> {
    if (this.lab.product === 'etcd') return;
    for (const id of ids) {
      const status = await this.lab
        .json<Partial<StatusReport>>(id, '/v1/status')
        .catch(() => undefined);
      const problems = status?.problems?.map(({ message }) => message).join('; ') ?? 'no answer';
      this.say(`status at ${id}: ${problems}`);
    }
  }

  /** Resolves when the servers accept connections, which may be long before they are ready. */
  async start(ids: readonly string[]): Promise<void> {
    this.say(`start ${ids}`);
    for (const id of ids) {
      this.ignored.delete(id);
      this.lab.start(id);
    }
    for (const id of ids) {
      await this.eventually(`${id} listens`, () => {
        const socket = connect(addressOf(this.lab.named(id).grpc));
        return once(socket, 'connect').finally(() => socket.destroy());
      });
    }
  }

  signal(ids: readonly string[], signal: NodeJS.Signals): void {
    this.say(`${signal} ${ids}`);
    for (const id of ids) if (this.lab.isRunning(id)) this.lab.signal(id, signal);
  }

  async stop(ids: readonly string[], signal: NodeJS.Signals): Promise<void> {
    this.supervise();
    // One that has just crashed gets no signal, and must stay down all the same.
    for (const id of ids) if (!this.lab.isRunning(id)) this.ignored.add(id);
    this.signal(ids, signal);
    const grace = setTimeout(() => this.signal(ids, 'SIGKILL'), graceMs);
    for (const id of ids) await this.lab.gone(id);
    clearTimeout(grace);
  }

  /** Stops a server, and empties its disk. etcd also gets the `member remove` and `member add` that it needs. */
  async replaceDisk(id: string): Promise<void> {
    this.say(`a new disk for ${id}`);
    this.ignored.add(id);
    await replaceMember(this.lab, this.lab.named(id));
  }

  /** Resolves with the chain, head first, when it consists of the nodes that run. */
  async chain(): Promise<readonly string[]> {
    const { lab } = this;
    const running = lab.of('node').flatMap(({ id }) => (lab.isRunning(id) ? [id] : []));
    return servingIds(await lab.serving(running, this.healMs).catch(Stuck.rethrow));
  }

  /** Waits until /health and /readyz pass at all servers at once. A witness has only /readyz. */
  async healthy(): Promise<void> {
    const check = async (id: string, path: string): Promise<void> => {
      const response = await this.lab.fetch(id, path);
      const text = await response.text();
      const isOldEtcd = this.lab.product === 'etcd' && response.status === 404;
      if (!response.ok && !isOldEtcd)
        throw new Error(`${id}${path}: ${text.replaceAll('\n', ' ')}`);
    };
    await this.eventually('the health checks pass', async () => {
      await Promise.all(this.lab.ids.map((id) => check(id, '/readyz')));
      await Promise.all(this.lab.of('proxy').map(({ id }) => check(id, '/health')));
    });
    this.say('the health checks pass');
  }

  /** Milliseconds that the cluster gets to recover by itself. */
  get healMs(): number {
    return 1_000 * (this.settings.healSeconds ?? 60);
  }

  /** Like `until`, but rejects with `Stuck`. */
  eventually<T>(what: string, poll: () => Promise<T | false>): Promise<T> {
    return until(what, poll, this.healMs, pollMs).catch(Stuck.rethrow);
  }

  /** The address for clients that `top` must tell from the others. @param host from 1 to 253, and above the number of processes */
  async clientHost(host: number): Promise<string> {
    return this.#network?.addOutside(host) ?? `127.0.0.${host}`;
  }
}

export function unlessHung<T>(work: Promise<T>): Promise<T> {
  const hung = pause(hungMs, undefined, { ref: false }).then(() =>
    Promise.reject(new Error('the clients hang')),
  );
  return Promise.race([work, hung]);
}
