import type { Clock } from '../base/clock.js';
import { badRequest, type KeychainError } from '../base/errors.js';
import type { WatchLag, WatchRequest, WatchResponse, WatchStart } from '../gen/keychaindb/v1/kv.js';
import { lagReportMs } from '../rpc/retry/lag-reports.js';
import type { ClientWatches, OpenWatch } from '../rpc/retry/watches.js';
import type { Acceptor, Channel, ChannelHandler } from '../rpc/streams/channel.js';
import { noChanges } from '../rpc/streams/watch-parts.js';
import { WatchSender } from '../rpc/streams/watch-sender.js';
import { GatheredChanges } from './gathered-changes.js';

/** Serves KV.Watch to clients. */
export function acceptWatches(
  watches: ClientWatches,
  clock: Clock,
  clusterId: () => Uint8Array | undefined,
): Acceptor<WatchResponse, WatchRequest> {
  return (channel) => new WatchStream(watches, channel, clock, clusterId);
}

/** The watches of one client. */
class WatchStream implements ChannelHandler<WatchRequest> {
  readonly #watches: ClientWatches;
  readonly #caller: Pick<Channel<never>, 'token' | 'clientAddress'>;
  readonly #sender: WatchSender;
  readonly #gathered: GatheredChanges;
  readonly #open = new Map<number, OpenWatch>();
  /** The newest report of each watch that has one, and when it came. */
  readonly #lags = new Map<number, WatchLag & { readonly at: number }>();
  readonly #clock: Clock;
  /** Watches may have paused since everything was sent. */
  #wasFull = false;

  constructor(
    watches: ClientWatches,
    channel: Channel<WatchResponse>,
    clock: Clock,
    clusterId: () => Uint8Array | undefined,
  ) {
    this.#watches = watches;
    this.#caller = channel;
    this.#clock = clock;
    const onDrain = (): void => {
      if (!this.#wasFull) return;
      this.#wasFull = false;
      for (const [id, watch] of this.#open) if (!this.#lags.get(id)?.paused) watch.resume();
    };
    this.#sender = new WatchSender(channel, watches.memory, onDrain, clusterId);
    this.#gathered = new GatheredChanges(clock, (id, part) => this.#sender.tell(id, part));
  }

  message({ start, cancel, progress, lags }: WatchRequest): void {
    const paused = new Set(lags?.watches.flatMap((lag) => (lag.paused ? lag.id : [])));
    for (const id of cancel) if (!paused.has(id)) this.#end(id);
    for (const each of start) this.#start(each);
    for (const lag of lags?.watches ?? [])
      if (this.#open.has(lag.id)) this.#lags.set(lag.id, { ...lag, at: this.#clock.monotonic() });
    for (const id of progress) {
      const told = (revision: number): void => {
        this.#gathered.send(id);
        this.#sender.tell(id, { changes: noChanges, revision, progress: true });
      };
      this.#open.get(id)?.askProgress(told);
    }
  }

  closed(): void {
    for (const id of [...this.#open.keys()]) this.#end(id);
  }

  #start(start: WatchStart): void {
    const { id } = start;
    const sender = this.#sender;
    const refuse = (error: KeychainError): void => {
      this.#gathered.send(id);
      this.#end(id);
      sender.refuse([id], error);
    };
    if (this.#open.has(id)) {
      refuse(badRequest('id', `watch ${id} is open already`));
      return;
    }
    const outlet = start.gather === true ? this.#gathered : sender;
    const token = start.token ?? this.#caller.token;
    const watch = this.#watches.open(token === undefined ? start : { ...start, token }, {
      clientAddress: this.#caller.clientAddress,
      isFull: () => {
        this.#wasFull ||= sender.isFull;
        return sender.isFull || this.#lags.get(id)?.paused === true;
      },
      unreadMs: () => this.#unreadMs(id),
      tell: (changes, revision) => outlet.tell(id, { changes, revision }),
      refuse,
    });
    this.#open.set(id, watch);
  }

  /** A reader that has caught up is no longer reported. */
  #unreadMs(id: number): number {
    const lag = this.#lags.get(id);
    if (lag === undefined || !Number.isFinite(lag.behindMs)) return 0;
    return this.#clock.monotonic() - lag.at > 3 * lagReportMs ? 0 : lag.behindMs;
  }

  #end(id: number): void {
    this.#lags.delete(id);
    this.#gathered.drop(id);
    this.#open.get(id)?.close();
    this.#open.delete(id);
  }
}
