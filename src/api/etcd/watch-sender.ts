import { KeychainError } from '../../base/errors.js';
import { memoryBounds } from '../../base/memory-bounds.js';
import type { WatchResponse } from '../../gen/etcdserverpb/watch.js';
import type { EncodedMessage } from '../../rpc/method.js';
import { type Channel, channelQueueMax } from '../../rpc/streams/channel.js';
import { SendWindow, type WatchMemory } from '../../rpc/streams/send-window.js';

const { watchWindows, watchReserve, watchReplays } = memoryBounds;
/** Beyond its window, the watches of a full stream share so many further windows equally. */
const reserveWindows = watchReserve.all / watchWindows.all;
/** Bytes that an answer takes besides its changes, about. */
const answerBytes = 256;
/** Answers that may wait besides those in the channel: a client may open, or end, all its watches at once. */
const backlogMax = 524_288;

type Answer = WatchResponse | EncodedMessage;

/** A watch that can pause while its client doesn't keep up. */
export interface Pausable {
  resume(): void;
}

/** Sends answers to the watches of one client, and decides which of them pause while the client doesn't keep up. */
export class WatchSender {
  readonly #channel: Channel<Answer>;
  readonly #memory: WatchMemory;
  readonly #window: SendWindow;
  #gatheredBytes = 0;
  /** For these the channel had no room. */
  readonly #backlog: Answer[] = [];
  /** Since the stream became full: the bytes that each watch has wanted to send, and the watches that were refused. */
  readonly #wanted = new Map<Pausable, number>();
  readonly #paused = new Set<Pausable>();

  constructor(channel: Channel<Answer>, memory: WatchMemory) {
    const backlog = this.#backlog;
    const outlet = {
      drained: () => this.#drained(),
      get queued() {
        return channel.queued + backlog.length;
      },
      get isClosed() {
        return channel.isClosed;
      },
    };
    this.#channel = channel;
    this.#memory = memory;
    this.#window = new SendWindow(outlet, memory, () => this.#resumeAll());
  }

  get isFull(): boolean {
    return this.#window.isFull;
  }

  /**
   * May this watch send so many bytes? If not, it is resumed when everything was sent. On a full stream a watch may still send its
   * share of the reserve, so a quiet watch is not held behind busy ones.
   */
  admits(watch: Pausable, bytes: number): boolean {
    if (!this.isFull) return true;
    const wanted = (this.#wanted.get(watch) ?? 0) + bytes + answerBytes;
    this.#wanted.set(watch, wanted);
    const reserveBytes = reserveWindows * this.#window.bytes;
    if (wanted <= reserveBytes / Math.max(this.#wanted.size, 2)) return true;
    this.#paused.add(watch);
    this.#window.sent(0);
    return false;
  }

  /** Counts changes that a watch holds back, or with negative bytes gives up. False: it must send them, so that back pressure sees them. */
  gather(bytes: number): boolean {
    this.#gatheredBytes += bytes;
    this.#memory.gatheredBytes += bytes;
    return (
      this.#gatheredBytes <= watchReplays.each && this.#memory.gatheredBytes <= watchReplays.all
    );
  }

  /** @param bytes of the changes in the message */
  send(message: Answer, bytes = 0): void {
    if (this.#channel.isClosed) return;
    if (this.#backlog.length > 0 || !this.#channel.send(message)) this.#backlog.push(message);
    if (this.#backlog.length > backlogMax) {
      // A change that is lost must not go unnoticed.
      const error = new KeychainError('OVERLOADED', 'the messages of this stream are not read');
      this.#channel.close(error.message, error);
      return;
    }
    this.#window.sent(bytes);
  }

  /** Resolves when the channel has been empty, and gives it the next part of the backlog. */
  async #drained(): Promise<void> {
    const channel = this.#channel;
    await channel.drained();
    const room = channelQueueMax - channel.queued;
    for (const message of this.#backlog.splice(0, room)) channel.send(message);
  }

  #resumeAll(): void {
    this.#wanted.clear();
    const paused = [...this.#paused];
    this.#paused.clear();
    for (const watch of paused) watch.resume();
  }
}
