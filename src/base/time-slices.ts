import type { Clock } from './clock.js';

/** Items of a slice. One turn of the event loop takes one slice, and the few items that came before. */
const sliceMax = 256;
/** Up to this many items of several turns are counted as if they came in one turn. */
const sharedMax = 128;
/** Milliseconds after which a turn takes no further items: in a process that has just started, each item takes many times as long. */
const sliceMs = 4;
/** Items that are taken between two looks at the clock. */
const stepItems = 16;

/**
 * Hands items on in slices and in order, so that a large batch of work delays nothing else: between two slices the
 * process receives messages and renews its promises. The caller limits the number of waiting items.
 */
export class TimeSlices<Item> {
  readonly #clock: Pick<Clock, 'soon' | 'monotonic'>;
  readonly #take: (items: readonly Item[]) => void;
  #waiting: readonly Item[] = [];
  /** Taken in this turn, or in several turns with few items each. */
  #taken = 0;
  #isScheduled = false;

  constructor(clock: Pick<Clock, 'soon' | 'monotonic'>, take: (items: readonly Item[]) => void) {
    this.#clock = clock;
    this.#take = take;
  }

  /** A few hundred items are taken at once, before this returns, unless they take long. */
  add(items: readonly Item[]): void {
    const isWaiting = this.#waiting.length > 0;
    this.#waiting = isWaiting ? this.#waiting.concat(items) : items;
    if (!isWaiting && this.#taken <= sharedMax) this.#takeSome();
  }

  /** Drops all waiting items. */
  clear(): void {
    this.#waiting = [];
  }

  #takeSome(): void {
    const items = this.#waiting;
    if (items.length <= stepItems) {
      this.#waiting = [];
      this.#taken += items.length;
      if (items.length > 0) this.#take(items);
    } else this.#takeSteps();
    // Noticing the end of a turn costs a callback, so turns with few items share one.
    if (this.#taken > sharedMax || this.#waiting.length > 0) this.#endTurn();
  }

  #takeSteps(): void {
    const until = this.#clock.monotonic() + sliceMs;
    for (let taken = 0; taken < sliceMax && this.#waiting.length > 0; taken += stepItems) {
      const some = this.#waiting.slice(0, stepItems);
      this.#waiting = this.#waiting.slice(stepItems);
      this.#taken += some.length;
      this.#take(some);
      if (this.#clock.monotonic() >= until) return;
    }
  }

  #endTurn(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#clock.soon(() => {
      this.#isScheduled = false;
      this.#taken = 0;
      this.#takeSome();
    });
  }
}
