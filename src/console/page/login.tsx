import type { ComponentChild } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import { type AuthAnswer, type KeyRange, readableRanges } from '../model/rights.js';
import { useAction, useAsked } from './asked.js';
import { report, tick } from './live.js';
import { Alert, Message } from './parts.js';
import { ask, Refusal, readsLocally, setUser } from './request.js';

interface Props {
  readonly view: (readable: readonly KeyRange[]) => ComponentChild;
  /** Without a quorum, the view shows a server's own data. */
  readonly mayBeStale?: boolean;
}

/** Shows a view with data, after a login if the cluster needs one. */
export function WithLogin({ view, mayBeStale = false }: Props) {
  const failed = useRef(false);
  // A healthy cluster is asked only once.
  const isInDoubt = mayBeStale && (readsLocally.value || report.value?.problems.length !== 0);
  const { answer, error } = useAsked(
    (signal) =>
      mayBeStale ? askEvenWithoutQuorum(signal) : ask<AuthAnswer>('/v1/auth', { signal }),
    [],
    (failed.current || isInDoubt) && tick.value,
  );
  useEffect(
    () => () => {
      readsLocally.value = false;
    },
    [],
  );
  failed.current = error !== undefined;
  if (error?.status === 401)
    return <Login why={error.reason === 'LOGIN_NEEDED' ? '' : error.message} />;
  if (answer === undefined) return error && <Alert text={error.message} />;
  if (answer.enabled && answer.caller === '') return <Login why="" />;
  return (
    <>
      {readsLocally.value && (
        <p class="note bad" role="status">
          <b>This data may be stale.</b> The cluster has no quorum, or this server cannot reach it,
          so the page shows a server's own store. <a href="#/chain">Chain</a> says what to repair.
        </p>
      )}
      {view(readableRanges(answer))}
    </>
  );
}

/** The strong read of the users also shows whether the cluster has a quorum. A failover takes less than its timeout. */
async function askEvenWithoutQuorum(signal: AbortSignal): Promise<AuthAnswer> {
  try {
    const answer = await ask<AuthAnswer>('/v1/auth', {
      signal,
      headers: { 'x-keychaindb-timeout': '2s' },
    });
    readsLocally.value = false;
    return answer;
  } catch (error) {
    if (!(error instanceof Refusal) || (error.status !== 503 && error.status !== 504)) throw error;
    const answer = await ask<AuthAnswer>('/v1/auth?local=true', { signal });
    readsLocally.value = true;
    return answer;
  }
}

/** An error, or the login that the request needs. */
export function ErrorNote({ error }: { readonly error: Refusal | undefined }) {
  if (error === undefined) return null;
  const isLogin = error.status === 401 && /^(LOGIN|TOKEN)_/.test(error.reason);
  if (isLogin) return <Login why={error.reason === 'LOGIN_NEEDED' ? '' : error.message} />;
  // A missing right is no fault.
  return (
    <p class={error.status === 403 ? 'note' : 'note bad'} role="alert">
      <Message text={error.message} />
    </p>
  );
}

/** Shown in place of what needs a user. */
function Login({ why }: { readonly why: string }) {
  const action = useAction();
  const error = action.error?.message ?? why;
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    const fields = new FormData(event.target as HTMLFormElement);
    const [name, password] = [String(fields.get('user')), String(fields.get('password'))];
    action.run(async () => {
      const sent = { method: 'POST', body: { user: name, password } } as const;
      const { token } = await ask<{ readonly token: string }>('/v1/login', sent);
      setUser({ name, token });
    });
  };
  return (
    <form class="login panel" onSubmit={submit}>
      <h2>Log in</h2>
      <p>This cluster shows its data to users with rights only.</p>
      <label>
        User
        <input name="user" autocomplete="username" required />
      </label>
      <label>
        Password
        <input name="password" type="password" autocomplete="current-password" required />
      </label>
      {error !== '' && <Alert text={error} />}
      <button type="submit" class="main" disabled={action.isWaiting}>
        Log in
      </button>
    </form>
  );
}
