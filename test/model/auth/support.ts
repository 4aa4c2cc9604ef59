import { KeychainError } from '../../../src/base/errors.js';
import type { AuthChange } from '../../../src/gen/keychaindb/v1/auth.js';
import type { AuthChanged } from '../../../src/gen/keychaindb/v1/log.js';
import { decideChange, recordOf } from '../../../src/model/auth/change.js';
import { afterChange, noUsers, type Users } from '../../../src/model/auth/users.js';

export function bytes(text: string): Uint8Array {
  return new Uint8Array(Buffer.from(text));
}

/** A record that changes nothing. */
export const changed: AuthChanged = {
  enabled: false,
  tokenKey: bytes('k'.repeat(32)),
  users: [],
  removedUsers: [],
  roles: [],
  removedRoles: [],
  fingerprint: 1,
  revision: 2,
};

export type Change = NonNullable<AuthChange['change']>;

/** The users after some changes, none of which may be refused. */
export function usersAfter(...changes: readonly Change[]): Users {
  return changes.reduce(after, noUsers);
}

export function after(users: Users, change: Change): Users {
  const decided = decideChange(users, change);
  if (decided instanceof KeychainError) throw decided;
  return afterChange(users, recordOf(users, decided, 1));
}

export function addUser(name: string): Change {
  return { $case: 'addUser', value: { name, password: undefined } };
}

export function grantRole(user: string, role: string): Change {
  return { $case: 'grantRole', value: { user, role } };
}

export function addRole(name: string): Change {
  return { $case: 'addRole', value: { name } };
}

export const enable: Change = { $case: 'enable', value: { tokenKey: changed.tokenKey } };
