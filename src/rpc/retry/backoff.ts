import type { Random } from '../../base/random.js';

export const redialMsFirst = 50;
const redialMsLongest = 1_000;

/** The pauses before a lost stream is dialed again: they double up to the longest, with jitter. */
export class Backoff {
  #longestMs = redialMsFirst;

  /** Milliseconds of the next pause. */
  next(random: Random): number {
    const pauseMs = this.#longestMs * (0.5 + random.float() / 2);
    this.#longestMs = Math.min(2 * this.#longestMs, redialMsLongest);
    return pauseMs;
  }

  /** The other end has answered. */
  reset(): void {
    this.#longestMs = redialMsFirst;
  }
}
