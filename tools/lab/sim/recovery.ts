import { KeychainError } from '../../../src/base/errors.js';
import { watchStartOf } from '../../../src/client/read-requests.js';
import { MemberState, type View } from '../../../src/gen/keychaindb/v1/coordinator.js';
import { sparesOf } from '../../../src/model/view.js';
import { check } from '../base/check.js';
import { SeededRandom } from '../base/seeded-random.js';
import { SimClient } from './client.js';
import { SimCluster } from './cluster.js';
import type { Place } from './machine.js';
import { compareWithReplay } from './replicas.js';
import { lastingWatches } from './watchers.js';

/** Milliseconds of simulated time that a step of the scenario may take. */
const stepMsMax = 30_000;

/**
 * R27: a node dies, the others go on and die for good, and an operator recovers the chain with the first one, while clients write and watch. No
 * client may take a new revision for a lost one. The ghost checks nothing here: it knows of no loss.
 */
export async function recoverOlder(seed: number): Promise<void> {
  await new Recovery(seed, 0).run();
}

/**
 * R32: the same with three spares, of which one is recovered. It has died before the members, or follows them to the end. The other
 * spares may be ahead of it, and must give up their stores.
 */
export async function recoverWithSpare(seed: number): Promise<void> {
  await new Recovery(seed, 3).run();
}

class Recovery {
  readonly #cluster: SimCluster;
  readonly #random: SeededRandom;
  /** The newest revision that any client knows. */
  #known = 0;
  /** The writes since the recovery, if it was. */
  #isRecovered = false;
  #writtenSince = 0;
  #isOver = false;
  /** Why each watch ended. */
  readonly #ended: string[] = [];
  /** Why the coordinators refused the recovery last. */
  #refusal = '';
  #failure: unknown;

  constructor(seed: number, spareCount: number) {
    this.#random = new SeededRandom(seed);
    const random = this.#random.fork();
    // No head compacts history by itself: only the recovery ends watches.
    const compaction = { compactionShare: 0.5, chunkBytes: 200 };
    const spares = spareCount > 0 ? { count: spareCount, length: 0, zones: [] } : undefined;
    const nodes = spares === undefined ? 3 : 1 + random.int(2);
    this.#cluster = new SimCluster({
      coordinators: 3,
      nodes,
      proxies: 2,
      spares,
      random,
      compaction,
    });
  }

  async run(): Promise<void> {
    const cluster = this.#cluster;
    const random = this.#random;
    const nodes = cluster.of('node');
    cluster.ghost.mayLose = true;
    cluster.startAll();
    await this.#until('every node serves', () => this.#isWhole);
    for (let i = 0; i < 3; i += 1) void this.#write(`writer-${i}`);
    const watches = 4;
    for (let i = 0; i < watches; i += 1) this.#watch(`watcher-${i}`);
    await this.#pass(random.between(200, 1_500));
    const older = random.pick(nodes.filter(({ machine }) => machine.isSpare === cluster.hasSpares));
    if (!older.machine.isSpare || random.chance(0.7)) cluster.crash(older, random.chance(0.5));
    await this.#until('the others go on', () => !this.#serving.includes(older.id));
    await this.#pass(random.between(0, 1_500));
    const lostIds = this.#serving;
    const lost = nodes.filter(({ id }) => lostIds.includes(id));
    for (const place of lost) cluster.crash(place, true);
    // Else the coordinators would let the dead ones feed it.
    await this.#pass(2 * cluster.timing.detectionMs);
    if (cluster.isDown(older)) cluster.start(older);
    if (older.machine.isSpare) await this.#pass(random.between(0, 3_000));
    check(!this.#serving.includes(older.id), 'recovery', 'only an operator gives up data');
    const known = this.#known;
    await this.#recover(older, lostIds);
    await this.#until('writes go on', () => this.#writtenSince > 5);
    check(this.#known > known, 'recovery', 'revisions rise', { known, now: this.#known });
    await this.#until('each watch ends', () => this.#ended.length === watches);
    const reasons = this.#ended.join();
    check(/^COMPACTED(,COMPACTED)*$/.test(reasons), 'recovery', 'they are told why', { reasons });
    // The others return without their data.
    for (const place of lost) cluster.start(place);
    await this.#until('every node serves', () => this.#isWhole);
    this.#isOver = true;
    await this.#pass(10_000);
    const compared = compareWithReplay(cluster);
    let isCompared = false;
    void compared.finally(() => {
      isCompared = true;
    });
    await this.#until('every log is replayed', () => isCompared);
    await compared;
  }

  get #view(): View | undefined {
    return this.#cluster.ghost.decided;
  }

  get #serving(): readonly string[] {
    const members = this.#view?.members ?? [];
    return members.filter(({ state }) => state === MemberState.SERVING).map(({ id }) => id);
  }

  /** Each node serves, or is a current spare. */
  get #isWhole(): boolean {
    const view = this.#view;
    if (view === undefined) return false;
    const spares = this.#cluster.nodesOf(sparesOf(view));
    const current = spares.filter(
      ({ node }) => node?.state.replica.isCurrent && node.state.active?.epoch === view.epoch,
    );
    return this.#serving.length + current.length === this.#cluster.of('node').length;
  }

  async #recover({ id }: Place, lostIds: readonly string[]): Promise<void> {
    const cluster = this.#cluster;
    const ask = (): void => {
      const { coordinator } = this.#random.pick(cluster.of('coordinator'));
      coordinator?.operator.recoverChain({ id, lostIds, expectedEpoch: 0 }, 1_000).then(
        () => {
          this.#isRecovered = true;
        },
        // Coordinators refuse until the node waits and the others are silent.
        (error: unknown) => {
          this.#refusal = String(error);
          cluster.schedule.after(200, ask);
        },
      );
    };
    ask();
    await this.#until('an operator recovers the chain', () => this.#isRecovered);
    check(this.#view?.lineage === 2, 'recovery', 'another lineage begins');
  }

  async #write(name: string): Promise<void> {
    const { schedule } = this.#cluster;
    const client = new SimClient(name, this.#cluster, this.#random.fork());
    const pause = (): Promise<void> =>
      new Promise((resolve) => schedule.after(client.random.between(0, 60), () => resolve()));
    for (let n = 0; !this.#isOver; n += 1) {
      await pause();
      const value = { key: Buffer.from(`key-${n % 5}`), value: Buffer.from(`${name} ${n}`) };
      const before = this.#known;
      const isSince = this.#isRecovered;
      try {
        const answer = await client.write(
          (request) => ({ $case: 'put', value: { ...value, request } }),
          () => undefined,
        );
        if (answer.$case === 'put') this.#written(answer.value.revision, before, isSince);
        if (this.#cluster.hasSpares) await this.#read(client, value.key);
      } catch (error) {
        if (!(error instanceof KeychainError)) this.#failure ??= error;
      }
    }
  }

  /** A spare of the former lineage must not answer. */
  async #read(client: SimClient, key: Uint8Array): Promise<void> {
    const current = this.#cluster.of('node').filter(({ node }) => node?.state.replica.isCurrent);
    const node = current.length > 0 ? client.random.pick(current).id : '';
    const known = this.#known;
    const answer = await client.read({ $case: 'get', value: { key, node, withRevision: true } });
    const revision = answer.$case === 'get' ? (answer.value.served?.revision ?? 0) : 0;
    check(revision >= known, 'recovery', 'no strong read goes back', { node, revision, known });
  }

  #written(revision: number, before: number, isSince: boolean): void {
    const facts = { revision, before };
    this.#checking(() => check(revision > before, 'recovery', 'no revision is given twice', facts));
    this.#known = Math.max(this.#known, revision);
    if (isSince) this.#writtenSince += 1;
  }

  #watch(name: string): void {
    const watches = lastingWatches(name, this.#cluster, this.#random.fork());
    let next = 0;
    watches.open(watchStartOf({}), {
      isFull: () => false,
      tell: (changes, revision) => {
        const facts = { name, next, revision, first: changes[0]?.revision };
        const isNext = next === 0 || changes.length === 0 || changes[0]?.revision === next;
        this.#checking(() => check(isNext, 'recovery', 'a watch misses no revision', facts));
        next = revision + 1;
        this.#known = Math.max(this.#known, revision);
      },
      refuse: ({ reason }) => {
        this.#ended.push(reason);
      },
    });
  }

  #checking(work: () => void): void {
    try {
      work();
    } catch (error) {
      this.#failure ??= error;
    }
  }

  async #pass(milliseconds: number): Promise<void> {
    const { schedule } = this.#cluster;
    await schedule.runUntil(schedule.now + milliseconds, () => {
      const failure = this.#cluster.failure ?? this.#failure;
      if (failure !== undefined) throw failure;
    });
  }

  async #until(what: string, isSo: () => boolean): Promise<void> {
    const { schedule } = this.#cluster;
    const deadline = schedule.now + stepMsMax;
    while (!isSo()) {
      const facts = { serving: this.#serving, ended: this.#ended, refusal: this.#refusal };
      check(schedule.now < deadline, 'liveness', what, facts);
      await this.#pass(20);
    }
  }
}
