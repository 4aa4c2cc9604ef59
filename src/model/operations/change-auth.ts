import { assert } from '../../base/assert.js';
import { noBytes } from '../../base/bytes.js';
import { badRequest, KeychainError } from '../../base/errors.js';
import { Access, type AuthChange, type NewPassword } from '../../gen/keychaindb/v1/auth.js';
import { ChangeAuthRequest } from '../../gen/keychaindb/v1/kv.js';
import { decideChange, recordOf } from '../auth/change.js';
import { administer } from '../auth/need.js';
import { hashFault, passwordLengthMax } from '../auth/password.js';
import { refusedRecord } from './lease.js';
import { type OperationLimits, validateKeys } from './limits.js';
import type { WriteOperation } from './operation.js';
import { fingerprintOfMessage } from './records.js';

type Change = NonNullable<AuthChange['change']>;

/** Characters of the longest name of a user or role. */
export const nameLengthMax = 256;
const tokenKeyBytes = 32;

/** Changes users, roles or permissions. */
export const changeAuth: WriteOperation<'changeAuth'> = {
  verb: 'changeAuth',
  isRead: false,
  needs: () => administer,
  check: ({ change }, limits) => faultIn(change?.change, limits),
  needsOwnBlock: true,
  hasResults: true,
  decide: (request, _revision, { users }) => {
    const change = request.change?.change;
    assert(users !== undefined && change !== undefined, 'a head knows the users');
    const fingerprint = fingerprintOf(request);
    const changed = decideChange(users, change);
    if (changed instanceof KeychainError) {
      return { record: refusedRecord(fingerprint), results: changed };
    }
    const value = recordOf(users, changed, fingerprint);
    return { record: { $case: 'authChanged', value }, results: [] };
  },
  resultsOf: (_request, { refused }) => (refused === true ? refusedBefore : []),
  fingerprint: fingerprintOf,
  answer: ({ revision }, served, results) =>
    results instanceof KeychainError
      ? results
      : { $case: 'changeAuth', value: { revision, served } },
};

const refusedBefore = new KeychainError(
  'CONDITION_FAILED',
  'this change was refused when it came first; nothing was applied',
);

/** Salts and keys are random, and a client that repeats its request may reach another proxy, which makes others. */
function fingerprintOf({ change }: ChangeAuthRequest): number {
  const same = { change: withoutChance(change?.change) };
  return fingerprintOfMessage(ChangeAuthRequest, { change: same, request: undefined });
}

function withoutChance(change: Change | undefined): Change | undefined {
  switch (change?.$case) {
    case 'addUser':
    case 'setPassword':
      return { $case: change.$case, value: { ...change.value, password: undefined } };
    case 'enable':
    case 'rotate':
      return { $case: change.$case, value: { tokenKey: noBytes } };
    default:
      return change;
  }
}

function faultIn(change: Change | undefined, limits: OperationLimits): KeychainError | undefined {
  switch (change?.$case) {
    case 'addUser':
    case 'setPassword':
      return nameFault(change.value.name, 'user') ?? passwordFault(change.value.password);
    case 'removeUser':
      return nameFault(change.value.name, 'user');
    case 'grantRole':
    case 'revokeRole':
      return nameFault(change.value.user, 'user') ?? nameFault(change.value.role, 'role');
    case 'addRole':
    case 'removeRole':
      return nameFault(change.value.name, 'role');
    case 'grantPermission': {
      const { role, permission } = change.value;
      if (permission === undefined || !accesses.has(permission.access)) {
        return badRequest('permission', 'a permission is one to read, to write, or to do both');
      }
      return nameFault(role, 'role') ?? rangeFault(permission, limits);
    }
    case 'revokePermission':
      return nameFault(change.value.role, 'role') ?? rangeFault(change.value, limits);
    case 'enable':
    case 'rotate':
      if (change.value.tokenKey.byteLength === tokenKeyBytes) return undefined;
      return badRequest('token_key', `a proxy adds ${tokenKeyBytes} random bytes: ask a proxy`);
    case 'disable':
      return undefined;
    case undefined:
      return badRequest('change', 'the change is none that this program knows');
  }
}

const accesses: ReadonlySet<Access> = new Set([Access.READ, Access.WRITE, Access.READ_WRITE]);

/** The error in the name of a user or role. */
export function nameFault(name: string, field: 'user' | 'role'): KeychainError | undefined {
  if (name === '') return badRequest(field, `the name of the ${field} is empty`);
  // A name stands in messages and logs.
  return /\p{Cc}/u.test(name)
    ? badRequest(field, 'a name has no control characters')
    : longNameFault(name, field);
}

export function longNameFault(name: string, field: 'user' | 'role'): KeychainError | undefined {
  if (name.length <= nameLengthMax) return undefined;
  return badRequest(field, `a name has at most ${nameLengthMax} characters`);
}

function passwordFault(password: NewPassword | undefined): KeychainError | undefined {
  if (password === undefined) return undefined;
  if (password.hash !== undefined) return hashFault(password.hash);
  if (password.text.length <= passwordLengthMax) return undefined;
  return badRequest('password', `a password has at most ${passwordLengthMax} characters`);
}

function rangeFault(
  { from, to }: { readonly from: Uint8Array; readonly to?: Uint8Array | undefined },
  limits: OperationLimits,
): KeychainError | undefined {
  if (to !== undefined && Buffer.compare(from, to) >= 0) {
    return badRequest('to', 'the range has no key: its end comes after its beginning');
  }
  return validateKeys({ from, to: to ?? noBytes, prefix: noBytes }, limits);
}
