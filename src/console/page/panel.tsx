import { type ComponentChild, createContext, Fragment } from 'preact';
import { useContext } from 'preact/hooks';
import { type Asked, type Doubt, panelState } from '../model/panel-state.js';
import { noAnswer, type Refusal } from '../model/refusal.js';
import { status, trouble } from './live.js';
import { clockText } from './numbers.js';
import { Message } from './parts.js';

/** Why the answers below may be stale although they arrive. */
export const Doubted = createContext<Doubt | undefined>(undefined);

interface Props<Answer> {
  readonly of: Asked<Answer>;
  readonly children: (answer: Answer) => ComponentChild;
  readonly loading?: string;
  /** The content stays after any error: it may hold what the user has typed. */
  readonly keepsContent?: boolean;
}

/** Draws an answer, and says whether it is loading, current, stale or failed. Every page shows its data through this. */
export function Panel<Answer>({
  of,
  children,
  loading = 'Loading…',
  keepsContent = false,
}: Props<Answer>) {
  const doubt = useContext(Doubted);
  const cause = trouble.value;
  const isSilent = cause?.reason === noAnswer;
  const state = panelState(of, isSilent ? { cause, since: status.peek().answeredAt } : doubt);
  const isShown = of.answeredAt !== undefined && (state.name !== 'failed' || keepsContent);
  return (
    <div class="asked" data-state={state.name} aria-busy={state.name === 'loading'}>
      {state.name === 'loading' && !isShown && <p class="hint">{loading}</p>}
      {state.name === 'stale' && (
        <p class="stale" role="status">
          <b>
            Stale since {state.since === undefined ? 'an unknown time' : clockText(state.since)}:
          </b>{' '}
          <Message text={shortCause(state.cause)} />
        </p>
      )}
      {state.name === 'failed' && <ErrorNote error={state.cause} isRepeated />}
      {isShown && <Fragment key="content">{children(of.answer as Answer)}</Fragment>}
    </div>
  );
}

/** The top of the page has the remedy of an outage, and the login form. */
function shortCause({ needsLogin, isOutage, message }: Refusal): string {
  if (needsLogin) return 'log in to see what has changed';
  return isOutage ? 'the cluster does not answer this now' : message;
}

interface ErrorProps {
  readonly error: Refusal | undefined;
  /** The page sends the request again by itself. */
  readonly isRepeated?: boolean;
}

/** The cause of a failure, and its remedy. Other messages of the API name their own. */
export function ErrorNote({ error, isRepeated = false }: ErrorProps) {
  if (error === undefined) return null;
  if (error.needsLogin)
    return <p class="hint">{isRepeated ? 'Log in to see this.' : 'Log in, and try again.'}</p>;
  // A missing right is no fault.
  return (
    <p class={error.status === 403 ? 'note' : 'note bad'} role="alert">
      <Message text={error.message} />
      {error.isOutage && (
        <>
          {' '}
          <a href="#/chain">Chain</a> says what to repair.
        </>
      )}
      {isRepeated && error.isPassing && ' The page asks again.'}
    </p>
  );
}
