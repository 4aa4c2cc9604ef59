/** Work that is due within so many milliseconds runs in the present turn: timers count whole milliseconds. */
const togetherMs = 1;

interface Repeated {
  readonly everyMs: number;
  readonly then: () => void;
  /** Milliseconds on the monotonic clock. */
  due: number;
}

/**
 * The repeated work of a process, in common turns. Each turn wakes the processor, here and in the processes that get a message,
 * and the wake-ups cost an idle process more than its work. So work with an interval of 100 ms is due at each multiple of 100 ms.
 */
export class Rounds {
  readonly #now: () => number;
  readonly #after: (milliseconds: number, then: () => void) => () => void;
  readonly #work = new Set<Repeated>();
  #cancel: () => void = () => undefined;
  /** When the timer fires; infinite: there is none. */
  #wakesAt = Number.POSITIVE_INFINITY;

  /**
   * @param now milliseconds on a clock that never goes back
   * @param after calls a function once, so many milliseconds from now, and returns a function that prevents the call
   */
  constructor(now: () => number, after: (milliseconds: number, then: () => void) => () => void) {
    this.#now = now;
    this.#after = after;
  }

  /**
   * Calls `then` about every `everyMs` milliseconds, until the returned function is called. Missed calls are left out. After a late
   * call the next one comes sooner, but never within a quarter of the interval.
   */
  every(everyMs: number, then: () => void): () => void {
    const work = { everyMs, then, due: this.#next(everyMs) };
    this.#work.add(work);
    this.#set();
    return () => {
      this.#work.delete(work);
      if (this.#work.size > 0) return;
      this.#cancel();
      this.#wakesAt = Number.POSITIVE_INFINITY;
    };
  }

  #next(everyMs: number): number {
    return everyMs * Math.ceil(this.#now() / everyMs + 1 / 4);
  }

  #set(): void {
    let due = Number.POSITIVE_INFINITY;
    for (const work of this.#work) due = Math.min(due, work.due);
    if (due >= this.#wakesAt) return;
    if (this.#wakesAt < Number.POSITIVE_INFINITY) this.#cancel();
    this.#wakesAt = due;
    this.#cancel = this.#after(Math.max(0, due - this.#now()), () => this.#run());
  }

  #run(): void {
    this.#wakesAt = Number.POSITIVE_INFINITY;
    const until = this.#now() + togetherMs;
    try {
      for (const work of this.#work) {
        if (work.due > until) continue;
        work.due = this.#next(work.everyMs);
        work.then();
      }
    } finally {
      this.#set();
    }
  }
}
