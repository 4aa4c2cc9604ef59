import type { KeychainError } from '../../../src/base/errors.js';
import { watchLook } from '../../../src/client/limits.js';
import { watchStartOf } from '../../../src/client/read-requests.js';
import {
  type KeyChange,
  KVService,
  type WatchRequest,
  type WatchResponse,
} from '../../../src/gen/keychaindb/v1/kv.js';
import { lagReportMs } from '../../../src/rpc/retry/lag-reports.js';
import {
  type OpenWatch,
  ResumingWatches,
  type WatchReader,
} from '../../../src/rpc/retry/watches.js';
import { Keepalive } from '../../../src/rpc/streams/keepalive.js';
import { pings } from '../../../src/rpc/streams/pings.js';
import { check } from '../base/check.js';
import type { SeededRandom } from '../base/seeded-random.js';
import { keyRangeOf } from '../revisions/key-range.js';
import type { SimCluster } from './cluster.js';
import { type CommittedChange, CommittedChanges } from './committed-changes.js';
import { clientAddressOf } from './machine.js';
import { SimProcess } from './process.js';
import { changesFor, checkTold, type Watched } from './watched-changes.js';

/** Watches that a client has open at once. */
const watchesMax = 3;
/** Milliseconds after which a client ends a watch and begins another one, at most. */
const watchMsMax = 6_000;
/** Revisions of the past, and of the future, from which a watch begins, at most. */
const pastMax = 30;
const futureMax = 10;

/** Clients that watch keys while others write. Each message is compared with the committed entries at once (R24). */
export class Watchers {
  readonly #cluster: SimCluster;
  readonly #random: SeededRandom;
  readonly #committed: CommittedChanges;
  readonly #watches = new Set<SimWatch>();
  #isStopped = false;
  failure: unknown;

  constructor(cluster: SimCluster, random: SeededRandom) {
    this.#cluster = cluster;
    this.#random = random;
    this.#committed = new CommittedChanges(() => cluster.ghost.log());
  }

  start(clients: number, keys: readonly string[]): void {
    for (let i = 0; i < clients; i += 1) {
      const random = this.#random.fork();
      const watches = lastingWatches(`watcher-${i + 1}`, this.#cluster, random);
      const count = 1 + random.int(watchesMax);
      for (let n = 0; n < count; n += 1) this.#open(watches, random, keys);
    }
  }

  /** The open watches stay, and no others begin. Each is asked how far it has come. */
  stop(): void {
    this.#isStopped = true;
    for (const watch of this.#watches) watch.ask();
  }

  /** The watches that were not told of everything. */
  get late(): readonly LateWatch[] {
    return [...this.#watches].flatMap(({ late }) => late ?? []);
  }

  close(): void {
    for (const watch of this.#watches) watch.close();
    this.#watches.clear();
  }

  #open(
    watches: ResumingWatches,
    random: SeededRandom,
    keys: readonly string[],
    isOfPast = random.chance(0.5),
  ): void {
    const { schedule, ghost, coverage } = this.#cluster;
    const key = random.pick(keys);
    const options = random.pick([
      { key },
      { prefix: key.slice(0, 4) },
      { from: key },
      { to: key },
      {},
    ]);
    const offset = random.chance(0.2) ? random.int(futureMax) : -random.int(pastMax);
    // Revision 1 is the empty state, which no watch is told of.
    const revision = isOfPast ? Math.max(2, ghost.revision + offset) : 0;
    const filters = { puts: random.chance(0.9), deletions: random.chance(0.9) };
    const asked = { ...options, ...filters, revision, previous: random.chance(0.5) };
    const again = (mayBeOfPast: boolean): void => {
      if (!this.#watches.delete(watch)) return;
      watch.close();
      this.#open(watches, random, keys, mayBeOfPast && random.chance(0.5));
    };
    const watch: SimWatch = new SimWatch({
      cluster: this.#cluster,
      committed: this.#committed,
      random,
      watched: {
        ...('key' in options ? { from: key, to: `${key}\0` } : keyRangeOf(options)),
        ...{ previous: asked.previous, noPuts: !filters.puts, noDeletions: !filters.deletions },
      },
      first: revision,
      // An application then reads the newest state, and watches from there on.
      ended: () => again(false),
      failed: (error) => {
        this.failure ??= error;
      },
    });
    this.#watches.add(watch);
    watch.open = watches.open(watchStartOf(asked), watch);
    if (isOfPast) coverage.count('watched from the past on');
    if (random.chance(0.5)) schedule.after(random.between(0, 1_000), () => watch.ask());
    schedule.after(random.between(0, watchMsMax), () => this.#isStopped || again(true));
  }
}

/** The watches of one client, on one stream to a proxy: the same parts as in `src/client/watches.ts`. */
export function lastingWatches(
  name: string,
  cluster: SimCluster,
  random: SeededRandom,
): ResumingWatches {
  const process = new SimProcess(name, cluster.schedule, random.fork(), 0);
  const { clock } = process;
  const proxies = cluster.of('proxy');
  let index = random.int(proxies.length);
  const dialer = new Keepalive({ clock, ...watchLook }).dialer(
    cluster.network.dialer<WatchRequest, WatchResponse>(
      process,
      KVService.watch.path,
      cluster.token === undefined ? {} : { token: cluster.token },
    ),
    pings.watch,
  );
  return new ResumingWatches({
    ...{ clock, random },
    reportsLags: true,
    dial: (handler) => dialer.dial(clientAddressOf(proxies[index]?.id ?? ''), handler),
    lost: () => {
      index = (index + 1) % proxies.length;
      cluster.coverage.count('watches went on at another proxy');
    },
  });
}

/** A watch, and the first change that its client lacks. */
interface LateWatch {
  /** 0: the watch has not begun. */
  readonly next: number;
  readonly missing: CommittedChange | undefined;
  /** Requests for progress without an answer. */
  readonly asked: number;
  readonly watched: Watched;
}

interface SimWatchOptions {
  readonly cluster: SimCluster;
  readonly committed: CommittedChanges;
  readonly random: SeededRandom;
  readonly watched: Watched;
  /** 0: from now on. */
  readonly first: number;
  ended(): void;
  failed(error: unknown): void;
}

/** One watch, and the client that reads it. */
class SimWatch implements WatchReader {
  readonly #options: SimWatchOptions;
  /** The first revision that the client lacks; 0: the watch has not begun. */
  #next: number;
  #isSlow = false;
  /** Requests for progress that wait for an answer. */
  #asked = 0;
  open: OpenWatch | undefined;

  constructor(options: SimWatchOptions) {
    this.#options = options;
    this.#next = options.first;
  }

  /** Undefined: the client knows of everything that is committed. */
  get late(): LateWatch | undefined {
    const { cluster, committed, watched } = this.#options;
    const next = this.#next;
    const [missing] = changesFor(committed, watched, next, cluster.ghost.revision);
    const isOfFuture = next > cluster.ghost.revision + 1;
    const isLate = next === 0 || missing !== undefined || (this.#asked > 0 && !isOfFuture);
    return isLate ? { next, missing, watched, asked: this.#asked } : undefined;
  }

  isFull(): boolean {
    return this.#isSlow;
  }

  unreadMs(): number {
    return this.#isSlow ? lagReportMs : 0;
  }

  tell(changes: readonly KeyChange[], revision: number): void {
    this.#checking(() => {
      const { cluster, committed, watched } = this.#options;
      // A watch that begins in the future has nothing to hear of before.
      const newest = Math.max(cluster.ghost.revision, this.#options.first - 1);
      const facts = { revision, next: this.#next, newest };
      check(revision <= newest, 'watches', 'only commits are told', facts);
      check(revision >= this.#next - 1, 'watches', 'no watch goes back', facts);
      // The first message of a watch "from now on" says when that is.
      const first = this.#next === 0 ? revision + 1 : this.#next;
      checkTold(committed, watched, first, { changes, revision });
      this.#next = revision + 1;
      if (changes.length > 0) cluster.coverage.count('change told to a watch', changes.length);
    });
    this.#rest();
  }

  /** Asks how far the watch has come: through every revision that any client knows by now (R21), and no further than its changes. */
  ask(): void {
    const { cluster, committed, watched } = this.#options;
    const { newest } = cluster.answers;
    this.#asked += 1;
    this.open?.askProgress((revision) => {
      this.#asked -= 1;
      this.#checking(() => {
        cluster.answers.checkNewest(revision, newest);
        const [missing] = changesFor(committed, watched, this.#next, revision);
        const facts = { revision, next: this.#next, missing };
        const isWhole = this.#next > 0 && missing === undefined;
        check(isWhole, 'watches', 'progress comes after the changes', facts);
        cluster.coverage.count('watch told its progress');
      });
    });
  }

  refuse(error: KeychainError): void {
    this.#checking(() => {
      const { cluster, committed } = this.#options;
      const { reason, message } = error;
      const { changesFrom } = committed;
      const isGone = reason === 'COMPACTED' && this.#next < changesFrom;
      const facts = { reason, message, next: this.#next, changesFrom };
      check(isGone, 'watches', 'a watch ends only if its changes are compacted', facts);
      cluster.coverage.count('watch of a compacted revision refused');
    });
    this.#options.ended();
  }

  close(): void {
    this.open?.close();
  }

  #checking(work: () => void): void {
    try {
      work();
    } catch (error) {
      this.#options.failed(error);
    }
  }

  /** Now and then the client reads nothing more for a while. */
  #rest(): void {
    const { random, cluster } = this.#options;
    if (this.#isSlow || !random.chance(0.05)) return;
    this.#isSlow = true;
    cluster.schedule.after(random.between(0, 1_000), () => {
      this.#isSlow = false;
      this.open?.resume();
    });
  }
}
