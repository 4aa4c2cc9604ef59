import { assert } from '../../base/assert.js';
import { badRequest, KeychainError } from '../../base/errors.js';
import { type Standby, StandbyMode } from '../../gen/keychaindb/v1/auth.js';
import {
  ChangeStandbyRequest,
  ReplayRequest,
  type TxnOperation,
} from '../../gen/keychaindb/v1/kv.js';
import { recordOf } from '../auth/change.js';
import { administer } from '../auth/need.js';
import { modeOf } from '../auth/users.js';
import { runTransaction, txnBytesMax } from './branch.js';
import type { Found } from './key-state.js';
import { leaseIdFault, refusedRecord } from './lease.js';
import { grantLease } from './lease-operations.js';
import { validateKeys } from './limits.js';
import type { AskedWrite, Verb, WriteOperation } from './operation.js';
import {
  fingerprintOfMessage,
  fingerprintOfRecord,
  type LogRecord,
  leapRecord,
} from './records.js';

/*
 * A standby is an exact copy of an etcd (M1, M2). It refuses clients, and takes these two operations from `keychaindb move`. The mode
 * is stored with the users: both say who may write, and both must hold at every member before a change of them is acknowledged.
 */

/** Does a standby take this write? A bump would end the equality of revisions. */
export function standbyTakes({ $case, value }: AskedWrite): boolean {
  if ($case === 'compact') return value.leap !== true;
  return writesOfStandby.has($case);
}

const writesOfStandby: ReadonlySet<Verb> = new Set([
  'replay',
  'changeStandby',
  'changeAuth',
  'changeQuota',
  'logout',
]);

/** The reads whose answer would be stale at a standby. */
export const keyReadVerbs: ReadonlySet<Verb> = new Set(['get', 'range', 'history', 'readTxn']);

/** Applies one revision of etcd, if it is the next one. So retries and a second follower do no harm. */
export const replay: WriteOperation<'replay'> = {
  verb: 'replay',
  isRead: false,
  hasValue: true,
  listBytesMax: txnBytesMax,
  contents: ({ puts, deletions }) => [...puts, ...deletions],
  needs: () => administer,
  check: ({ puts, ranges }, limits) =>
    [
      ...puts.map(({ lease }) => leaseIdFault(lease)),
      ...ranges.map((keys) => validateKeys(keys, limits)),
    ].find((error) => error !== undefined),
  fingerprint: fingerprintOfReplay,
  decide: (request, next, found, limits) => {
    const { users, leases } = found;
    assert(users !== undefined && leases !== undefined, 'a head knows users and leases');
    const fingerprint = fingerprintOfReplay(request);
    const isNext = modeOf(users) === StandbyMode.FOLLOWING && request.revision === next;
    if (!isNext || request.puts.some(({ lease }) => lease !== undefined && !leases.has(lease)))
      return { record: refusedRecord(fingerprint) };
    const txn = { compare: [], success: operationsOf(request), failure: [] };
    const { changes, deletedRanges, results } = runTransaction(txn, next, found, limits);
    const succeeded = !(results instanceof KeychainError);
    return { record: { $case: 'txn', value: { changes, deletedRanges, succeeded, fingerprint } } };
  },
  answer: ({ revision, refused, succeeded, existed }, served) => {
    if (existed) return { $case: 'replay', value: { revision, served } };
    if (refused === true) {
      const message = `only a standby takes a replay, and only that of revision ${revision + 1} with leases that exist; nothing was applied`;
      return new KeychainError('CONDITION_FAILED', message);
    }
    return succeeded === true
      ? new KeychainError('COPIES_DIFFER', `revision ${revision + 1} changes no key in KeychainDB`)
      : new KeychainError(
          'REQUEST_TOO_LARGE',
          `revision ${revision + 1} does not fit into a transaction: raise --max-request-bytes on all servers`,
        );
  },
};

function operationsOf({ ranges, deletions, puts }: ReplayRequest): readonly TxnOperation[] {
  return [
    ...ranges.map((keys) => ({ $case: 'deleteRange', value: { keys } }) as const),
    ...deletions.map((value) => ({ $case: 'delete', value }) as const),
    ...puts.map((value) => ({ $case: 'put', value }) as const),
  ].map((operation) => ({ operation }));
}

function fingerprintOfReplay(request: ReplayRequest): number {
  return fingerprintOfMessage(ReplayRequest, { ...request, request: undefined });
}

const modes: readonly StandbyMode[] = [
  StandbyMode.ACTIVE,
  StandbyMode.FOLLOWING,
  StandbyMode.FENCED,
];

/** Changes the mode, or the leases or the reported lag of a standby. It changes no key. */
export const changeStandby: WriteOperation<'changeStandby'> = {
  verb: 'changeStandby',
  isRead: false,
  needs: () => administer,
  check: ({ change }, limits) => {
    if (change?.$case === 'grant')
      return grantLease.check?.({ ...change.value, id: change.value.id ?? '0' }, limits);
    if (change?.$case === 'revoke') return leaseIdFault(change.value.id, 'id');
    if (change && (change.$case !== 'mode' || modes.includes(change.value.mode))) return undefined;
    return badRequest('change', 'the change is none that this program knows');
  },
  needsOwnBlock: true,
  fingerprint: fingerprintOfChange,
  decide: (request, next, found) => ({
    record: recordOfChange(request, next - 1, found) ?? refusedRecord(fingerprintOfChange(request)),
  }),
  answer: ({ revision, refused }, served) =>
    refused === true
      ? new KeychainError(
          'CONDITION_FAILED',
          'another `move` command has changed the standby meanwhile; nothing was applied',
        )
      : { $case: 'changeStandby', value: { revision, served } },
};

/** Undefined: the condition of the change does not hold. */
function recordOfChange(
  request: ChangeStandbyRequest,
  newest: number,
  { users, leases }: Found,
): LogRecord | undefined {
  const { change } = request;
  assert(
    users !== undefined && leases !== undefined && change !== undefined,
    'a head knows users and leases',
  );
  const fingerprint = fingerprintOfChange(request);
  const term = users.standby?.term ?? 0;
  const changedTo = (standby: Standby): LogRecord => ({
    $case: 'authChanged',
    value: recordOf(users, { standby: { ...users.standby, ...standby } }, fingerprint),
  });
  if (change.$case === 'mode') {
    const { mode, expectedTerm, expectedRevision = newest } = change.value;
    if (expectedTerm !== term || expectedRevision !== newest) return undefined;
    return changedTo({ mode, term: term + 1, lag: undefined });
  }
  const mode = modeOf(users);
  if (mode !== StandbyMode.FOLLOWING) return undefined;
  if (change.$case === 'lag') return changedTo({ mode, term, lag: change.value });
  if (change.$case === 'bump') return leapRecord(newest);
  const { id = '' } = change.value;
  if (change.$case === 'grant') {
    const { ttlSeconds } = change.value;
    return leases.has(id)
      ? undefined
      : { $case: 'leaseGranted', value: { id, ttlSeconds, fingerprint } };
  }
  if (!leases.has(id) || leases.deletionsOf(id).length > 0) return undefined;
  return { $case: 'leaseEnded', value: { id, expired: false, keys: [], fingerprint } };
}

function fingerprintOfChange(request: ChangeStandbyRequest): number {
  if (request.change?.$case === 'bump') return fingerprintOfRecord(leapRecord(0));
  return fingerprintOfMessage(ChangeStandbyRequest, { ...request, request: undefined });
}
