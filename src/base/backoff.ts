export interface BackoffTimes {
  /** The wait after the first failure. Each further one doubles it. */
  readonly firstMs: number;
  readonly maxMs: number;
  /** A failure that comes later than this after the one before counts as a first one. */
  readonly memoryMs: number;
}

/** For how long a node or a link stays out of the chain after it has failed (N3). All times are monotonic milliseconds. */
export class Backoff {
  readonly #times: BackoffTimes;
  #waitMs = 0;
  #failedAt = Number.NEGATIVE_INFINITY;
  #until = Number.NEGATIVE_INFINITY;

  constructor(times: BackoffTimes) {
    this.#times = times;
  }

  fail(now: number): void {
    const { firstMs, maxMs } = this.#times;
    this.#waitMs = this.hasFailed(now) ? Math.min(2 * this.#waitMs, maxMs) : firstMs;
    this.#failedAt = now;
    this.restart(now);
  }

  /** The fault still shows: the same wait begins again. */
  restart(now: number): void {
    this.#until = now + this.#waitMs;
  }

  leftMs(now: number): number {
    return Math.max(0, this.#until - now);
  }

  /** Would a failure now be a relapse? */
  hasFailed(now: number): boolean {
    return now - this.#failedAt < this.#times.memoryMs;
  }
}
