import { status } from '@grpc/grpc-js';
import { KeychainError } from '../base/errors.js';
import type {
  AuthDisableResponse,
  AuthEnableResponse,
  AuthenticateRequest,
  AuthenticateResponse,
  AuthStatusResponse,
} from '../gen/etcdserverpb/auth.js';
import type { AuthChange } from '../gen/keychaindb/v1/auth.js';
import type { GetAuthResponse } from '../gen/keychaindb/v1/kv.js';
import type { Call } from './call.js';
import { noRoot } from './callers.js';
import { EtcdError, etcdError } from './errors.js';

/** All answers to changes have a header, and nothing else. */
type Changed = AuthEnableResponse;

export async function changeAuth(
  call: Call,
  change: NonNullable<AuthChange['change']>,
): Promise<Changed> {
  const { revision } = await call.run('changeAuth', { change: { change }, request: undefined });
  return { header: call.header(revision) };
}

/** The users and roles that the caller may see; one user or role if the request names it. */
export function readAuth(
  call: Call,
  named: { readonly user?: string; readonly role?: string } = {},
): Promise<GetAuthResponse> {
  return call.run('getAuth', { ...named, local: false, summary: false });
}

/** etcd lists users and roles for operators alone. */
export async function readAllAuth(call: Call): Promise<GetAuthResponse> {
  const found = await readAuth(call);
  if (found.isRoot) return found;
  throw noRoot(found);
}

export async function authStatus(call: Call): Promise<AuthStatusResponse> {
  const { revision, enabled, authRevision } = await readAllAuth(call);
  return { header: call.header(revision), enabled, authRevision };
}

export async function authenticate(
  call: Call,
  { name: user, password }: AuthenticateRequest,
): Promise<AuthenticateResponse> {
  // A login without a password would ask a node for a key.
  if (user === '' || password === '') throw await whyNoLogin(call);
  const key = new Uint8Array(0);
  const login = call.run('login', { user, password, key, local: false });
  const { token, revision } = await login.catch(retryIfOverloaded);
  return { header: call.header(revision), token };
}

/** The Go client logs in whenever it reopens a watch stream. It tries again after UNAVAILABLE; after any other code it ends all watches. */
function retryIfOverloaded(thrown: unknown): never {
  const { reason, message } = KeychainError.from(thrown);
  throw reason === 'OVERLOADED'
    ? new EtcdError(status.UNAVAILABLE, `etcdserver: ${message}`)
    : thrown;
}

async function whyNoLogin(call: Call): Promise<Error> {
  const { enabled } = await call.run('getAuth', { local: false, summary: true }).catch((thrown) => {
    // Clients send their old token with the login.
    if (KeychainError.from(thrown).status === 'UNAUTHENTICATED') return { enabled: true };
    throw thrown;
  });
  return etcdError(enabled ? 'loginFailed' : 'authOff');
}

export function enableAuth(call: Call): Promise<AuthEnableResponse> {
  return changeAuth(call, { $case: 'enable', value: { tokenKey: new Uint8Array(0) } });
}

export function disableAuth(call: Call): Promise<AuthDisableResponse> {
  return changeAuth(call, { $case: 'disable', value: {} });
}
