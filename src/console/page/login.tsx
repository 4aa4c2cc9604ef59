import type { ComponentChild } from 'preact';
import { useRef } from 'preact/hooks';
import { type AuthAnswer, type KeyRange, readableRanges } from '../model/rights.js';
import { useAction, useAsked } from './asked.js';
import { tick } from './live.js';
import { Alert, Message } from './parts.js';
import { ask, type Refusal, setUser } from './request.js';

/** Shows a view with data, after a login if the cluster needs one. */
export function WithLogin({
  view,
}: {
  readonly view: (readable: readonly KeyRange[]) => ComponentChild;
}) {
  const failed = useRef(false);
  const { answer, error } = useAsked(
    (signal) => ask<AuthAnswer>('/v1/auth', { signal }),
    [],
    failed.current && tick.value,
  );
  failed.current = error !== undefined;
  if (error?.status === 401)
    return <Login why={error.reason === 'LOGIN_NEEDED' ? '' : error.message} />;
  if (answer === undefined) return error && <Alert text={error.message} />;
  if (answer.enabled && answer.caller === '') return <Login why="" />;
  return <>{view(readableRanges(answer))}</>;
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
