import { equalBytes } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { encoded } from '../../base/message-writer.js';
import { type AuthChange, AuthState, type Permission } from '../../gen/keychaindb/v1/auth.js';
import type { AuthChanged } from '../../gen/keychaindb/v1/log.js';
import { afterChange, noSuchRole, noSuchUser, rootName, toState, type Users } from './users.js';

/** Bytes of all users and roles: a commit stores them as one record. About 10,000 users fit in. */
export const usersBytesMax = 1 << 20;

/** Permissions of one role, and roles of one user. Each grant logs the whole role or user, so n grants write n² / 2 items. */
export const grantsMax = 2_000;

export type UsersChange = NonNullable<AuthChange['change']>;
/** The parts of a record that differ from "nothing changed". */
type Changed = Partial<Omit<AuthChanged, 'fingerprint' | 'revision'>>;

/** Decides a change on the users as they are: the content of its record, or the reason to refuse it. */
export function decideChange(users: Users, change: UsersChange): Changed | KeychainError {
  const changed = decide(users, change);
  if (changed instanceof KeychainError) return changed;
  const grows = changed.users !== undefined || changed.roles !== undefined;
  if (!grows) return changed;
  const bytes = bytesAfter(users, changed);
  if (bytes <= usersBytesMax) return changed;
  const message = `all users and roles would have ${bytes} bytes and the limit is ${usersBytesMax}; nothing was applied`;
  return new KeychainError('REQUEST_TOO_LARGE', message);
}

export function bytesAfter(users: Users, changed: Changed): number {
  return encoded(AuthState, toState(afterChange(users, recordOf(users, changed, 0)))).byteLength;
}

export function recordOf(users: Users, changed: Changed, fingerprint: number): AuthChanged {
  const { enabled, tokenKey } = users;
  const revision = users.revision + 1;
  const same = { users: [], removedUsers: [], roles: [], removedRoles: [] };
  return { enabled, tokenKey, ...same, ...changed, revision, fingerprint };
}

function decide(state: Users, change: UsersChange): Changed | KeychainError {
  const { enabled, users, roles, revision } = state;
  const since = revision + 1;
  switch (change.$case) {
    case 'addUser': {
      const { name, password } = change.value;
      if (!users.has(name))
        return { users: [{ name, password: password?.hash, since, roles: [] }] };
      return new KeychainError('USER_EXISTS', `there is a user ${name} already`, { user: name });
    }
    case 'removeUser': {
      const { name } = change.value;
      if (enabled && name === rootName) return rootStays();
      return users.has(name) ? { removedUsers: [name] } : noSuchUser(name);
    }
    case 'setPassword': {
      const { name, password } = change.value;
      const user = users.get(name);
      if (user === undefined) return noSuchUser(name);
      const replacedBcrypt = user.password?.salt?.bcrypt ?? user.replacedBcrypt;
      const replaced = replacedBcrypt !== undefined && { replacedBcrypt };
      return { users: [{ name, password: password?.hash, since, roles: user.roles, ...replaced }] };
    }
    case 'grantRole':
      return grantRole(state, change.value.user, change.value.role);
    case 'revokeRole':
      return revokeRole(state, change.value.user, change.value.role);
    case 'addRole': {
      const { name } = change.value;
      if (!roles.has(name)) return { roles: [{ name, permissions: [] }] };
      return new KeychainError('ROLE_EXISTS', `there is a role ${name} already`, { role: name });
    }
    case 'removeRole': {
      const { name } = change.value;
      if (enabled && name === rootName) return rootStays();
      return roles.has(name) ? { removedRoles: [name] } : noSuchRole(name);
    }
    case 'grantPermission':
      return grantPermission(state, change.value.role, change.value.permission);
    case 'revokePermission':
      return revokePermission(state, change.value.role, change.value);
    case 'enable':
      return enable(state, change.value.tokenKey);
    case 'disable':
      return { enabled: false };
    case 'rotate':
      if (enabled) return { tokenKey: change.value.tokenKey };
      return new KeychainError('AUTH_OFF', 'authentication is off, so there is no token to end');
  }
}

function grantRole({ users, roles }: Users, name: string, role: string): Changed | KeychainError {
  const user = users.get(name);
  if (user === undefined) return noSuchUser(name);
  // The role root needs no permissions, so nobody has to add it.
  if (role !== rootName && !roles.has(role)) return noSuchRole(role);
  if (user.roles.includes(role)) return {};
  if (user.roles.length >= grantsMax)
    return tooManyGrants(`user ${name} has ${user.roles.length} roles`, 'join some roles');
  return { users: [{ ...user, roles: [...user.roles, role].sort() }] };
}

function revokeRole(state: Users, name: string, role: string): Changed | KeychainError {
  if (state.enabled && name === rootName && role === rootName) return rootStays();
  const user = state.users.get(name);
  if (user === undefined) return noSuchUser(name);
  const roles = user.roles.filter((each) => each !== role);
  if (roles.length < user.roles.length) return { users: [{ ...user, roles }] };
  const message = `user ${name} has not the role ${role}`;
  return new KeychainError('ROLE_NOT_FOUND', message, { user: name, role });
}

function grantPermission(state: Users, name: string, given?: Permission): Changed | KeychainError {
  const role = state.roles.get(name);
  if (role === undefined) return noSuchRole(name);
  if (given === undefined) return {};
  const others = role.permissions.filter((each) => !isSameRange(each, given));
  if (others.length >= grantsMax && others.length === role.permissions.length) {
    const remedy = 'grant a prefix, or use a further role';
    return tooManyGrants(`role ${name} has ${others.length} permissions`, remedy);
  }
  const permissions = [...others, given].sort((a, b) => Buffer.compare(a.from, b.from));
  return { roles: [{ name, permissions }] };
}

function revokePermission(state: Users, name: string, keys: Keys): Changed | KeychainError {
  const role = state.roles.get(name);
  if (role === undefined) return noSuchRole(name);
  const permissions = role.permissions.filter((each) => !isSameRange(each, keys));
  if (permissions.length < role.permissions.length) return { roles: [{ name, permissions }] };
  const message = `role ${name} has no permission for exactly these keys: \`keychaindb role ls\` shows them`;
  return new KeychainError('PERMISSION_NOT_FOUND', message, { role: name });
}

type Keys = Pick<Permission, 'from' | 'to'>;

function isSameRange(a: Keys, b: Keys): boolean {
  if (!equalBytes(a.from, b.from)) return false;
  return a.to === undefined || b.to === undefined ? a.to === b.to : equalBytes(a.to, b.to);
}

/** The users can be needed only if one of them can change that again. */
function enable({ enabled, users }: Users, tokenKey: Uint8Array): Changed | KeychainError {
  if (enabled) return {};
  const root = users.get(rootName);
  if (root?.roles.includes(rootName) === true) return { enabled: true, tokenKey };
  const what = root ? `user ${rootName} has no role` : `there is no user ${rootName}`;
  const message = `${what}: without the user ${rootName} with the role ${rootName} nobody could change users any more`;
  return new KeychainError('ROOT_NEEDED', message, { lacks: root ? 'role' : 'user' });
}

/** Not REQUEST_TOO_LARGE, whose text in etcd's API would hide the cause. */
function tooManyGrants(count: string, remedy: string): KeychainError {
  const message = `${count} and the limit is ${grantsMax}: ${remedy}; nothing was applied`;
  return new KeychainError('BAD_REQUEST', message, { limit: String(grantsMax) });
}

function rootStays(): KeychainError {
  const message = `the user ${rootName} keeps its role while users are needed: \`keychaindb auth disable\` comes first`;
  return new KeychainError('ROOT_NEEDED', message);
}
