import { type Cancel, type Clock, every } from '../../base/clock.js';
import { isUnanswered } from '../../base/errors.js';
import type { ProxySettings } from '../../base/settings.js';
import {
  WatchCreateRequest_FilterType as Filter,
  type WatchCreateRequest,
  type WatchRequest,
  type WatchResponse,
} from '../../gen/etcdserverpb/watch.js';
import type { Keys, WatchStart } from '../../gen/keychaindb/v1/kv.js';
import type { ClientWatches } from '../../rpc/retry/watches.js';
import type { Acceptor, Channel, ChannelHandler } from '../../rpc/streams/channel.js';
import type { EtcdCall } from './call.js';
import type { PreviousValues } from './deferred-events.js';
import { etcdError, failResumable, isAboutUser, refusalText } from './errors.js';
import { type AskedKeys, isEmptyRange, isOneKey, rangeOf } from './keys.js';
import { lacksLeader, newestRevision } from './revision.js';
import { StreamProgress } from './stream-progress.js';
import { inBatches } from './streams.js';
import { type Pausable, WatchSender } from './watch-sender.js';
import { answerOf, Watcher } from './watcher.js';

/** The id in answers that are for no watch, or for all of them. */
const noWatch = '-1';
const firstKey = Uint8Array.of(0);

export interface WatchStreamOptions {
  readonly watches: ClientWatches;
  readonly clock: Clock;
  readonly settings: ProxySettings;
  /** Begins a call for a question of the stream. */
  begin(token: string | undefined): EtcdCall;
  /** Absent: the transport can't send a message in parts. */
  readonly previousValues?: PreviousValues | undefined;
}

/** Serves watches to clients of etcd. */
export function acceptWatches(options: WatchStreamOptions): Acceptor<WatchResponse, WatchRequest> {
  return (channel) => new WatchStream(options, channel);
}

/** The watches of one client. */
class WatchStream implements ChannelHandler<WatchRequest> {
  readonly message: (request: WatchRequest) => void;
  readonly #options: WatchStreamOptions;
  readonly #channel: Channel<WatchResponse>;
  readonly #sender: WatchSender;
  readonly #open = new Map<string, Watcher>();
  readonly #progress: StreamProgress;
  /** The watches that ask for notifications of progress, and their timer. */
  readonly #notified = new Set<Watcher>();
  #stopNotifying: Cancel | undefined;
  /** The newest revision that the stream has heard of. */
  #newest = 0;
  #nextId = 0;

  constructor(options: WatchStreamOptions, channel: Channel<WatchResponse>) {
    this.#options = options;
    this.#channel = channel;
    this.#sender = new WatchSender(channel, options.watches.memory);
    this.#progress = new StreamProgress(this.#open, (revision) => {
      this.#newest = Math.max(this.#newest, revision);
      this.#sender.send(answerOf(this.#begin().header(revision), noWatch));
    });
    this.message = inBatches(channel, (requests) => this.#handle(requests));
  }

  /** The client sends nothing more, but its watches go on. */
  finished(): void {}

  closed(): void {
    for (const watcher of this.#open.values()) watcher.close();
    this.#open.clear();
    this.#stopNotifying?.();
  }

  #begin(): EtcdCall {
    return this.#options.begin(this.#channel.token);
  }

  /** One question for the newest revision serves all watches that begin now. */
  async #handle(requests: readonly WatchRequest[]): Promise<void> {
    try {
      const call = this.#begin();
      if (requests.some((request) => this.#needsNewest(request))) {
        this.#newest = Math.max(this.#newest, await this.#newestFor(requests, call));
      }
      const refusals = await Promise.all(
        requests.map(({ requestUnion }) => {
          const isNew = requestUnion?.$case === 'createRequest';
          return isNew ? whyNoWatch(call, rangeOf(keysOf(requestUnion.value))) : undefined;
        }),
      );
      for (const [i, { requestUnion }] of requests.entries()) {
        if (this.#channel.isClosed) return;
        if (requestUnion?.$case === 'createRequest')
          this.#create(requestUnion.value, call, refusals[i]);
        else if (requestUnion?.$case === 'cancelRequest') this.#cancel(requestUnion.value.watchId);
        else if (requestUnion?.$case === 'progressRequest' && !this.#hasFuture())
          this.#progress.request();
      }
    } catch (thrown) {
      this.#end(thrown);
    }
  }

  /** A watch that names its first revision needs the newest one only for its headers, so it can begin without the chain. */
  async #newestFor(requests: readonly WatchRequest[], call: EtcdCall): Promise<number> {
    const namesRevision = ({ requestUnion }: WatchRequest): boolean =>
      requestUnion?.$case === 'createRequest' && requestUnion.value.startRevision > 0;
    const isLocal = call.isStalled && requests.every(namesRevision) && (await lacksLeader(call));
    return isLocal ? newestRevision(call, { local: true }) : this.#newestRevision(call);
  }

  /** A token that is refused costs the new watches, not those that are open. Everybody may know the revision. */
  #newestRevision(call: EtcdCall): Promise<number> {
    return newestRevision(call).catch((thrown: unknown) => {
      if (!isAboutUser(thrown)) throw thrown;
      return newestRevision(this.#options.begin(undefined));
    });
  }

  #needsNewest({ requestUnion }: WatchRequest): boolean {
    if (requestUnion?.$case !== 'progressRequest') return requestUnion?.$case === 'createRequest';
    return this.#hasFuture();
  }

  /** Does a watch begin in the future, as far as the stream knows? Then etcd answers no progress request. */
  #hasFuture(): boolean {
    return [...this.#open.values()].some(({ first }) => first > this.#newest + 1);
  }

  /** The client goes on at another server. */
  #end(thrown: unknown): void {
    failResumable(this.#channel, thrown);
  }

  #create(request: WatchCreateRequest, call: EtcdCall, refusal: string | undefined): void {
    const newest = this.#newest;
    const header = call.header(newest);
    const cancelReason = refusal ?? this.#whyInvalid(request);
    if (cancelReason !== undefined) {
      this.#sender.send({
        ...answerOf(header, noWatch),
        created: true,
        canceled: true,
        cancelReason,
      });
      return;
    }
    const id = this.#idFor(request);
    this.#sender.send({ ...answerOf(header, id), created: true });
    const start = startOf(request, request.startRevision || newest + 1, call.token);
    const previousValues = request.prevKv ? this.#options.previousValues : undefined;
    const watcher = new Watcher({
      id,
      request,
      newest,
      watches: this.#options.watches,
      clientAddress: this.#channel.clientAddress,
      start: previousValues ? { ...start, deferPrevious: true } : start,
      previousValues,
      sender: this.#sender,
      header: (revision) => {
        this.#newest = Math.max(this.#newest, revision);
        return call.header(revision);
      },
      sent: (revision) => this.#progress.sent(revision),
      ended: () => this.#forget(id),
      lost: (error) => this.#end(error),
    });
    this.#open.set(id, watcher);
    if (!request.progressNotify) return;
    const { clock, settings } = this.#options;
    this.#notified.add(watcher);
    this.#stopNotifying ??= every(clock, settings.watchProgressNotifyInterval, () =>
      this.#notifier.resume(),
    );
  }

  /** Notifications that find the stream full go out when there is room. */
  readonly #notifier: Pausable = {
    resume: () => {
      if (!this.#sender.admits(this.#notifier, Number.POSITIVE_INFINITY)) return;
      for (const watcher of this.#notified) watcher.notify();
    },
  };

  /** The client chooses the id of a watch, or the server: 0 stands for "any". */
  #idFor({ watchId }: WatchCreateRequest): string {
    if (watchId !== '0') return watchId;
    while (this.#open.has(String(this.#nextId))) this.#nextId += 1;
    this.#nextId += 1;
    return String(this.#nextId - 1);
  }

  #whyInvalid(request: WatchCreateRequest): string | undefined {
    if (isEmptyRange(keysOf(request))) return 'mvcc: watcher range is empty';
    if (request.startRevision < 0) return etcdError('compacted').message;
    const isTaken = request.watchId !== '0' && this.#open.has(request.watchId);
    return isTaken ? 'mvcc: duplicate watch ID provided on the WatchStream' : undefined;
  }

  #cancel(id: string): void {
    const open = this.#open.get(id);
    if (open === undefined) return;
    open.close();
    const header = this.#begin().header(this.#newest);
    this.#sender.send({ ...answerOf(header, id), canceled: true });
    // Only now: until the client hears of the end, progress of the stream counts for this watch, too.
    this.#forget(id);
  }

  #forget(id: string): void {
    const watcher = this.#open.get(id);
    if (watcher === undefined) return;
    this.#open.delete(id);
    this.#notified.delete(watcher);
    this.#progress.ended(watcher);
  }
}

function startOf(
  request: WatchCreateRequest,
  revision: number,
  token: string | undefined,
): WatchStart {
  const asked = keysOf(request);
  return {
    id: 0,
    key: asked.key,
    keys: isOneKey(asked) ? undefined : rangeOf(asked),
    revision,
    previous: request.prevKv,
    noPuts: request.filters.includes(Filter.NOPUT),
    noDeletions: request.filters.includes(Filter.NODELETE),
    token,
  };
}

function keysOf({ key, rangeEnd }: WatchCreateRequest): AskedKeys {
  return { key: key.byteLength === 0 ? firstKey : key, rangeEnd };
}

/** Why the user may not watch these keys, which the first response to a watch has to say. */
async function whyNoWatch(call: EtcdCall, keys: Keys): Promise<string | undefined> {
  if (call.token === undefined) return undefined;
  try {
    await call.run('getRevision', { local: false, readable: keys });
  } catch (thrown) {
    if (isAboutUser(thrown)) return refusalText(thrown);
    // Any other error is about these keys alone, and must not end the stream: the node decides.
    if (isUnanswered(thrown)) throw thrown;
  }
  return undefined;
}
