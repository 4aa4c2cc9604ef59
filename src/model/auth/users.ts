import { noBytes } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import {
  type AuthState,
  type EarlierChanges,
  type Quotas,
  type Role,
  type Standby,
  StandbyMode,
  type User,
} from '../../gen/keychaindb/v1/auth.js';
import type { AuthChanged } from '../../gen/keychaindb/v1/log.js';

/** The role that may do everything, and the user that must have it. */
export const rootName = 'root';

/** All users and roles after one entry of the log. Never changed in place. */
export interface Users {
  /** Counts the changes; it begins with 1, as in etcd. */
  readonly revision: number;
  /** Requests need a user. */
  readonly enabled: boolean;
  readonly tokenKey: Uint8Array;
  readonly users: ReadonlyMap<string, User>;
  readonly roles: ReadonlyMap<string, Role>;
  /** Absent: the cluster has never been a standby. */
  readonly standby?: Standby;
  readonly earlierChanges?: EarlierChanges;
  /** Absent: there is none. They are stored with the users, and take effect as these do (Q2). */
  readonly quotas?: Quotas;
}

export function modeOf({ standby }: Pick<AuthState, 'standby'>): StandbyMode {
  return standby?.mode ?? StandbyMode.ACTIVE;
}

/** Does the cluster refuse all clients, because an etcd serves them (M1)? */
export function isStandby(state: Pick<AuthState, 'standby'>): boolean {
  return modeOf(state) !== StandbyMode.ACTIVE;
}

export const noUsers: Users = {
  revision: 1,
  enabled: false,
  tokenKey: noBytes,
  users: new Map(),
  roles: new Map(),
};

/** A comparison of states applies a change again to users that have it already (R18): the last changes give the same users. */
export function afterChange(before: Users, change: AuthChanged): Users {
  const users = new Map(before.users);
  const roles = new Map(before.roles);
  for (const name of change.removedRoles) roles.delete(name);
  for (const role of change.roles) roles.set(role.name, role);
  for (const name of change.removedUsers) users.delete(name);
  for (const user of change.users) users.set(user.name, user);
  const isGone = (role: string): boolean => change.removedRoles.includes(role);
  for (const user of users.values()) {
    if (!user.roles.some(isGone)) continue;
    users.set(user.name, { ...user, roles: user.roles.filter((role) => !isGone(role)) });
  }
  const { enabled, tokenKey, revision, standby = before.standby } = change;
  const { quotas: formerQuotas, ...others } = before;
  const { quotas = formerQuotas } = change;
  return {
    ...others,
    revision,
    enabled,
    tokenKey,
    users,
    roles,
    ...(standby && { standby }),
    ...(quotas !== undefined && quotas.quotas.length > 0 && { quotas }),
  };
}

/** As they stand in a store: equal users have equal records. */
export function toState({
  revision,
  enabled,
  tokenKey,
  users,
  roles,
  standby,
  earlierChanges,
  quotas,
}: Users): AuthState {
  return {
    revision,
    enabled,
    tokenKey,
    users: sorted(users),
    roles: sorted(roles),
    ...(standby && { standby }),
    ...(earlierChanges && { earlierChanges }),
    ...(quotas && { quotas }),
  };
}

export function fromState({
  revision,
  enabled,
  tokenKey,
  users,
  roles,
  standby,
  earlierChanges,
  quotas,
}: AuthState): Users {
  return {
    revision,
    enabled,
    tokenKey,
    users: byName(users),
    roles: byName(roles),
    ...(standby && { standby }),
    ...(earlierChanges && { earlierChanges }),
    ...(quotas && { quotas }),
  };
}

function sorted<Named extends { readonly name: string }>(
  all: ReadonlyMap<string, Named>,
): readonly Named[] {
  return [...all.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
}

function byName<Named extends { readonly name: string }>(
  all: readonly Named[],
): ReadonlyMap<string, Named> {
  return new Map(all.map((each) => [each.name, each]));
}

/* Refusals that changes and reads of the users share. Nothing was applied. */

export function noSuchUser(name: string): KeychainError {
  return new KeychainError('USER_NOT_FOUND', `there is no user ${name}`, { user: name });
}

export function noSuchRole(name: string): KeychainError {
  return new KeychainError('ROLE_NOT_FOUND', `there is no role ${name}`, { role: name });
}

export function authIsOff(): KeychainError {
  const message = 'this cluster needs no users: `keychaindb auth enable` changes that';
  return new KeychainError('AUTH_OFF', message);
}
