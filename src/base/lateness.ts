import type { Clock } from './clock.js';

/** Late timers are remembered for at least this many milliseconds, and at most twice as long. */
const rememberedMs = 5_000;
/** A process is late after this many late timers: one or two are only a short pause. */
const timesMin = 3;

/** How late the timers of this process are: a process that gets too little processor time hears and answers late. */
export class Lateness {
  readonly #clock: Pick<Clock, 'monotonic'>;
  readonly #everyMs: number;
  #tickedAt: number;
  #since: number;
  /** The latest timers, latest first, of this period and of the one before. */
  #latest: readonly number[] = [];
  #before: readonly number[] = [];
  #ms = 0;

  /** @param everyMs the interval of the timer that calls `ticked` */
  constructor(clock: Pick<Clock, 'monotonic'>, everyMs: number) {
    this.#clock = clock;
    this.#everyMs = everyMs;
    this.#tickedAt = clock.monotonic();
    this.#since = this.#tickedAt;
  }

  /** Call this when the timer fires, and only then: the next call is compared with this one. */
  ticked(): void {
    const now = this.#clock.monotonic();
    const late = now - this.#tickedAt - this.#everyMs;
    this.#tickedAt = now;
    const isPeriodOver = now - this.#since >= rememberedMs;
    if (isPeriodOver) {
      this.#before = now - this.#since < 2 * rememberedMs ? this.#latest : [];
      this.#latest = [];
      this.#since = now;
    }
    const isAmongLatest = late > (this.#latest[timesMin - 1] ?? Number.NEGATIVE_INFINITY);
    if (isAmongLatest) this.#latest = latestOf([...this.#latest, late]);
    if (!isAmongLatest && !isPeriodOver) return;
    this.#ms = Math.max(0, latestOf([...this.#latest, ...this.#before])[timesMin - 1] ?? 0);
  }

  /** Milliseconds by which at least three timers of the last 5 to 10 seconds were late; 0: none or too few. */
  get ms(): number {
    return this.#ms;
  }

  /** `ms`, for a timer that is rare: a stall begins half an interval before the timer is due, on average. */
  get stallMs(): number {
    return this.#ms < this.#everyMs / 4 ? this.#ms : this.#ms + this.#everyMs / 2;
  }

  /** The share of real time that a clock of `AwakeClock` counts at least while the timers are so late. @param lookMs that of the clock */
  awakeShare(lookMs: number): number {
    return Math.min(1, lookMs / (this.#everyMs + this.ms));
  }
}

function latestOf(late: readonly number[]): readonly number[] {
  return [...late].sort((a, b) => b - a).slice(0, timesMin);
}
