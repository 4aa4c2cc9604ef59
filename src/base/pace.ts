import { type Clock, waitAtMost } from './clock.js';

/** Milliseconds of one rest at most. */
const restMsMaxDefault = 1_000;
/** Milliseconds of rest that each write of a client earns: about as long as the write takes. */
const restMsPerWrite = 2;

/**
 * Milliseconds to rest after a piece of work. A cluster of Kubernetes always has a few writes, and they must not slow a backup or a join.
 * @param writes of clients, since the last rest began
 */
export function restMsAfter(workedMs: number, share: number, writes: number): number {
  return Math.min((workedMs * (1 - share)) / share, writes * restMsPerWrite);
}

/** Limits background work to a share of the time: rests after each piece of work. */
export class Pace {
  readonly #clock: Clock;
  readonly #share: number;
  readonly #restMsMax: number;
  #stopped = false;
  #wake: (() => void) | undefined;
  #began: number;

  /** @param share of the time, above 0, at most 1 */
  constructor(clock: Clock, share: number, restMsMax = restMsMaxDefault) {
    this.#restMsMax = restMsMax;
    this.#clock = clock;
    this.#share = share;
    this.#began = clock.monotonic();
  }

  get isStopped(): boolean {
    return this.#stopped;
  }

  /** A piece of work begins now. */
  begin(): void {
    this.#began = this.#clock.monotonic();
  }

  /**
   * Call this after a piece of work: rests, then begins the next one. Without `writes` the work always keeps to its share.
   * @param shareMin raises the share for urgent work
   */
  async rest(writes = Infinity, shareMin = 0): Promise<void> {
    const share = Math.max(this.#share, shareMin);
    const worked = this.#clock.monotonic() - this.#began;
    const milliseconds = Math.min(this.#restMsMax, restMsAfter(worked, share, writes));
    if (milliseconds > 0 && !this.#stopped) {
      await waitAtMost(this.#clock, milliseconds, new Promise<void>((wake) => (this.#wake = wake)));
      this.#wake = undefined;
    }
    this.begin();
  }

  /** Ends the present rest and all later ones. */
  stop(): void {
    this.#stopped = true;
    this.#wake?.();
  }
}
