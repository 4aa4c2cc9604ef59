import { KeychainError } from '../../base/errors.js';
import { LogoutRequest } from '../../gen/keychaindb/v1/kv.js';
import { recordOf } from '../auth/change.js';
import { loggedOut } from '../auth/logouts.js';
import { authIsOff } from '../auth/users.js';
import { refusedRecord } from './lease.js';
import type { WriteOperation } from './operation.js';
import { fingerprintOfMessage } from './records.js';

/** Revokes the token with which it is sent (R29). */
export const logout: WriteOperation<'logout'> = {
  verb: 'logout',
  isRead: false,
  needs: () => [],
  needsOwnBlock: true,
  hasResults: true,
  decide: (_request, _revision, { users, claim, tokens }) => {
    const ticket = claim?.ticket;
    // Nobody has a ticket while the cluster needs no users.
    if (!users || !tokens || !ticket || ticket instanceof KeychainError)
      return { record: refusedRecord(fingerprint), results: authIsOff() };
    const value = recordOf(users, { users: [loggedOut(users, ticket, tokens)] }, fingerprint);
    return { record: { $case: 'authChanged', value }, results: [] };
  },
  resultsOf: (_request, { refused }) => (refused === true ? authIsOff() : []),
  fingerprint: () => fingerprint,
  answer: ({ revision }, served, results) =>
    results instanceof KeychainError ? results : { $case: 'logout', value: { revision, served } },
};

const fingerprint = fingerprintOfMessage(LogoutRequest, { request: undefined });
