import { type Clock, pause } from '../base/clock.js';

/** Milliseconds between two tries of a request while there is no leader. */
export const noLeaderMs = 50;

/** Milliseconds for all tries. They get at most half of the caller's time: callers try again too, and the answer has to reach them. */
export function triesMs(timeoutMs: number): number {
  return Math.min(timeoutMs / 2, 800);
}

/**
 * Tries a request until its outcome is no passing refusal, or the time for tries is over. Returns the last outcome.
 * @param attempt gets the milliseconds since the first try
 */
export async function retried<Outcome>(
  clock: Clock,
  timeoutMs: number,
  attempt: (spentMs: number) => Promise<Outcome>,
  isPassing: (outcome: Outcome) => boolean,
): Promise<Outcome> {
  const from = clock.monotonic();
  for (;;) {
    const outcome = await attempt(clock.monotonic() - from);
    const isOverdue = clock.monotonic() - from + noLeaderMs >= triesMs(timeoutMs);
    if (isOverdue || !isPassing(outcome)) return outcome;
    await pause(clock, noLeaderMs);
  }
}

export function isLeaderless(outcome: {
  readonly type: string;
  readonly reason?: string;
}): boolean {
  return outcome.reason === 'NO_LEADER';
}
