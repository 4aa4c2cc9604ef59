import { afterTurn, type Cancel, type Clock } from '../../base/clock.js';
import type { Channel } from './channel.js';

/** Bounds of one message. */
export interface BatchLimits {
  readonly itemsMax: number;
  /** One item may be larger. */
  readonly bytesMax: number;
}

/**
 * Holds a few items until the message before them is answered (Nagle, RFC 896): fewer messages cost less per item. Items
 * are sent at once if no message is unanswered.
 */
export interface Pace {
  /** This many items are sent at once. */
  readonly itemsMin: number;
  /** Milliseconds after which held items are sent anyway: an answer may have to wait for something else. */
  readonly holdMs: number;
}

/**
 * Gathers items into messages of one channel. Items that are added while the process handles its input travel together, and
 * while a message is on its way, the next one collects. Without a pace there are no timers. The caller limits how much
 * waits.
 */
export class BatchSender<Item, Message> {
  readonly #channel: Channel<Message>;
  readonly #limits: BatchLimits;
  readonly #wrap: (items: readonly Item[]) => Message;
  readonly #clock: Pick<Clock, 'soon' | 'after'>;
  readonly #pace: Pace | undefined;
  #isUnanswered = false;
  /** Set while items are held. */
  #cancelHold: Cancel | undefined;
  readonly #items: Item[] = [];
  readonly #bytes: number[] = [];
  #flushing = false;

  constructor(
    channel: Channel<Message>,
    limits: BatchLimits,
    wrap: (items: readonly Item[]) => Message,
    clock: Pick<Clock, 'soon' | 'after'>,
    pace?: Pace,
  ) {
    this.#clock = clock;
    this.#pace = pace;
    this.#channel = channel;
    this.#limits = limits;
    this.#wrap = wrap;
  }

  /** Items that the channel has not taken. */
  get waiting(): readonly Item[] {
    return this.#items;
  }

  /** @param bytes approximate size of the item in a message */
  add(item: Item, bytes: number): void {
    this.#items.push(item);
    this.#bytes.push(bytes);
    if (!this.#isHeld) this.#release();
    if (this.#flushing) return;
    this.#flushing = true;
    this.#clock.soon(this.#flush);
  }

  /** An answer has arrived: held items go out. */
  answered(): void {
    this.#isUnanswered = false;
    this.#release();
  }

  /** Takes a waiting item back. False: the item isn't waiting, the channel has it. */
  remove(item: Item): boolean {
    const index = this.#items.indexOf(item);
    if (index < 0) return false;
    this.#items.splice(index, 1);
    this.#bytes.splice(index, 1);
    return true;
  }

  get #isHeld(): boolean {
    return this.#isUnanswered && this.#items.length < (this.#pace?.itemsMin ?? 0);
  }

  #release(): void {
    if (this.#cancelHold === undefined) return;
    this.#cancelHold();
    this.#cancelHold = undefined;
    afterTurn(this.#flush);
  }

  readonly #flush = (): void => {
    const channel = this.#channel;
    while (this.#items.length > 0 && !channel.isClosed) {
      if (channel.queued === 0 && this.#isHeld) {
        this.#cancelHold = this.#clock.after(this.#pace?.holdMs ?? 0, () => this.answered());
        return;
      }
      const items = this.#items.slice(0, this.#cut());
      if (channel.queued > 0 || !channel.send(this.#wrap(items))) {
        void channel.drained().then(this.#flush);
        return;
      }
      this.#isUnanswered = true;
      this.#items.splice(0, items.length);
      this.#bytes.splice(0, items.length);
    }
    this.#flushing = false;
  };

  /** How many items fit in one message; at least one. */
  #cut(): number {
    let bytes = 0;
    let count = 0;
    for (const next of this.#bytes) {
      bytes += next;
      if (count === this.#limits.itemsMax || (count > 0 && bytes > this.#limits.bytesMax)) break;
      count += 1;
    }
    return count;
  }
}
