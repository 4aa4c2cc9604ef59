import type { Channel, Dialer } from '../../rpc/streams/channel.js';

/** One outgoing stream for each address. It is dialed when it is needed, also after it has closed. */
export class DialedStreams<Out, In> {
  isClosed = false;
  readonly #dialer: Dialer<Out, In>;
  readonly #onMessage: ((message: In) => void) | undefined;
  readonly #channels = new Map<string, Channel<Out>>();

  constructor(dialer: Dialer<Out, In>, onMessage?: (message: In) => void) {
    this.#dialer = dialer;
    this.#onMessage = onMessage;
  }

  to(address: string): Channel<Out> {
    const open = this.#channels.get(address);
    if (open !== undefined && !open.isClosed) return open;
    const channel: Channel<Out> = this.#dialer.dial(address, {
      message: (message) => {
        if (!this.isClosed) this.#onMessage?.(message);
      },
      closed: () => {
        if (this.#channels.get(address) === channel) this.#channels.delete(address);
      },
    });
    this.#channels.set(address, channel);
    return channel;
  }

  /** Closes the streams to all other addresses. */
  keepOnly(addresses: readonly string[], why: string): void {
    for (const [address, channel] of this.#channels) {
      if (addresses.includes(address)) continue;
      this.#channels.delete(address);
      channel.close(why);
    }
  }

  close(): void {
    this.isClosed = true;
    this.keepOnly([], 'shutting down');
  }
}
