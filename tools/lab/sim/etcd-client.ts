import { noBytes } from '../../../src/base/bytes.js';
import type { WatchRequest, WatchResponse } from '../../../src/gen/etcdserverpb/watch.js';
import type { Channel } from '../../../src/wire/channel.js';
import { check } from '../base/check.js';
import type { SeededRandom } from '../base/seeded-random.js';
import type { SimCluster } from './cluster.js';
import type { CommittedChanges } from './committed-changes.js';
import { addressOf } from './place.js';
import { SimProcess } from './process.js';

const watchCount = 6;
const progressMs = 20;
/** Milliseconds that a connection lasts, at most. */
const connectionMsMax = 2_000;
/** Revisions of the past from which a watch begins, at most. */
const pastMax = 40;

interface Watch {
  readonly key: string;
  /** The revision from which the watch resumes. */
  next: number;
}

export interface EtcdClientOptions {
  readonly cluster: SimCluster;
  readonly committed: CommittedChanges;
  readonly random: SeededRandom;
  readonly keys: readonly string[];
  /** Counts what happened. */
  readonly seen: { events: number; progress: number; compacted: number };
  failed(error: unknown): void;
}

/**
 * Behaves like etcd's Go client: it keeps many watches on one stream, creates them one after the other, and after a broken
 * connection resumes each behind its last event, or behind the last progress of the stream (R30).
 */
export class EtcdClient {
  readonly #options: EtcdClientOptions;
  readonly #process: SimProcess;
  #channel: Channel<WatchRequest> | undefined;
  /** The first of these waits for its `created`. */
  #resuming: Watch[];
  readonly #created = new Map<string, Watch>();

  constructor(name: string, options: EtcdClientOptions) {
    const { cluster, random } = options;
    this.#options = options;
    this.#process = new SimProcess(name, cluster.schedule, random.fork(), 0);
    this.#resuming = Array.from({ length: watchCount }, () => this.#newWatch());
    this.#connect();
    this.#askProgress();
  }

  /** Has every watch come as far as this revision? */
  hasReached(revision: number): boolean {
    return [...this.#created.values(), ...this.#resuming].every(({ next }) => next > revision);
  }

  #newWatch(): Watch {
    const { cluster, random, keys } = this.#options;
    const next = Math.max(2, cluster.ghost.revision + 1 - random.int(pastMax));
    return { key: random.pick(keys), next };
  }

  #connect(): void {
    const { cluster, random, failed } = this.#options;
    const dialer = cluster.network.dialer<WatchRequest, WatchResponse>(this.#process, 'etcd');
    const channel = dialer.dial(addressOf(random.pick(cluster.of('proxy')).id), {
      message: (answer) => {
        try {
          if (this.#channel === channel) this.#heard(answer);
        } catch (error) {
          failed(error);
        }
      },
      closed: () => this.#process.after(random.between(0, 50), () => this.#connect()),
    });
    this.#channel = channel;
    this.#resuming = [...this.#created.values(), ...this.#resuming];
    this.#created.clear();
    this.#createNext();
    this.#process.after(random.between(0, connectionMsMax), () => channel.close('cut'));
  }

  #createNext(): void {
    const [watch] = this.#resuming;
    if (watch === undefined) return;
    const value = {
      key: Buffer.from(watch.key),
      rangeEnd: noBytes,
      startRevision: watch.next,
      progressNotify: true,
      filters: [],
      prevKv: false,
      watchId: '0',
      fragment: false,
    };
    this.#channel?.send({ requestUnion: { $case: 'createRequest', value } });
  }

  #askProgress(): void {
    const { random } = this.#options;
    this.#channel?.send({ requestUnion: { $case: 'progressRequest', value: {} } });
    if (this.#resuming.length === 0 && random.chance(0.1)) {
      const watchId = random.pick([...this.#created.keys()]);
      this.#channel?.send({ requestUnion: { $case: 'cancelRequest', value: { watchId } } });
    }
    this.#process.after(progressMs, () => this.#askProgress());
  }

  #heard(answer: WatchResponse): void {
    const { watchId, created, canceled, cancelReason, compactRevision, events, header } = answer;
    const { committed, seen } = this.#options;
    check(cancelReason === '', 'watches', 'no watch ends without a true reason', { cancelReason });
    const watch = created ? this.#resuming.shift() : this.#created.get(watchId);
    const revision = header?.revision ?? 0;
    if (watch === undefined) {
      check(watchId === '-1', 'watches', 'an answer is for an open watch', { watchId });
      for (const each of this.#created.values()) this.#advance(each, [], revision);
      seen.progress += 1;
    } else if (created) {
      this.#created.set(watchId, watch);
      this.#createNext();
    } else if (canceled) {
      const { changesFrom } = committed;
      const isTrue = compactRevision === 0 || watch.next < changesFrom;
      check(isTrue, 'watches', 'a watch ends only if it is compacted', { watch, changesFrom });
      if (compactRevision > 0) seen.compacted += 1;
      this.#created.delete(watchId);
      if (this.#resuming.push(this.#newWatch()) === 1) this.#createNext();
    } else {
      const revisions = events.map(({ kv }) => kv?.modRevision ?? 0);
      this.#advance(watch, revisions, revisions.at(-1) ?? revision);
      seen.events += events.length;
    }
  }

  #advance(watch: Watch, told: readonly number[], through: number): void {
    const wanted = this.#options.committed
      .between(watch.next, through)
      .flatMap(({ key, revision }) => (key === watch.key ? revision : []));
    const facts = { watch, told, wanted, through };
    check(through >= watch.next - 1, 'watches', 'no watch goes back', facts);
    check(told.join() === wanted.join(), 'watches', 'a watch gets every event once', facts);
    watch.next = through + 1;
  }
}
