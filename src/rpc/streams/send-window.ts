import { memoryBounds } from '../../base/memory-bounds.js';
import { type Channel, channelQueueMax } from './channel.js';

/*
 * The flow control of watches, at a node and in every API. A stream may have a window of changes on their way to its reader.
 * Beyond that its watches pause, and get their changes from the log when the reader has taken everything. So nobody keeps
 * changes for a slow reader. The windows of a process shrink as more of its streams wait.
 */

/** What the streams of a node, or of all clients of a proxy, hold together. */
export class WatchMemory {
  /** Streams with messages that wait. Changed by `SendWindow` alone. */
  waiting = 0;
  /** Bytes of changes that streams hold back to send them in fewer messages. */
  gatheredBytes = 0;
}

/** The sending side of a stream. */
export type Outlet = Pick<Channel<unknown>, 'queued' | 'drained' | 'isClosed'>;

export class SendWindow {
  readonly #outlet: Outlet;
  readonly #memory: WatchMemory;
  readonly #onDrain: () => void;
  #unsentBytes = 0;
  #isWaiting = false;

  /** @param onDrain called when the reader has taken everything */
  constructor(outlet: Outlet, memory: WatchMemory, onDrain: () => void) {
    this.#outlet = outlet;
    this.#memory = memory;
    this.#onDrain = onDrain;
  }

  /** The present size of the window; one message may exceed it. */
  get bytes(): number {
    return Math.min(
      memoryBounds.watchWindows.each,
      memoryBounds.watchWindows.all / this.#memory.waiting,
    );
  }

  /** Send no more changes until `onDrain` is called. */
  get isFull(): boolean {
    return this.#unsentBytes > this.bytes || this.#outlet.queued > channelQueueMax / 2;
  }

  /** Counts the changes of a message that the outlet has taken. `onDrain` follows. */
  sent(bytes: number): void {
    this.#unsentBytes += bytes;
    if (this.#isWaiting) return;
    this.#isWaiting = true;
    this.#memory.waiting += 1;
    void this.#wait();
  }

  async #wait(): Promise<void> {
    const outlet = this.#outlet;
    // More may have been sent since the stream was empty.
    do await outlet.drained();
    while (outlet.queued > 0 && !outlet.isClosed);
    this.#isWaiting = false;
    this.#memory.waiting -= 1;
    this.#unsentBytes = 0;
    if (!outlet.isClosed) this.#onDrain();
  }
}
