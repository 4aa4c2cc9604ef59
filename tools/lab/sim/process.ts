import type { Cancel, Clock } from '../../../src/base/clock.js';
import type { SeededRandom } from '../base/seeded-random.js';
import type { Schedule } from './schedule.js';

/** Milliseconds since 1970 at the start of every simulation. */
export const wallStart = 1_790_000_000_000;

/**
 * One start of one simulated process: its clock, and whether it still runs. The work of a dead process is never done;
 * the work of a paused one waits.
 */
export class SimProcess {
  readonly name: string;
  readonly random: SeededRandom;
  readonly clock: Clock;
  readonly #schedule: Schedule;
  /** Simulated milliseconds at which it died. */
  endedAt = Number.POSITIVE_INFINITY;
  /** Pieces of work that it has done. Its state changes only with them. */
  turns = 0;
  /** Work that waits while the process is paused or without processor time. */
  #held: (() => void)[] = [];
  #isPaused = false;
  /** The process has used up its processor time for now. */
  #isWaiting = false;
  #cancelStarving: (() => void) | undefined;
  readonly #rate: number;
  readonly #offset: number;
  #wallOffset: number;

  constructor(name: string, schedule: Schedule, random: SeededRandom, driftMax: number) {
    this.name = name;
    this.#schedule = schedule;
    this.random = random;
    const rate = 1 + random.between(-driftMax, driftMax);
    const offset = random.between(0, 1e6);
    this.#rate = rate;
    this.#offset = offset;
    this.#wallOffset = Math.floor(random.between(-2_000, 2_000));
    this.clock = {
      monotonic: () => offset + schedule.now * rate,
      wall: () => wallStart + this.#wallOffset + Math.floor(schedule.now * rate),
      after: (milliseconds, then) => this.after(milliseconds / rate, then),
      soon: (then) => schedule.after(0, () => this.run(then)),
    };
  }

  get isDead(): boolean {
    return this.endedAt !== Number.POSITIVE_INFINITY;
  }

  end(): void {
    this.endedAt = Math.min(this.endedAt, this.#schedule.now);
  }

  /** Simulated time at which the monotonic clock shows this. */
  simulatedTimeOf(monotonic: number): number {
    return (monotonic - this.#offset) / this.#rate;
  }

  /** Sets the wall clock forward or back. */
  jumpWall(milliseconds: number): void {
    this.#wallOffset += Math.floor(milliseconds);
  }

  /** In milliseconds of simulated time. */
  after(milliseconds: number, then: () => void): Cancel {
    // Timers of real processes are late, never early.
    const late =
      this.random.float() < 0.05 ? this.random.between(0, 15) : this.random.between(0, 1);
    let cancelled = false;
    const cancel = this.#schedule.after(milliseconds + late, () =>
      this.run(() => cancelled || then()),
    );
    return () => {
      cancelled = true;
      cancel();
    };
  }

  /** Runs the work now, later (paused, or without processor time) or never (dead). */
  run(work: () => void): void {
    if (this.isDead) return;
    if (this.#isPaused || this.#isWaiting) this.#held.push(work);
    else {
      this.turns += 1;
      work();
    }
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    this.#goOn();
  }

  get isStarved(): boolean {
    return this.#cancelStarving !== undefined;
  }

  get isPaused(): boolean {
    return this.#isPaused;
  }

  /** From now on the process gets this share of its processor time, in turns of up to `turnMs`, until `feed`. */
  starve(share: number, turnMs: number): void {
    const turn = (): void => {
      const milliseconds = this.random.between(turnMs / 4, turnMs);
      this.#isWaiting = true;
      const stop = this.#schedule.after(milliseconds * (1 - share), () => {
        this.#isWaiting = false;
        this.#goOn();
        this.#cancelStarving = this.#schedule.after(milliseconds * share, turn);
      });
      this.#cancelStarving = stop;
    };
    this.feed();
    turn();
  }

  feed(): void {
    this.#cancelStarving?.();
    this.#cancelStarving = undefined;
    this.#isWaiting = false;
    this.#goOn();
  }

  #goOn(): void {
    if (this.#isPaused || this.#isWaiting) return;
    for (const work of this.#held.splice(0)) this.#schedule.after(0, () => this.run(work));
  }
}
