import { noBytes } from '../../../src/base/bytes.js';
import {
  type WatchRequest,
  type WatchResponse,
  WatchService,
} from '../../../src/gen/etcdserverpb/watch.js';
import type { Channel } from '../../../src/rpc/streams/channel.js';
import { CheckFailure, check } from '../base/check.js';
import type { SeededRandom } from '../base/seeded-random.js';
import type { SimCluster } from './cluster.js';
import type { CommittedChanges } from './committed-changes.js';
import { clientAddressOf } from './machine.js';
import { SimProcess } from './process.js';

const progressMs = 20;
/** Milliseconds that a connection lasts, at most. */
const connectionMsMax = 2_000;
/** Revisions of the past from which a watch begins, at most. */
const pastMax = 40;

interface Watch {
  readonly key: string;
  /** The time at which the client wanted the watch. */
  readonly since: number;
  /** The revision from which the watch resumes. */
  next: number;
}

/** What a client does besides reading its events. */
export interface Habits {
  readonly watches: number;
  /** It cuts its connections, and asks for progress. Its watches may end as compacted: they resume as new ones. */
  readonly reconnects: boolean;
  /** It replaces watches by new ones, which begin in the past. */
  readonly replays: boolean;
  readonly progressNotify: boolean;
}

export interface EtcdClientOptions extends Habits {
  readonly cluster: SimCluster;
  readonly committed: CommittedChanges;
  readonly random: SeededRandom;
  readonly keys: readonly string[];
  readonly token: string;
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
    this.#resuming = Array.from({ length: options.watches }, () => this.#newWatch());
    this.#connect();
    this.#act();
  }

  /** Has every watch come as far as this revision? */
  hasReached(revision: number): boolean {
    return [...this.#created.values(), ...this.#resuming].every(({ next }) => next > revision);
  }

  /** Has every watch that is older than `at` got its events through this revision? */
  hasEvents(revision: number, at: number): boolean {
    const { committed } = this.#options;
    return [...this.#created.values()].every(
      ({ key, next, since }) =>
        since > at || committed.between(next, revision).every((change) => change.key !== key),
    );
  }

  #newWatch(): Watch {
    const { cluster, random, keys, replays } = this.#options;
    const next = Math.max(2, cluster.ghost.revision + 1 - (replays ? random.int(pastMax) : 0));
    return { key: random.pick(keys), since: cluster.schedule.now, next };
  }

  #connect(): void {
    const { cluster, random, failed, reconnects } = this.#options;
    const dialer = cluster.network.dialer<WatchRequest, WatchResponse>(
      this.#process,
      WatchService.watch.path,
      { token: this.#options.token },
    );
    const channel = dialer.dial(clientAddressOf(random.pick(cluster.of('proxy')).id), {
      message: (answer) => {
        try {
          if (this.#channel === channel) this.#heard(answer);
        } catch (error) {
          failed(error);
        }
      },
      closed: (reason) => {
        if (reconnects) this.#process.after(random.between(0, 50), () => this.#connect());
        else failed(new CheckFailure('watches', `a stream ended: ${reason}`));
      },
    });
    this.#channel = channel;
    this.#resuming = [...this.#created.values(), ...this.#resuming];
    this.#created.clear();
    this.#createNext();
    if (reconnects)
      this.#process.after(random.between(0, connectionMsMax), () => channel.close('cut'));
  }

  #createNext(): void {
    const [watch] = this.#resuming;
    if (watch === undefined) return;
    const value = {
      key: Buffer.from(watch.key),
      rangeEnd: noBytes,
      startRevision: watch.next,
      progressNotify: this.#options.progressNotify,
      filters: [],
      prevKv: false,
      watchId: '0',
      fragment: false,
    };
    this.#channel?.send({ requestUnion: { $case: 'createRequest', value } });
  }

  #act(): void {
    const { random, reconnects, replays } = this.#options;
    if (reconnects) this.#channel?.send({ requestUnion: { $case: 'progressRequest', value: {} } });
    if (replays && this.#resuming.length === 0 && random.chance(0.1)) {
      const watchId = random.pick([...this.#created.keys()]);
      this.#channel?.send({ requestUnion: { $case: 'cancelRequest', value: { watchId } } });
    }
    this.#process.after(progressMs, () => this.#act());
  }

  #heard(answer: WatchResponse): void {
    const { watchId, created, canceled, cancelReason, compactRevision, events, header } = answer;
    const { committed, seen, reconnects } = this.#options;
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
      const isTrue = compactRevision === 0 || (reconnects && watch.next < changesFrom);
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
