import { KeychainError } from '../../../src/base/errors.js';
import { nodeDefaults, type ProxySettings } from '../../../src/base/settings.js';
import { tokenOf } from '../../../src/model/auth/token.js';
import { check } from '../base/check.js';
import { SeededRandom } from '../base/seeded-random.js';
import { SimClient } from './client.js';
import { type ClusterOptions, SimCluster } from './cluster.js';
import { Core } from './core.js';
import { EtcdClient, type EtcdClientOptions, type Habits } from './etcd-client.js';
import { inject } from './fault-plan.js';
import { planOf, withSpares } from './plan.js';
import { wallStart } from './process.js';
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
/** Longer than any pause of a slow reader, and shorter than the time between two marks of a node. */
const lateMs = 2_500;
/** Logs of this size keep their beginning. */
const calm = {
  coordinators: 3,
  nodes: 3,
  proxies: 1,
  compaction: { compactionShare: 1, chunkBytes: 100_000 },
};

type Seen = EtcdClientOptions['seen'];

/**
 * Clients like etcd's Go client watch through the real watch stream of `src/api/etcd`, while faults, compactions and slow reading happen
 * and their token ages (R29, R30). Every second seed has spares. Throws at the first event that is lost or repeated.
 */
export async function watchUnderFaults(seed: number): Promise<Seen> {
  const plan = seed % 2 === 0 ? withSpares(planOf(seed, faultsMs)) : planOf(seed, faultsMs);
  const habits = { watches: 6, reconnects: true, replays: true, progressNotify: true };
  const run = await Run.begin(seed, plan, {
    ...habits,
    proxySettings: { watchProgressNotifyInterval: 200 },
    keptRevisions: 60,
  });
  const { cluster } = run;
  const { schedule, ghost } = cluster;
  const weather = new Weather(cluster);
  const from = schedule.now;
  // A wall clock that jumps by hours expires tokens for a true reason.
  for (const fault of plan.faults.filter(({ kind }) => !/wall/i.test(kind))) {
    schedule.at(from + 1_000 + fault.at, () => inject(weather, fault));
  }
  await run.pass(faultsMs);
  weather.end();
  const { revision } = ghost;
  const isDone = (): boolean => run.clients.every((client) => client.hasReached(revision));
  const core = Core.all(cluster);
  while (!isDone() && schedule.now < from + calmMsMax) {
    core.heal();
    await run.pass(500);
  }
  check(isDone(), 'watches', 'each watch gets all events in the end', { revision });
  return run.seen;
}

/**
 * Watches that are left alone outlast their token's time, compactions at the newest revision, slow reading and a pause of each node.
 * Quiet ones hear of progress, so that their client could resume them at another server.
 */
export async function watchForLong(seed: number): Promise<Seen> {
  const habits = { watches: 30, reconnects: false, replays: false, progressNotify: true };
  const run = await Run.begin(seed, calm, { ...habits, keptRevisions: 0 });
  await run.pass(1_000);
  const { revision } = run.cluster.ghost;
  for (const { process } of run.cluster.places) process?.jumpWall(2 * nodeDefaults.authTokenTtl);
  await run.pass(4_000);
  for (const { process } of run.cluster.of('node')) {
    process?.pause();
    await run.pass(2_000);
    process?.resume();
    await run.pass(1_000);
  }
  const isTold = run.clients.every((client) => client.hasReached(revision));
  check(isTold, 'watches', 'a quiet watch hears of progress', { revision });
  return run.seen;
}

/** Without faults no event waits for a timer, also in a replay on a stream that was full. */
export async function watchPromptly(seed: number): Promise<Seen> {
  const habits = { watches: 60, reconnects: false, replays: true, progressNotify: false };
  const run = await Run.begin(seed, calm, habits);
  await run.pass(tokenMs);
  // A later event would carry the earlier ones along.
  run.isWriting = false;
  for (let round = 0; round < 10; round += 1) {
    const [{ revision }, { now }] = [run.cluster.ghost, run.cluster.schedule];
    await run.pass(lateMs);
    const isPrompt = run.clients.every((client) => client.hasEvents(revision, now));
    check(isPrompt, 'watches', 'no event waits for a timer', { revision });
  }
  return run.seen;
}

export const watchScenarios = [watchForLong, watchPromptly, watchUnderFaults];

interface RunOptions extends Habits {
  /** Absent: the default of the product. */
  readonly proxySettings?: Partial<ProxySettings>;
  /** Compactions keep up to this many revisions. Absent: nobody compacts. */
  readonly keptRevisions?: number;
}

class Run {
  readonly clients: EtcdClient[] = [];
  readonly seen = { events: 0, progress: 0, compacted: 0 };
  isWriting = true;
  readonly cluster: SimCluster;
  readonly #options: RunOptions;
  readonly #random: SeededRandom;
  readonly #writer: SimClient;
  #failure: unknown;

  /** Resolves when the clients watch. */
  static async begin(
    seed: number,
    shape: Omit<ClusterOptions, 'random'>,
    options: RunOptions,
  ): Promise<Run> {
    const random = new SeededRandom(seed);
    const cluster = new SimCluster({
      ...shape,
      proxySettings: options.proxySettings,
      random: random.fork(),
    });
    cluster.startAll();
    const run = new Run(cluster, random, options);
    run.#work().catch(run.#failed);
    while (run.clients.length === 0) {
      check(cluster.schedule.now < calmMsMax, 'liveness', 'a new cluster takes writes');
      await run.pass(stepMs);
    }
    return run;
  }

  private constructor(cluster: SimCluster, random: SeededRandom, options: RunOptions) {
    this.cluster = cluster;
    this.#options = options;
    this.#random = random;
    this.#writer = new SimClient('writer', cluster, random.fork());
    this.#writer.token = tokenOf({ tokenKey }, root, wallStart + 100_000_000);
  }

  readonly #failed = (error: unknown): void => {
    this.#failure ??= error;
  };

  async pass(ms: number): Promise<void> {
    const { schedule, ghost } = this.cluster;
    for (const until = schedule.now + ms; schedule.now < until;) {
      await schedule.runUntil(schedule.now + stepMs, () => {
        ghost.check();
        const failure = this.cluster.failure ?? this.#failure;
        if (failure !== undefined) throw failure;
      });
    }
  }

  async #work(): Promise<void> {
    const { cluster } = this;
    const { ghost, schedule } = cluster;
    const random = this.#random;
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
    const token = tokenOf({ tokenKey }, root, wallStart + Math.floor(schedule.now) + tokenMs);
    for (const name of ['go-1', 'go-2']) {
      const options = {
        cluster,
        committed: cluster.committed,
        token,
        keys: [...keys, 'never'],
        seen: this.seen,
        failed: this.#failed,
      };
      this.clients.push(
        new EtcdClient(name, { ...this.#options, ...options, random: random.fork() }),
      );
    }
    const { keptRevisions } = this.#options;
    // A watch can't begin in a past that was compacted before the client has opened it.
    const compactsFrom = schedule.now + 3_000;
    while (this.isWriting) {
      const key = Buffer.from(random.pick(keys.slice(0, random.chance(0.1) ? undefined : -1)));
      await this.#write((request) => ({ $case: 'put', value: { key, value: key, request } }));
      if (keptRevisions !== undefined && schedule.now > compactsFrom && random.chance(0.05)) {
        const revision = Math.max(1, ghost.revision - random.int(keptRevisions + 1));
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
      this.cluster.schedule.after(this.#random.between(1, 20), resolve);
    });
  }
}
