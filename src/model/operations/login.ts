import { badRequest, KeychainError } from '../../base/errors.js';
import type { Operation } from '../../gen/keychaindb/v1/kv.js';
import { saltOf, whyNoLogin } from '../auth/password.js';
import { tokenOf } from '../auth/token.js';
import { authIsOff } from '../auth/users.js';
import { nameFault } from './change-auth.js';
import type { ReadOperation } from './operation.js';

/** Begins a login: scrypt needs the salt of the user's password. */
export const getSalt: ReadOperation<'getSalt'> = {
  verb: 'getSalt',
  isRead: true,
  check: ({ user }) => nameFault(user, 'user'),
  needs: () => 'no user',
  plan: ({ user }) => ({
    type: 'state',
    revision: 0,
    answer: async ({ auth: { users } }, served) => {
      if (!users.enabled) return authIsOff();
      return { $case: 'getSalt', value: { salt: saltOf(users, user), served } };
    },
  }),
};

/** Gives a user a token. It changes nothing: the token carries its own proof. */
export const login: ReadOperation<'login'> = {
  verb: 'login',
  isRead: true,
  check: ({ user }) => nameFault(user, 'user'),
  needs: () => 'no user',
  plan: ({ user: name, password, key, certified }) => ({
    type: 'state',
    revision: 0,
    answer: async ({ revision, auth: { users, wall, tokenTtlMs } }, served) => {
      if (!users.enabled) return authIsOff();
      // scrypt would take the time of the node.
      if (password !== '')
        return badRequest('password', 'nodes take no passwords: log in at a proxy');
      const user = users.users.get(name);
      const error = certified === true ? undefined : whyNoLogin(users, name, key);
      if (error !== undefined || user === undefined) return error ?? noSuchLogin(name);
      const expiresAt = wall + tokenTtlMs;
      const token = tokenOf(users, user, expiresAt);
      return { $case: 'login', value: { token, expiresAt, revision, served } };
    },
  }),
};

/** Not USER_NOT_FOUND: the audit log takes only a part of a flood of refused logins. */
function noSuchLogin(name: string): KeychainError {
  return new KeychainError('LOGIN_FAILED', `there is no user ${name}`);
}

/** Proxies see the certificates of clients. Any other caller may have invented the name. */
export function whyNotCertified({ operation: asked }: Operation): KeychainError | undefined {
  if (asked?.$case !== 'login' || asked.value.certified !== true) return undefined;
  const message =
    'only a proxy can say which user a certificate names: send your requests without a token, with the certificate';
  return new KeychainError('LOGIN_FAILED', message);
}
