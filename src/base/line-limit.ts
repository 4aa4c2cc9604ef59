/** So many lines are logged at once; after them, one in so many milliseconds. */
const burstMax = 10;
const everyMs = 1_000;

/** Bounds the rate of one kind of log line. If everything is slow at once, a few lines are enough. */
export class LineLimit {
  /** When the lines so far are paid for. */
  #paidAt = Number.NEGATIVE_INFINITY;
  #unsaid = 0;

  /** @param now monotonic milliseconds */
  allows(now: number): boolean {
    const paidAt = Math.max(this.#paidAt, now) + everyMs;
    const isAllowed = paidAt - now <= burstMax * everyMs;
    if (isAllowed) this.#paidAt = paidAt;
    else this.#unsaid += 1;
    return isAllowed;
  }

  /** The lines that were not allowed since the last call. */
  takeUnsaid(): number {
    const unsaid = this.#unsaid;
    this.#unsaid = 0;
    return unsaid;
  }
}
