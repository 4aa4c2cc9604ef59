import { status } from '@grpc/grpc-js';
import { equalBytes, noBytes } from '../../base/bytes.js';
import { isUnanswered, KeychainError } from '../../base/errors.js';
import { type Permission as Shown, Permission_Type as Type } from '../../gen/authpb/auth.js';
import {
  type AuthEnableResponse,
  type AuthenticateRequest,
  type AuthenticateResponse,
  AuthService,
} from '../../gen/etcdserverpb/auth.js';
import { Access, type AuthChange, type Permission } from '../../gen/keychaindb/v1/auth.js';
import type { GetAuthResponse } from '../../gen/keychaindb/v1/kv.js';
import type { Definition } from '../../rpc/method.js';
import { type EtcdCall, type Translation, translation } from './call.js';
import { EtcdError, etcdError } from './errors.js';
import { type AskedKeys, isEmptyRange, rangeOf } from './keys.js';
import { type ReadOptions, strongOrOld } from './revision.js';

export const authTranslations: readonly Translation[] = [
  translation(AuthService.authenticate, authenticate),
  translation(AuthService.authStatus, async (call) => {
    const { revision, enabled, authRevision } = await call.run('getAuth', {
      local: false,
      summary: true,
    });
    return { header: call.header(revision), enabled, authRevision };
  }),
  change(AuthService.authEnable, () => ({ $case: 'enable', value: { tokenKey: noBytes } })),
  change(AuthService.authDisable, () => ({ $case: 'disable', value: {} })),

  translation(AuthService.userGet, async (call, { name }) => {
    const { revision, users } = await read(call, { user: name });
    return { header: call.header(revision), roles: users[0]?.roles ?? [] };
  }),
  translation(AuthService.userList, async (call) => {
    const { revision, users } = await readAll(call);
    return { header: call.header(revision), users: users.map(({ name }) => name) };
  }),
  change(AuthService.userAdd, ({ name, password: text, options, hashedPassword }) => {
    if (name === '') throw etcdError('userEmpty');
    if (!options?.noPassword && text === '' && hashedPassword) throw hashRefused();
    const password = options?.noPassword ? undefined : { text, hash: undefined };
    return { $case: 'addUser', value: { name, password } };
  }),
  change(AuthService.userDelete, ({ name }) => ({ $case: 'removeUser', value: { name } })),
  change(AuthService.userChangePassword, ({ name, password: text, hashedPassword }) => {
    if (text === '' && hashedPassword) throw hashRefused();
    // As in etcd, an empty password ends logins by password.
    const password = text === '' ? undefined : { text, hash: undefined };
    return { $case: 'setPassword', value: { name, password } };
  }),
  change(AuthService.userGrantRole, (value) => ({ $case: 'grantRole', value })),
  change(AuthService.userRevokeRole, ({ name: user, role }) => ({
    $case: 'revokeRole',
    value: { user, role },
  })),

  translation(AuthService.roleGet, async (call, { role }) => {
    const { revision, roles } = await read(call, { role });
    return { header: call.header(revision), perm: (roles[0]?.permissions ?? []).map(shown) };
  }),
  translation(AuthService.roleList, async (call) => {
    const { revision, roles } = await readAll(call);
    return { header: call.header(revision), roles: roles.map(({ name }) => name) };
  }),
  change(AuthService.roleAdd, ({ name }) => {
    if (name === '') throw etcdError('roleEmpty');
    return { $case: 'addRole', value: { name } };
  }),
  change(AuthService.roleDelete, ({ role: name }) => ({ $case: 'removeRole', value: { name } })),
  change(AuthService.roleGrantPermission, ({ name: role, perm }) => {
    if (perm === undefined) throw etcdError('permissionMissing');
    return { $case: 'grantPermission', value: { role, permission: permissionOf(perm) } };
  }),
  change(AuthService.roleRevokePermission, ({ role, ...keys }) => ({
    $case: 'revokePermission',
    value: { role, ...keysOf(keys) },
  })),
];

/** If the hash were ignored, the user would get the empty password. */
function hashRefused(): EtcdError {
  const text =
    'etcdserver: hashedPassword is not served, because KeychainDB hashes with scrypt, not bcrypt: send the password';
  return new EtcdError(status.INVALID_ARGUMENT, text);
}

/** The answers to all changes have a header, and nothing else. */
function change<Request>(
  definition: Definition<Request, AuthEnableResponse>,
  changeOf: (request: Request) => AuthChange['change'],
): Translation {
  return translation(definition, async (call, request) => {
    const asked = { change: { change: changeOf(request) }, request: undefined };
    const { revision } = await call.run('changeAuth', asked);
    return { header: call.header(revision) };
  });
}

/** The users and roles that the caller may see; one user or role if the request names it. */
function read(
  call: EtcdCall,
  named: { user?: string; role?: string } = {},
): Promise<GetAuthResponse> {
  return call.run('getAuth', { ...named, local: false, summary: false });
}

/** etcd lists users and roles for operators alone. */
async function readAll(call: EtcdCall): Promise<GetAuthResponse> {
  const found = await read(call);
  if (found.isRoot) return found;
  throw noRoot(found);
}

async function authenticate(
  call: EtcdCall,
  { name: user, password }: AuthenticateRequest,
): Promise<AuthenticateResponse> {
  // A login without a password would ask a node for a key.
  if (user === '' || password === '') throw await whyNoLogin(call);
  const login = call.run('login', { user, password, key: noBytes, local: false });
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

async function whyNoLogin(call: EtcdCall): Promise<Error> {
  const { enabled } = await call.run('getAuth', { local: false, summary: true }).catch((thrown) => {
    // Clients send their old token with the login.
    if (KeychainError.from(thrown).status === 'UNAUTHENTICATED') return { enabled: true };
    throw thrown;
  });
  return etcdError(enabled ? 'loginFailed' : 'authOff');
}

const accesses = new Map([
  [Type.READ, Access.READ],
  [Type.WRITE, Access.WRITE],
  [Type.READWRITE, Access.READ_WRITE],
] as const);

export function permissionOf(perm: Shown): Permission {
  return { access: accesses.get(perm.permType) ?? Access.UNSPECIFIED, ...keysOf(perm) };
}

/** etcd refuses permissions without a key. */
function keysOf(asked: AskedKeys): Pick<Permission, 'from' | 'to'> {
  if (isEmptyRange(asked)) throw etcdError('authMisuse');
  const { from, to } = rangeOf(asked);
  return { from, to: to.byteLength === 0 ? undefined : to };
}

function shown({ access, from: key, to }: Permission): Shown {
  const [permType = Type.READ] = [...accesses].find(([, each]) => each === access) ?? [];
  if (to === undefined) return { permType, key, rangeEnd: Uint8Array.of(0) };
  const isOneKey = equalBytes(to, rangeOf({ key, rangeEnd: noBytes }).to);
  return { permType, key, rangeEnd: isOneKey ? noBytes : to };
}

/** Milliseconds that the chain may take to identify the caller, and then any node. */
const identifyMs = 500;

/** Without the chain, any node answers from its own copy of the users. Undefined: no node answers. */
function callerOf(call: EtcdCall): Promise<GetAuthResponse | undefined> {
  const ask = ({ local = false, withinMs = identifyMs }: ReadOptions) =>
    call.run('getAuth', { local, summary: true }, withinMs);
  return strongOrOld(call, ask, identifyMs).catch((thrown: unknown) => {
    if (!isUnanswered(thrown)) throw thrown;
    return undefined;
  });
}

/** Throws if the cluster needs users, and the caller is none. */
export async function needUser(call: EtcdCall): Promise<void> {
  const known = await callerOf(call);
  if (known?.isRoot === false && known.caller === '') throw etcdError('userEmpty');
}

/** Throws if the caller is no operator. */
export async function needRoot(call: EtcdCall): Promise<void> {
  const known = await callerOf(call);
  if (known?.isRoot === false) throw noRoot(known);
}

/** For changes of the cluster: also throws if the chain cannot identify the caller. */
export async function needConfirmedRoot(call: EtcdCall): Promise<void> {
  const known = await call.run('getAuth', { local: false, summary: true });
  if (!known.isRoot) throw noRoot(known);
}

function noRoot({ caller }: Pick<GetAuthResponse, 'caller'>): EtcdError {
  return etcdError(caller === '' ? 'userEmpty' : 'denied');
}
