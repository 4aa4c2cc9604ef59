import type { Cancel, Clock } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import { onAbort } from '../base/signals.js';

export function cancelled(signal: AbortSignal | undefined, mayBeApplied = false): KeychainError {
  return mayBeApplied
    ? new KeychainError(
        'OUTCOME_UNKNOWN',
        'the call was cancelled after it was sent: it may have been applied',
        {},
        signal?.reason,
      )
    : new KeychainError(
        'CANCELLED',
        'the call was cancelled by its signal; nothing was applied',
        {},
        signal?.reason,
      );
}

export function clientClosed(): KeychainError {
  return new KeychainError('SHUTTING_DOWN', 'this client was closed');
}

/** Stops waiting for work that can't be taken back, or that other calls share. */
export function unlessAborted<Result>(
  signal: AbortSignal | undefined,
  work: () => Promise<Result>,
  isWrite = false,
): Promise<Result> {
  if (!signal) return work();
  if (signal.aborted) return Promise.reject(cancelled(signal));
  return new Promise((resolve, reject) => {
    const forget = onAbort(signal, () => reject(cancelled(signal, isWrite)));
    void work().then(resolve, reject).finally(forget);
  });
}

/** Resolves early if one of the signals is aborted, and leaves no timer behind. */
export async function pauseUnless(
  clock: Clock,
  milliseconds: number,
  ...signals: readonly (AbortSignal | undefined)[]
): Promise<void> {
  let cancels: readonly Cancel[] = [];
  await new Promise<void>((resolve) => {
    cancels = [
      clock.after(milliseconds, resolve),
      ...signals.map((each) => onAbort(each, resolve)),
    ];
  });
  for (const cancel of cancels) cancel();
}
