import { whyNoLogin } from '../auth/password.js';
import { tokenOf } from '../auth/token.js';
import { authIsOff } from '../auth/users.js';
import { KeychainError } from '../base/errors.js';
import { KVService, LoginRequest, LoginResponse, type Operation } from '../gen/keychaindb/v1/kv.js';
import { nameFault } from './change-auth.js';
import type { Answer, ReadOperation } from './operation.js';
import { readsNoKeys } from './reads-no-keys.js';

/** Gives a user a token. It changes nothing: the token carries its own proof. */
export const login: ReadOperation<'login'> = {
  ...readsNoKeys,
  verb: 'login',
  call: {
    verb: 'login',
    path: KVService.login.path,
    request: LoginRequest,
    response: LoginResponse,
    hasValue: false,
  },
  check: ({ user }) => nameFault(user, 'user'),
  needs: () => 'no user',
  isLocal: ({ local }) => local,
  ofState: ({ user: name, password, key, certified }) => ({
    revision: 0,
    answer: async ({ revision, auth: { users, wall, tokenTtlMs } }, served) => {
      if (!users.enabled) return authIsOff();
      if (password !== '') return onlyAtProxies();
      const user = users.users.get(name);
      const error = certified === true ? undefined : whyNoLogin(users, name, key);
      if (error !== undefined || user === undefined) return error ?? noSuchLogin(name);
      const expiresAt = wall + tokenTtlMs;
      const token = tokenOf(users, user, expiresAt);
      return { $case: 'login', value: { token, expiresAt, revision, served } } satisfies Answer;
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

/** scrypt would take the time of the node. */
function onlyAtProxies(): KeychainError {
  return new KeychainError('BAD_REQUEST', 'nodes take no passwords: log in at a proxy', {
    field: 'password',
  });
}
