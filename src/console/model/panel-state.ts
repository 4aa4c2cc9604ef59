import type { Refusal } from './refusal.js';

/** What the page knows of one request that it repeats. */
export interface Asked<Answer> {
  /** The newest answer, also while the next one is awaited, and after that has failed. */
  readonly answer: Answer | undefined;
  /** By the browser's clock; undefined: there is no answer. */
  readonly answeredAt: number | undefined;
  /** Why the newest request has failed. */
  readonly error: Refusal | undefined;
  /** The request has changed, or is not finished: `answer` is an earlier or a partial one. */
  readonly isWaiting: boolean;
}

export const unanswered: Asked<never> = {
  answer: undefined,
  answeredAt: undefined,
  error: undefined,
  isWaiting: true,
};

export type PanelState =
  | { readonly name: 'loading' | 'current' }
  | { readonly name: 'stale'; readonly since: number | undefined; readonly cause: Refusal }
  | { readonly name: 'failed'; readonly cause: Refusal };

/** What makes every answer stale, even one that has just arrived, or that nothing has asked for again. */
export interface Doubt {
  readonly cause: Refusal;
  /** When the data was last known to be current; undefined: nobody knows. */
  readonly since: number | undefined;
}

/** A refusal that is final, such as that of a lease which has ended, replaces the answer. Any other leaves it as stale. */
export function panelState(
  { answeredAt: since, error, isWaiting }: Asked<unknown>,
  doubt: Doubt | undefined,
): PanelState {
  const isFinal = error !== undefined && !error.isPassing && !error.needsLogin;
  if (error !== undefined && (since === undefined || isFinal))
    return { name: 'failed', cause: error };
  if (error !== undefined) return { name: 'stale', since, cause: error };
  if (since !== undefined && doubt !== undefined) return { name: 'stale', ...doubt };
  return { name: isWaiting || since === undefined ? 'loading' : 'current' };
}
