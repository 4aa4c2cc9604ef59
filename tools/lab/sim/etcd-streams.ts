import { kvHandler } from '../../../src/api/service.js';
import { tokenOf } from '../../../src/auth/token.js';
import { noBytes } from '../../../src/base/bytes.js';
import { KeychainError } from '../../../src/base/errors.js';
import { Calls } from '../../../src/etcd/client-call.js';
import { acceptWatches } from '../../../src/etcd/watch-stream.js';
import type { WatchRequest, WatchResponse } from '../../../src/gen/etcdserverpb/watch.js';
import type { ProxyHandle } from '../../../src/proxy/runtime.js';
import { ProxyWatches } from '../../../src/proxy/watches.js';
import { check } from '../base/check.js';
import { SeededRandom } from '../base/seeded-random.js';
import { SimClient } from './client.js';
import { SimCluster } from './cluster.js';
import { CommittedChanges } from './committed-changes.js';
import { Core } from './core.js';
import { EtcdClient, type EtcdClientOptions } from './etcd-client.js';
import { inject } from './fault-plan.js';
import { addressOf } from './place.js';
import { planOf } from './plan.js';
import { type SimProcess, wallStart } from './process.js';
import { slowReaders } from './slow-reader.js';
import { Weather } from './weather.js';

const tokenKey = new Uint8Array(32).fill(7);
/** The first user that is added. */
const root = { name: 'root', since: 2 };
const keys = ['busy', 'busy', 'busy', 'other', 'quiet'];
const faultsMs = 12_000;
/** The token of the watches names this lifetime. Only its use keeps it valid for the rest of the run. */
const tokenMs = 6_000;
const calmMsMax = 120_000;
const stepMs = 20;

/**
 * Clients like etcd's Go client watch through the real watch stream of `src/etcd`, while faults, compactions and slow reading happen
 * and their token ages (R29, R30). Throws at the first event that is lost or repeated.
 */
export async function watchUnderFaults(seed: number): Promise<EtcdClientOptions['seen']> {
  const plan = planOf(seed, faultsMs);
  const cluster = new SimCluster({ ...plan, random: new SeededRandom(plan.clusterSeed) });
  const { schedule, ghost } = cluster;
  const run = new Run(cluster, new SeededRandom(plan.workloadSeed));
  cluster.startAll();
  run.begin();
  await run.until(() => run.clients.length > 0 || schedule.now > 10_000);
  // The cluster runs older programs, which prolong no tokens.
  if (run.clients.length === 0) return run.seen;
  const weather = new Weather(cluster);
  const from = schedule.now;
  // A wall clock that jumps by hours expires tokens for a true reason.
  for (const fault of plan.faults.filter(({ kind }) => !/wall/i.test(kind))) {
    schedule.at(from + 1_000 + fault.at, () => inject(weather, fault));
  }
  await run.until(() => schedule.now > from + faultsMs);
  weather.end();
  const { revision } = ghost;
  const isDone = (): boolean => run.clients.every((client) => client.hasReached(revision));
  const core = Core.all(cluster);
  while (!isDone() && schedule.now < from + calmMsMax) {
    core.heal();
    const until = schedule.now + 500;
    await run.until(() => schedule.now > until);
  }
  check(isDone(), 'watches', 'each watch gets all events in the end', { revision });
  return run.seen;
}

class Run {
  readonly clients: EtcdClient[] = [];
  readonly seen = { events: 0, progress: 0, compacted: 0 };
  readonly #cluster: SimCluster;
  readonly #random: SeededRandom;
  readonly #writer: SimClient;
  readonly #served = new WeakSet<ProxyHandle>();
  #token: string | undefined;
  #failure: unknown;

  constructor(cluster: SimCluster, random: SeededRandom) {
    this.#cluster = cluster;
    this.#random = random;
    this.#writer = new SimClient('writer', cluster, random.fork());
    this.#writer.token = tokenOf({ tokenKey }, root, wallStart + 100_000_000);
  }

  readonly #failed = (error: unknown): void => {
    this.#failure ??= error;
  };

  begin(): void {
    this.#work().catch(this.#failed);
  }

  async until(isDone: () => boolean): Promise<void> {
    const { schedule, ghost } = this.#cluster;
    while (!isDone()) {
      for (const { id, proxy, process } of this.#cluster.of('proxy')) {
        if (proxy !== undefined && process?.isDead === false) this.#serve(id, proxy, process);
      }
      await schedule.runUntil(schedule.now + stepMs, () => {
        ghost.check();
        const failure = this.#cluster.failure ?? this.#failure;
        if (failure !== undefined) throw failure;
      });
    }
  }

  /** Gives a new process of a proxy etcd's watch service. */
  #serve(id: string, proxy: ProxyHandle, process: SimProcess): void {
    if (this.#served.has(proxy)) return;
    this.#served.add(proxy);
    const { network, schedule, timing } = this.#cluster;
    const { clock, random } = process;
    const { view$, users } = proxy;
    const watches = new ProxyWatches({
      view$,
      users,
      clock,
      random,
      timing,
      nodes: network.dialer(process, 'watches'),
    });
    const calls = new Calls({ name: id, clock, handler: kvHandler(proxy), view: () => proxy.view });
    // Simulated channels have no metadata, so all of them get the one token.
    const begin = () =>
      calls.begin({ leftMs: undefined, trace: noBytes, token: this.#token, address: '' });
    const accept = acceptWatches({ watches, clock, begin, progressNotifyMs: 200 });
    const slow = slowReaders<WatchResponse, WatchRequest>(accept, schedule, random.fork());
    network.listen(process, addressOf(id), 'etcd', slow);
  }

  async #work(): Promise<void> {
    const cluster = this.#cluster;
    const { ghost, schedule } = cluster;
    const random = this.#random;
    while ((ghost.decided?.records ?? 0) < 2) await this.#pause();
    for (const change of [
      { $case: 'addUser', value: { name: root.name, password: undefined } },
      { $case: 'grantRole', value: { user: root.name, role: 'root' } },
      { $case: 'enable', value: { tokenKey } },
    ] as const) {
      await this.#write((request) => ({
        $case: 'changeAuth',
        value: { change: { change }, request },
      }));
    }
    this.#token = tokenOf({ tokenKey }, root, wallStart + Math.floor(schedule.now) + tokenMs);
    const committed = new CommittedChanges(() => ghost.log());
    for (const name of ['go-1', 'go-2']) {
      const options = { cluster, committed, keys, seen: this.seen, failed: this.#failed };
      this.clients.push(new EtcdClient(name, { ...options, random: random.fork() }));
    }
    // The run ends when nobody advances the schedule any more.
    for (;;) {
      const key = Buffer.from(random.pick(keys.slice(0, random.chance(0.1) ? undefined : -1)));
      const revision = Math.max(1, ghost.revision - random.int(60));
      await this.#write((request) => ({ $case: 'put', value: { key, value: key, request } }));
      if (random.chance(0.02)) {
        await this.#write((request) => ({ $case: 'compact', value: { revision, request } }));
      }
      await this.#pause();
    }
  }

  /** The ghost knows what was committed, so the outcome does not matter. */
  async #write(asked: Parameters<SimClient['write']>[0]): Promise<void> {
    await this.#writer
      .write(asked, () => undefined)
      .catch((thrown: unknown) => {
        if (!(thrown instanceof KeychainError)) throw thrown;
      });
  }

  #pause(): Promise<void> {
    return new Promise((resolve) => {
      this.#cluster.schedule.after(this.#random.between(1, 20), resolve);
    });
  }
}
