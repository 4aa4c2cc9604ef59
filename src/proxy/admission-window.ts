/*
 * How many operations may run at a time. A fixed number would be too small for a distant chain, and too large for costly work. So
 * the window follows the delay, as in TCP Vegas: it grows while operations take little longer than they would alone, and shrinks
 * when they queue up.
 */

export interface WindowLimits {
  readonly min: number;
  readonly first: number;
  readonly max: number;
}

/** Milliseconds that operations may spend in the queues behind the window. */
export const queuedMsMax = 40;
/** An operation counts for one or two such periods. After that it probably waits for a silent node, and costs nothing. */
export const periodMs = 250;
/** For each answer. In one round trip, the window grows by a quarter, or shrinks by half. */
const growth = 0.25;
const shrinkage = 0.5;
/** The weight of a slow answer in the smallest window. */
const baseWeight = 1 / 16;

/** The operations that began in one period, and still run. */
export interface Period {
  readonly until: number;
  running: number;
}

export class AdmissionWindow {
  size: number;
  readonly #limits: WindowLimits;
  /** Milliseconds that an operation takes without a queue. */
  #baseMs = Number.POSITIVE_INFINITY;
  #current: Period = { until: Number.NEGATIVE_INFINITY, running: 0 };
  #previous: Period | undefined;

  constructor(limits: WindowLimits) {
    this.#limits = limits;
    this.size = limits.first;
  }

  /** @param now monotonic milliseconds */
  hasRoom(now: number, overdraft = 0): boolean {
    return (
      this.#periodAt(now).running + (this.#previous?.running ?? 0) + 1 <= this.size + overdraft
    );
  }

  /** Counts an operation until `release` is called with the result. */
  take(now: number): Period {
    const period = this.#periodAt(now);
    period.running += 1;
    return period;
  }

  release(period: Period): void {
    period.running -= 1;
  }

  /**
   * @param ms that an operation has taken
   * @param isLimiting others wait for the window. Otherwise nothing shows that more than its first size would work.
   */
  adapt(ms: number, isLimiting: boolean): void {
    const { min, first, max } = this.#limits;
    this.#baseMs = Math.min(this.#baseMs, ms);
    if (ms <= this.#baseMs + queuedMsMax) {
      if (isLimiting || this.size < first) this.size = Math.min(max, this.size + growth);
    } else if (this.size > min) this.size = Math.max(min, this.size - shrinkage);
    // The smallest window causes no queue, so the chain itself has become slower.
    else this.#baseMs += baseWeight * (ms - this.#baseMs);
  }

  minimize(): void {
    this.size = this.#limits.min;
  }

  #periodAt(now: number): Period {
    const current = this.#current;
    if (now < current.until) return current;
    this.#previous = now < current.until + periodMs ? current : undefined;
    this.#current = { until: now + periodMs, running: 0 };
    return this.#current;
  }
}
