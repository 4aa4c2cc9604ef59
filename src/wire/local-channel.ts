import { type Clock, systemClock } from '../base/clock.js';
import type { KeychainError } from '../base/errors.js';
import {
  type Acceptor,
  type Channel,
  type ChannelHandler,
  type CloseReason,
  channelQueueMax,
} from './channel.js';

type Turns = Pick<Clock, 'soon'>;

/**
 * A channel between two roles of one process. Each message is handed over in a turn of its own, so that sockets are read in
 * between. The receiver gets the message itself, not a copy: neither side may change a message that was sent.
 */
export function openLocalChannel<Up, Down>(
  accept: Acceptor<Down, Up>,
  handler: ChannelHandler<Down>,
  turns: Turns = systemClock,
): Channel<Up> {
  const client = new LocalEnd<Up, Down>(turns);
  const server = new LocalEnd<Down, Up>(turns);
  client.handler = handler;
  turns.soon(() => {
    if (client.isClosed) return;
    try {
      server.handler = accept(server);
    } catch (error) {
      client.ended(error instanceof Error ? error.message : String(error));
      return;
    }
    server.connect(client);
    client.connect(server);
  });
  return client;
}

class LocalEnd<Out, In> implements Channel<Out> {
  readonly isWithinProcess = true;
  handler: ChannelHandler<In> | undefined;
  readonly #turns: Turns;
  #peer: LocalEnd<In, Out> | undefined;
  readonly #waiting: Out[] = [];
  #isHandingOver = false;
  #isClosed = false;
  /** Set when this end was closed here: the peer learns it after the messages that were sent before. */
  #farewell: CloseReason | undefined;
  #drained: (() => void)[] = [];

  constructor(turns: Turns) {
    this.#turns = turns;
  }

  get queued(): number {
    return this.#waiting.length;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  connect(peer: LocalEnd<In, Out>): void {
    this.#peer = peer;
    this.#handOver();
  }

  send(message: Out): boolean {
    if (this.#isClosed || this.#waiting.length >= channelQueueMax) return false;
    this.#waiting.push(message);
    this.#handOver();
    return true;
  }

  drained(): Promise<void> {
    if (this.#waiting.length === 0 || this.#isClosed) return Promise.resolve();
    return new Promise((resolve) => this.#drained.push(resolve));
  }

  close(reason: CloseReason, error?: KeychainError): void {
    if (this.#isClosed) return;
    this.#farewell = error?.message ?? 'closed by the other end';
    this.#finish(reason);
    this.#handOver();
  }

  /** The other end has closed the channel, or refused it. */
  ended(reason: CloseReason): void {
    if (this.#isClosed) return;
    this.#waiting.length = 0;
    this.#finish(reason);
  }

  #finish(reason: CloseReason): void {
    this.#isClosed = true;
    this.#wake();
    queueMicrotask(() => this.handler?.closed(reason));
  }

  #handOver(): void {
    if (this.#isHandingOver || this.#peer === undefined) return;
    if (this.#waiting.length === 0 && this.#farewell === undefined) return;
    this.#isHandingOver = true;
    this.#turns.soon(() => this.#handOverOne());
  }

  #handOverOne(): void {
    this.#isHandingOver = false;
    const message = this.#waiting.shift();
    if (message !== undefined) {
      this.#peer?.arrived(message);
      if (this.#waiting.length === 0) this.#wake();
    } else if (this.#farewell !== undefined) {
      this.#peer?.ended(this.#farewell);
      this.#peer = undefined;
    }
    this.#handOver();
  }

  arrived(message: In): void {
    if (!this.#isClosed) this.handler?.message(message);
  }

  #wake(): void {
    for (const resolve of this.#drained.splice(0)) resolve();
  }
}
