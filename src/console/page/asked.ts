import { useEffect, useRef, useState } from 'preact/hooks';
import { type Asked, unanswered } from '../model/panel-state.js';
import { type Refusal, refusalOf } from '../model/refusal.js';
import { calmRevision, condition, tick } from './live.js';
import { changesOfRights, readsLocally, user } from './request.js';

/**
 * Sends a request when the component appears, and again after each login or change of rights, when the quorum goes or returns, and after a passing error.
 * @param of what the request depends on: a change cancels the running request, and sends a new one
 * @param refresh a change repeats the request after the running one, so that a slow request on a busy cluster still finishes. Without
 *   it, an answer stays as it is while the state of the cluster changes.
 */
export function useAsked<Answer>(
  question: (signal: AbortSignal) => Promise<Answer>,
  of: readonly (string | number | boolean | undefined)[],
  refresh?: string | number,
): Asked<Answer> {
  const subject = JSON.stringify(of);
  const [state, setState] = useState<Asked<Answer> & { readonly subject?: string }>(unanswered);
  const retriedAt = useRef(0);
  if (state.error?.isPassing) retriedAt.current = tick.value;
  const round = `${retriedAt.current} ${refresh} ${refresh !== undefined && condition.value}`;
  const newest = useRef({ question, round });
  newest.current = { question, round };
  const inputs = [subject, user.value, changesOfRights.value, readsLocally.value];
  const poll = useRef<() => Promise<void>>(undefined);
  useEffect(() => {
    const end = new AbortController();
    let isRunning = false;
    let sent: string | undefined;
    poll.current = async () => {
      if (isRunning) return;
      isRunning = true;
      while (!end.signal.aborted && sent !== newest.current.round) {
        sent = newest.current.round;
        const result = await newest.current.question(end.signal).then(
          (answer) => ({ answer, answeredAt: Date.now(), error: undefined }),
          (error: unknown) => ({ error: refusalOf(error) }),
        );
        if (end.signal.aborted) return;
        // The answer to another request is no stale answer to this one.
        setState((known) => ({
          ...(known.subject === subject ? known : unanswered),
          ...result,
          subject,
          isWaiting: false,
        }));
        // A refused request would be refused again, and fill the audit log.
        if (result.error?.status === 401 || result.error?.status === 403) return;
      }
      isRunning = false;
    };
    return () => end.abort();
  }, inputs);
  useEffect(() => void poll.current?.(), [...inputs, round]);
  return state.subject === subject ? state : { ...state, error: undefined, isWaiting: true };
}

/** Keys that a search may read for each tick. */
const keysInTick = 10_000;

/**
 * A search that is repeated when the data has changed. The more keys it reads, the rarer that is.
 * @param keysRead by the search that gave this answer; `Infinity`: never repeat it
 */
export function useSearch<Answer>(
  question: (signal: AbortSignal) => Promise<Answer>,
  of: Parameters<typeof useAsked>[1],
  keysRead: (answer: Answer) => number,
): Asked<Answer> {
  const last = useRef({ revision: calmRevision.value, tick: tick.value, keys: 0 }).current;
  const isDue = (tick.value - last.tick) * keysInTick >= last.keys;
  if (isDue && last.revision !== calmRevision.value)
    Object.assign(last, { revision: calmRevision.value, tick: tick.value });
  const asked = useAsked(question, of, last.revision);
  last.keys = asked.answer === undefined ? 0 : keysRead(asked.answer);
  return asked;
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

/** A search waits so long, so that the next letter cancels it before it sends a request. */
export function afterTyping(): Promise<void> {
  return pause(200);
}

export function pause(milliseconds: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, milliseconds));
}
