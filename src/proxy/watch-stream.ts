import type { Clock } from '../base/clock.js';
import { badRequest, type KeychainError } from '../base/errors.js';
import type { WatchRequest, WatchResponse, WatchStart } from '../gen/keychaindb/v1/kv.js';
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
    const onDrain = (): void => {
      if (!this.#wasFull) return;
      this.#wasFull = false;
      for (const watch of this.#open.values()) watch.resume();
    };
    this.#sender = new WatchSender(channel, watches.memory, onDrain, clusterId);
    this.#gathered = new GatheredChanges(clock, (id, part) => this.#sender.tell(id, part));
  }

  message({ start, cancel, progress }: WatchRequest): void {
    for (const id of cancel) this.#end(id);
    for (const each of start) this.#start(each);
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
        return sender.isFull;
      },
      tell: (changes, revision) => outlet.tell(id, { changes, revision }),
      refuse,
    });
    this.#open.set(id, watch);
  }

  #end(id: number): void {
    this.#gathered.drop(id);
    this.#open.get(id)?.close();
    this.#open.delete(id);
  }
}
