import { noBytes } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import type { User } from '../../gen/keychaindb/v1/auth.js';
import {
  type GetAuthRequest,
  type GetAuthResponse,
  LeaseStatus,
  type SavedState,
  type UserStatus,
} from '../../gen/keychaindb/v1/kv.js';
import { mayNotSee } from '../auth/claim.js';
import { isRoot } from '../auth/rights.js';
import { noSuchRole, noSuchUser, toState, type Users } from '../auth/users.js';
import { longNameFault } from './change-auth.js';
import { validateMember } from './limits.js';
import type { ReadOperation } from './operation.js';
import type { StateView } from './state-read.js';

/** Shows users and roles: those of the caller, or all of them to an operator. */
export const getAuth: ReadOperation<'getAuth'> = {
  verb: 'getAuth',
  isRead: true,
  // A client asks whether it needs a user at all.
  needs: () => 'perhaps a user',
  // A refusal quotes the name, and travels in one message with the results of other callers.
  check: ({ node = '', user, role }) =>
    validateMember(node) ?? longNameFault(user ?? '', 'user') ?? longNameFault(role ?? '', 'role'),
  plan: (request) => ({
    type: 'state',
    revision: 0,
    answer: async (state, served) => {
      const value = shownTo(request, state);
      if (value instanceof KeychainError) return value;
      return { $case: 'getAuth', value: { ...value, served } };
    },
  }),
};

function shownTo(
  { user: userName, role: roleName, summary, save, local }: GetAuthRequest,
  view: StateView,
): Omit<GetAuthResponse, 'served'> | KeychainError {
  const { revision, auth } = view;
  const { users: state, caller = '' } = auth;
  const { enabled, users, roles, standby } = state;
  const seesAll = !enabled || isRoot(state, caller);
  const own = users.get(caller);
  const basis = {
    enabled,
    authRevision: state.revision,
    caller,
    isRoot: seesAll,
    revision,
    ...(standby && { standby }),
  };
  if (save === true && !seesAll) return mayNotSee(caller, 'all data: a backup needs the role root');
  if (save === true) {
    const saved = toState({ ...state, tokenKey: noBytes });
    return {
      ...basis,
      users: [],
      roles: [],
      saved,
      ...(local && { savedState: savedStateOf(view) }),
    };
  }
  if (summary) return { ...basis, users: [], roles: [] };
  if (userName !== undefined) {
    if (!seesAll && userName !== caller) return mayNotSee(caller, `user ${userName}`);
    const found = users.get(userName);
    if (found === undefined) return noSuchUser(userName);
    return { ...basis, users: [statusOf(found)], roles: rolesOf(state, found.roles) };
  }
  if (roleName !== undefined) {
    if (!seesAll && own?.roles.includes(roleName) !== true) {
      return mayNotSee(caller, `role ${roleName}`);
    }
    const found = roles.get(roleName);
    return found === undefined ? noSuchRole(roleName) : { ...basis, users: [], roles: [found] };
  }
  const shown = seesAll ? [...users.values()] : own === undefined ? [] : [own];
  return {
    ...basis,
    users: shown.map(statusOf).sort((a, b) => (a.name < b.name ? -1 : 1)),
    roles: rolesOf(state, seesAll ? [...roles.keys()].sort() : (own?.roles ?? [])),
  };
}

function rolesOf({ roles }: Users, names: readonly string[]) {
  return names.flatMap((name) => roles.get(name) ?? []);
}

function statusOf({ name, roles, password }: User): UserStatus {
  return { name, roles, hasPassword: password !== undefined };
}

function savedStateOf(view: StateView): SavedState {
  const empty = LeaseStatus.decode(noBytes);
  const leases = Array.from(view.leases(), ([id, { ttlSeconds }]) => ({
    ...empty,
    id,
    ttlSeconds,
  }));
  return { clusterId: view.clusterId, leases };
}
