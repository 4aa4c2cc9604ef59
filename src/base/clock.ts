import { performance } from 'node:perf_hooks';
import { Rounds } from './rounds.js';

/** Cancels a timer; calling it twice is harmless. */
export type Cancel = () => void;

/** The one way to time, so that a simulator can own it. */
export interface Clock {
  /** Milliseconds on a clock that never goes back; its zero means nothing. */
  monotonic(): number;
  /** Milliseconds since 1970 by the wall clock; may jump. */
  wall(): number;
  /** Calls `then` once, about `milliseconds` from now. */
  after(milliseconds: number, then: () => void): Cancel;
  /** Calls `then` once, after all input that has arrived by now was handled; no time passes. */
  soon(then: () => void): void;
  /** Where all repeated work of a process runs in common turns: `every` uses it. */
  readonly rounds?: Rounds;
}

const now: () => number = performance.now.bind(performance);
const { timeOrigin } = performance;

function after(milliseconds: number, then: () => void): Cancel {
  const timer = setTimeout(then, milliseconds);
  return () => clearTimeout(timer);
}

export const systemClock: Clock = {
  monotonic: now,
  wall: () => Date.now(),
  after,
  soon: (then) => {
    setImmediate(then);
  },
  // Where the wall clocks agree, processes begin their rounds together, and messages find their receivers awake.
  rounds: new Rounds(() => timeOrigin + now(), after),
};

/**
 * Calls `then` when this process has accepted all connections that the kernel has by now: closing a server earlier would
 * reset them. Only the second turn surely looked for new connections after this call.
 */
export function afterArrivals(clock: Pick<Clock, 'soon'>, then: () => void): void {
  clock.soon(() => clock.soon(then));
}

const resolved = Promise.resolve();

/** Calls `then` in a microtask. `queueMicrotask` would also make an async resource. */
export function afterTurn(then: () => void): void {
  void resolved.then(then);
}

/** Resolves after so many milliseconds. */
export function pause(clock: Clock, milliseconds: number): Promise<void> {
  return new Promise((resolve) => {
    clock.after(milliseconds, resolve);
  });
}

/** Resolves after all input that has arrived by now was handled. */
export function nextTurn(clock: Pick<Clock, 'soon'>): Promise<void> {
  return new Promise((resolve) => clock.soon(resolve));
}

/** Waits for the work, but no longer than this. Leaves no timer behind. */
export function waitAtMost(
  clock: Pick<Clock, 'after'>,
  milliseconds: number,
  work: Promise<unknown>,
): Promise<void> {
  return new Promise((resolve, reject) => {
    void work.finally(clock.after(milliseconds, resolve)).then(() => resolve(), reject);
  });
}

/** Calls `then` every `milliseconds` until cancelled; a late call delays the next, they never pile up. */
export function every(clock: Clock, milliseconds: number, then: () => void): Cancel {
  if (clock.rounds !== undefined) return clock.rounds.every(milliseconds, then);
  let cancel = clock.after(milliseconds, fire);
  let cancelled = false;
  function fire(): void {
    if (cancelled) return;
    then();
    if (!cancelled) cancel = clock.after(milliseconds, fire);
  }
  return () => {
    cancelled = true;
    cancel();
  };
}
