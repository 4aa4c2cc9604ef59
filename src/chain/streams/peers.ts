import type { PeerMessage } from '../../gen/keychaindb/v1/chain.js';
import type { Channel, Dialer } from '../../wire/channel.js';

/** Messages that may wait for the transport before a further request for a promise is dropped. */
const requestsWaitingMax = 2;
/** The same for a commit notice, which must not crowd out promises. */
const noticesWaitingMax = 8;

/**
 * One outgoing stream per peer address. Messages that can't be sent are dropped: promises are asked for again, queries are
 * repeated, views are shown again, and the links acknowledge each commit.
 */
export class Peers {
  readonly #dialer: Dialer<PeerMessage, PeerMessage>;
  readonly #channels = new Map<string, Channel<PeerMessage>>();
  #closed = false;

  constructor(dialer: Dialer<PeerMessage, PeerMessage>) {
    this.#dialer = dialer;
  }

  say(address: string, message: PeerMessage): void {
    if (this.#closed) return;
    let channel = this.#channels.get(address);
    if (channel === undefined || channel.isClosed) {
      const dialed: Channel<PeerMessage> = this.#dialer.dial(address, {
        message: () => undefined,
        closed: () => {
          if (this.#channels.get(address) === dialed) this.#channels.delete(address);
        },
      });
      channel = dialed;
      this.#channels.set(address, channel);
    }
    // Promises are asked for again and again. On a busy machine, more requests would queue up and all come too late.
    const isRequest = message.message?.$case === 'promiseRequest';
    if (isRequest && channel.queued >= requestsWaitingMax) return;
    if (message.message?.$case === 'committed' && channel.queued >= noticesWaitingMax) return;
    channel.send(message);
  }

  /** Closes streams to addresses that no view names any more. */
  keepOnly(addresses: ReadonlySet<string>): void {
    for (const [address, channel] of this.#channels) {
      if (addresses.has(address)) continue;
      this.#channels.delete(address);
      channel.close('not in the view');
    }
  }

  close(): void {
    this.#closed = true;
    for (const channel of this.#channels.values()) channel.close('shutting down');
    this.#channels.clear();
  }
}
