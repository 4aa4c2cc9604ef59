import { AssertionError } from 'node:assert';
import { setTimeout } from 'node:timers/promises';

/** Polls until the result is neither false nor an error, and returns it. A failed assertion ends the wait at once. */
export async function until<T>(
  what: string,
  poll: () => T | false | Promise<T | false>,
  timeoutMs = 60_000,
  pollMs = 25,
): Promise<T> {
  const deadline = performance.now() + timeoutMs;
  let last = '';
  do {
    try {
      const result = await poll();
      if (result !== false) return result;
    } catch (error) {
      if (error instanceof AssertionError) throw error;
      last = `; last: ${String(error)}`;
    }
    await setTimeout(pollMs);
  } while (performance.now() < deadline);
  throw new Error(`not within ${timeoutMs} ms: ${what}${last}`);
}
