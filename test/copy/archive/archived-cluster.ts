import assert from 'node:assert/strict';
import { noBytes } from '../../../src/base/bytes.js';
import { timingDefault } from '../../../src/base/timing.js';
import type { LogBounds } from '../../../src/chain/ledger/log-range.js';
import { listTimelines } from '../../../src/copy/archive/locate.js';
import type { ShippingLimits } from '../../../src/copy/archive/shipping.js';
import type { Timeline } from '../../../src/copy/archive/timeline.js';
import type { ShippingStatus } from '../../../src/gen/keychaindb/v1/coordinator.js';
import { CompactRequest } from '../../../src/gen/keychaindb/v1/kv.js';
import { SeededRandom } from '../../../tools/lab/base/seeded-random.js';
import { SimArchive } from '../../../tools/lab/sim/archive.js';
import { SimClient } from '../../../tools/lab/sim/client.js';
import { SimCluster } from '../../../tools/lab/sim/cluster.js';
import type { Place } from '../../../tools/lab/sim/machine.js';

interface Options extends Partial<ShippingLimits> {
  readonly nodes?: number;
  /** Clusters with the same seed are clones. */
  readonly seed?: number;
  readonly bounds?: Partial<LogBounds>;
}

/** Simulated servers with an archive, which a test drives step by step. */
export class ArchivedCluster {
  readonly archive: SimArchive;
  readonly cluster: SimCluster;
  readonly #client: SimClient;

  private constructor({ nodes = 1, seed = 1, bounds, ...limits }: Options) {
    this.archive = new SimArchive(new SeededRandom(1), limits);
    this.cluster = new SimCluster({
      coordinators: 0,
      nodes: 0,
      proxies: 0,
      servers: { count: nodes, founders: nodes },
      random: new SeededRandom(seed),
      timing: timingDefault,
      compaction: { ...bounds, compactionShare: 1 },
      archive: this.archive,
    });
    this.#client = new SimClient('client', this.cluster, new SeededRandom(seed));
  }

  static async start(options: Options = {}): Promise<ArchivedCluster> {
    const it = new ArchivedCluster(options);
    it.cluster.startAll();
    await it.until(() => it.cluster.of('node').every(({ node }) => node?.state.servedEpoch));
    await it.archived();
    return it;
  }

  get tail(): Place {
    const tail = this.cluster.of('node').find(({ node }) => node?.state.authority);
    assert(tail !== undefined, 'the chain has a tail');
    return tail;
  }

  /** As the coordinators have heard it from the tail. */
  get status(): ShippingStatus | undefined {
    const { cluster } = this;
    const heard = cluster
      .of('coordinator')
      .flatMap(({ coordinator }) => coordinator?.nodes() ?? []);
    const tail = cluster.ghost.decided?.members.at(-1);
    return heard.find(({ id }) => id === tail?.id)?.vitals?.archive?.shipping;
  }

  /** The objects with this text in their names, oldest first. */
  names(part: string): string[] {
    return [...this.archive.objects.keys()].filter((name) => name.includes(part)).sort();
  }

  async timeline(): Promise<Timeline> {
    const [only] = await listTimelines(this.archive.reader());
    assert(only !== undefined);
    return only;
  }

  pass(milliseconds: number): Promise<void> {
    const { cluster } = this;
    return cluster.schedule.runUntil(cluster.schedule.now + milliseconds, () =>
      assert.ifError(cluster.failure),
    );
  }

  async until(isSo: () => unknown): Promise<void> {
    for (let waited = 0; !isSo(); waited += 5) {
      assert(waited < 30_000, `not within 30 s: ${isSo}; ${JSON.stringify(this.status)}`);
      await this.pass(5);
    }
  }

  async done<Result>(work: Promise<Result>): Promise<Result> {
    let isSettled = false;
    void Promise.allSettled([work]).then(() => {
      isSettled = true;
    });
    await this.until(() => isSettled);
    return work;
  }

  /** Resolves with the revision after the write. */
  async write(asked: Parameters<SimClient['write']>[0]): Promise<number> {
    await this.done(this.#client.write(asked, () => undefined));
    return this.cluster.ghost.revision;
  }

  put(key: string, value = key, lease?: string): Promise<number> {
    const put = { key: Buffer.from(key), value: Buffer.from(value), lease };
    return this.write((request) => ({ $case: 'put', value: { ...put, request } }));
  }

  /** Compacts all history, and lets each node free what it may. */
  async compact(): Promise<void> {
    const all = { ...CompactRequest.decode(noBytes), revision: this.cluster.ghost.revision };
    await this.write((request) => ({ $case: 'compact', value: { ...all, request } }));
    await this.pass(50);
    await this.done(Promise.all(this.cluster.of('node').map(({ node }) => node?.reclaim())));
  }

  archived(): Promise<void> {
    return this.done(this.archive.caughtUp(this.cluster));
  }

  /** Writes each key into a segment of its own. */
  async ship(...keys: readonly string[]): Promise<void> {
    for (const key of keys) {
      await this.put(key);
      await this.archived();
    }
  }

  restart(): void {
    const { tail } = this;
    this.cluster.crash(tail, false);
    this.cluster.start(tail);
  }

  /** Adds the objects of another cluster's archive. */
  receive({ archive }: ArchivedCluster): void {
    for (const [name, bytes] of archive.objects) this.archive.objects.set(name, bytes);
  }
}
