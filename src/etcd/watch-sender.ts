import { KeychainError } from '../base/errors.js';
import type { WatchResponse } from '../gen/etcdserverpb/watch.js';
import { type Channel, channelQueueMax } from '../wire/channel.js';

/** Bytes of changes that may wait for a client; one revision may exceed this. */
const unsentBytesMax = 1 << 20;
/** Bytes beyond that, which the watches of a full stream share equally. */
const reserveBytes = 2 << 20;
/** Bytes of past changes that all watches of a stream may gather for larger answers. */
const gatheredBytesMax = 4 << 20;
/** Bytes that an answer takes besides its changes, about. */
const answerBytes = 256;
/** Answers that may wait besides those in the channel: a client may open, or end, all its watches at once. */
const backlogMax = 524_288;

/** A watch that can pause while its client doesn't keep up. */
export interface Pausable {
  resume(): void;
}

/** Sends answers to the watches of one client, and decides which of them pause while the client doesn't keep up. */
export class WatchSender {
  readonly #channel: Channel<WatchResponse>;
  #unsentBytes = 0;
  #gatheredBytes = 0;
  #isWaiting = false;
  /** For these the channel had no room. */
  #backlog: WatchResponse[] = [];
  /** Since the stream became full: the bytes that each watch has wanted to send, and the watches that were refused. */
  readonly #wanted = new Map<Pausable, number>();
  readonly #paused = new Set<Pausable>();

  constructor(channel: Channel<WatchResponse>) {
    this.#channel = channel;
  }

  get isFull(): boolean {
    return this.#unsentBytes > unsentBytesMax || this.#channel.queued > channelQueueMax / 2;
  }

  /**
   * May this watch send so many bytes? If not, it is resumed when everything was sent. On a full stream a watch may still send its
   * share of the reserve, so a quiet watch is not held behind busy ones.
   */
  admits(watch: Pausable, bytes: number): boolean {
    if (!this.isFull) return true;
    const wanted = (this.#wanted.get(watch) ?? 0) + bytes + answerBytes;
    this.#wanted.set(watch, wanted);
    if (wanted <= reserveBytes / Math.max(this.#wanted.size, 2)) return true;
    this.#paused.add(watch);
    this.#waitOnce();
    return false;
  }

  /** Counts changes that a watch holds back, or with negative bytes gives up. False: it must send them, so that back pressure sees them. */
  gather(bytes: number): boolean {
    this.#gatheredBytes += bytes;
    return this.#gatheredBytes <= gatheredBytesMax;
  }

  /** @param bytes of the changes in the message */
  send(message: WatchResponse, bytes = 0): void {
    this.#unsentBytes += bytes;
    if (this.#channel.isClosed) return;
    if (this.#backlog.length > 0 || !this.#channel.send(message)) this.#backlog.push(message);
    if (this.#backlog.length > backlogMax) {
      // A change that is lost must not go unnoticed.
      const error = new KeychainError('OVERLOADED', 'the messages of this stream are not read');
      this.#channel.close(error.message, error);
      return;
    }
    this.#waitOnce();
  }

  #waitOnce(): void {
    if (this.#isWaiting) return;
    this.#isWaiting = true;
    void this.#wait();
  }

  async #wait(): Promise<void> {
    const channel = this.#channel;
    // More may have been sent since the stream was empty.
    do {
      await channel.drained();
      const room = channelQueueMax - channel.queued;
      for (const message of this.#backlog.splice(0, room)) channel.send(message);
    } while (channel.queued + this.#backlog.length > 0 && !channel.isClosed);
    this.#isWaiting = false;
    this.#unsentBytes = 0;
    this.#wanted.clear();
    const paused = [...this.#paused];
    this.#paused.clear();
    if (!channel.isClosed) for (const watch of paused) watch.resume();
  }
}
