import { useEffect, useRef, useState } from 'preact/hooks';
import { Refusal, readsLocally, user } from './request.js';

export interface Asked<Answer> {
  /** The newest answer, also while the next one is awaited. */
  readonly answer: Answer | undefined;
  readonly error: Refusal | undefined;
  readonly isWaiting: boolean;
}

/**
 * Sends a request when the component appears, and again after each login, and when the quorum goes or returns.
 * @param of what the request depends on: a change cancels the running request, and sends a new one
 * @param refresh a change repeats the request after the running one, so that a slow request on a busy cluster still finishes
 */
export function useAsked<Answer>(
  question: (signal: AbortSignal) => Promise<Answer>,
  of: readonly unknown[],
  refresh?: unknown,
): Asked<Answer> {
  const [state, setState] = useState<Asked<Answer>>({
    answer: undefined,
    error: undefined,
    isWaiting: true,
  });
  const newest = useRef({ question, refresh });
  newest.current = { question, refresh };
  const inputs = [...of, user.value, readsLocally.value];
  const poll = useRef<() => Promise<void>>(undefined);
  useEffect(() => {
    const end = new AbortController();
    let isRunning = false;
    let sent: { readonly refresh: unknown } | undefined;
    poll.current = async () => {
      if (isRunning) return;
      isRunning = true;
      while (!end.signal.aborted && (!sent || sent.refresh !== newest.current.refresh)) {
        sent = newest.current;
        const result = await newest.current.question(end.signal).then(
          (answer) => ({ answer, error: undefined }),
          (error: unknown) => ({ error: refusalOf(error) }),
        );
        if (!end.signal.aborted) setState((known) => ({ ...known, ...result, isWaiting: false }));
        // The login form takes over: a refused request would be refused again, and fill the audit log.
        if (result.error?.status === 401 || result.error?.status === 403) return;
      }
      isRunning = false;
    };
    setState((known) => ({ ...known, isWaiting: true }));
    return () => end.abort();
  }, inputs);
  useEffect(() => void poll.current?.(), [...inputs, refresh]);
  return state;
}

export interface Action {
  readonly isWaiting: boolean;
  readonly error: Refusal | undefined;
  run(work: () => Promise<void>): void;
}

/** The state of a request that a button sends. */
export function useAction(): Action {
  const [state, setState] = useState<Omit<Action, 'run'>>({ isWaiting: false, error: undefined });
  const run: Action['run'] = (work) => {
    setState({ isWaiting: true, error: undefined });
    work().then(
      () => setState({ isWaiting: false, error: undefined }),
      (error: unknown) => setState({ isWaiting: false, error: refusalOf(error) }),
    );
  };
  return { ...state, run };
}

export function refusalOf(error: unknown): Refusal {
  if (error instanceof Refusal) return error;
  return new Refusal(0, '', error instanceof Error ? error.message : String(error));
}

/** A search waits so long, so that the next letter cancels it before it sends a request. */
export function afterTyping(): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, 200));
}
