import { signal } from '@preact/signals';
import { useEffect, useRef } from 'preact/hooks';
import { noAnswer, type Refusal, refusalOf } from '../model/refusal.js';
import { useAction } from './asked.js';
import { Alert, Message } from './parts.js';
import { ask, loginRefusal, setUser, user } from './request.js';
import { mayDiscard } from './unsaved.js';

/** Grows when the page must forget what it has shown: at a logout, and when another user logs in. */
export const session = signal(0);

/** Why the token of the last logout is still valid; '' if the cluster has revoked it. */
const logoutFailure = signal('');

/** The one login form of the page. It stands above the view, which keeps what the user has typed there. */
export function Login() {
  const refusal = loginRefusal.value;
  return (
    <>
      {logoutFailure.value !== '' && (
        <p class="note bad" role="alert">
          This tab has forgotten your token, but <b>the token may be valid until it expires</b>. A
          new password revokes it. The logout failed: <Message text={logoutFailure.value} />
        </p>
      )}
      {refusal && <LoginForm why={refusal.reason === 'LOGIN_NEEDED' ? '' : refusal.message} />}
    </>
  );
}

function LoginForm({ why }: { readonly why: string }) {
  const action = useAction();
  const form = useRef<HTMLFormElement>(null);
  useEffect(() => form.current?.scrollIntoView({ block: 'nearest' }), []);
  const error = action.error === undefined ? why : failureText(action.error);
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    const fields = new FormData(event.target as HTMLFormElement);
    const [name, password] = [String(fields.get('user')), String(fields.get('password'))];
    const isAnother = user.value !== undefined && user.value.name !== name;
    if (isAnother && !mayDiscard()) return;
    action.run(async () => {
      const sent = { method: 'POST', body: { user: name, password } } as const;
      const { token } = await ask<{ readonly token: string }>('/v1/login', sent);
      logoutFailure.value = '';
      if (isAnother) session.value += 1;
      setUser({ name, token });
    });
  };
  return (
    <form ref={form} class="login panel" onSubmit={submit}>
      <h2>Log in</h2>
      <p>This cluster shows its data to users with rights only.</p>
      <label>
        User
        <input name="user" autocomplete="username" defaultValue={user.value?.name} required />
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

function failureText({ isPassing, reason, message }: Refusal): string {
  if (!isPassing) return message;
  const cause = reason === noAnswer ? 'this server does not answer' : message;
  return `You are not logged in: try again. The cause: ${cause}`;
}

export function LogoutButton() {
  const name = user.value?.name;
  if (name === undefined) return null;
  return (
    <button type="button" class="quiet" onClick={() => mayDiscard() && logOut()}>
      Log out {name}
    </button>
  );
}

/** The tab forgets the token at once, even if the cluster takes long to revoke it. */
function logOut(): void {
  const revoked = ask('/v1/logout', { method: 'POST', outlivesPage: true });
  session.value += 1;
  setUser(undefined);
  revoked.catch((thrown: unknown) => {
    const { needsLogin, reason, message } = refusalOf(thrown);
    if (!needsLogin && reason !== 'AUTH_OFF') logoutFailure.value = message;
  });
}
