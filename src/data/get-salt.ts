import { saltOf } from '../auth/password.js';
import { authIsOff } from '../auth/users.js';
import { GetSaltRequest, GetSaltResponse, KVService } from '../gen/keychaindb/v1/kv.js';
import { nameFault } from './change-auth.js';
import type { Answer, ReadOperation } from './operation.js';
import { readsNoKeys } from './reads-no-keys.js';

/** Begins a login: scrypt needs the salt of the user's password. */
export const getSalt: ReadOperation<'getSalt'> = {
  ...readsNoKeys,
  verb: 'getSalt',
  call: {
    verb: 'getSalt',
    path: KVService.getSalt.path,
    request: GetSaltRequest,
    response: GetSaltResponse,
    hasValue: false,
  },
  check: ({ user }) => nameFault(user, 'user'),
  needs: () => 'no user',
  isLocal: ({ local }) => local,
  ofState: ({ user }) => ({
    revision: 0,
    answer: async ({ auth: { users } }, served) => {
      if (!users.enabled) return authIsOff();
      return { $case: 'getSalt', value: { salt: saltOf(users, user), served } } satisfies Answer;
    },
  }),
};
