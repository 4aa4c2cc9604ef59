import { badRequest, isUnanswered, KeychainError } from '../base/errors.js';
import type {
  PutRequest,
  PutResponse,
  TxnNested,
  TxnOperation,
  TxnResponse,
} from '../gen/keychaindb/v1/kv.js';
import { ttlSecondsMax } from '../model/operations/lease.js';
import { type Transaction, txnRequestOf } from '../model/operations/transaction.js';
import type { OperationOptions } from './keychain-client.js';
import type { Operations } from './operations.js';

/*
 * A write with a TTL grants a new lease for each such key, and then names it. No lease is shared or renewed, so a write never changes
 * the lifetime of another key, and a write that fails changes none. The head ends the lease that the key had before (R25).
 */

/** The seconds of a write that has a TTL. Throws BAD_REQUEST. */
export function ttlOf(ttlSeconds: unknown, lease: unknown): number {
  if (lease !== undefined)
    throw badRequest('ttlSeconds', 'a write has a lease or ttlSeconds, not both');
  // `put` has always taken the text of an environment variable.
  const seconds = ['number', 'string', 'bigint'].includes(typeof ttlSeconds)
    ? Number(ttlSeconds)
    : 0;
  if (Number.isInteger(seconds) && seconds >= 1 && seconds <= ttlSecondsMax) return seconds;
  throw badRequest('ttlSeconds', `ttlSeconds is no whole number from 1 to ${ttlSecondsMax}`);
}

export function putWithTtl(
  operations: Operations,
  entry: PutRequest,
  ttlSeconds: number,
  options: OperationOptions,
): Promise<PutResponse> {
  return withLeases(operations, [ttlOf(ttlSeconds, entry.lease)], options, {
    write: ([lease], limits) => operations.run('put', { ...entry, lease }, limits),
    used: (leases) => leases,
  });
}

/** Runs a transaction, of which some puts may have a TTL. */
export async function runTxn(
  operations: Operations,
  transaction: Transaction,
  options: OperationOptions = {},
): Promise<TxnResponse> {
  const ttls: number[] = [];
  const draft = txnRequestOf(
    transaction,
    ({ ttlSeconds, lease }) => `${placeholder}${ttls.push(ttlOf(ttlSeconds, lease)) - 1}`,
  );
  if (ttls.length === 0) return operations.run('txn', draft, options);
  return withLeases(operations, ttls, options, {
    write: (leases, limits) =>
      operations.run('txn', { ...filledIn(draft, leases), request: undefined }, limits),
    used: (leases, response) => leasesPut(filledIn(draft, leases), response),
  });
}

/** With a number, it stands for a lease that is not granted yet. */
const placeholder = '#';

function filledIn(txn: TxnNested, leases: readonly string[]): TxnNested {
  const fill = ({ operation: step }: TxnOperation): TxnOperation => {
    if (step?.$case === 'txn')
      return { operation: { ...step, value: filledIn(step.value, leases) } };
    if (step?.$case !== 'put' || !step.value.lease?.startsWith(placeholder))
      return { operation: step };
    const lease = leases[Number(step.value.lease.slice(placeholder.length))];
    return { operation: { ...step, value: { ...step.value, lease } } };
  };
  return { compare: txn.compare, success: txn.success.map(fill), failure: txn.failure.map(fill) };
}

/** The leases in the branches that ran. */
function leasesPut(txn: TxnNested, ran: Pick<TxnResponse, 'succeeded' | 'results'>): string[] {
  return (ran.succeeded ? txn.success : txn.failure).flatMap(({ operation }, at) => {
    if (operation?.$case === 'put') return operation.value.lease ?? [];
    if (operation?.$case !== 'txn') return [];
    const inner = ran.results[at]?.txn;
    return (inner ? [inner] : bothBranches).flatMap((each) => leasesPut(operation.value, each));
  });
}

const bothBranches = [true, false].map((succeeded) => ({ succeeded, results: [] }));

interface LeasedWrite<Response> {
  write(leases: readonly string[], limits: OperationOptions): Promise<Response>;
  /** The leases that have got their keys. */
  used(leases: readonly string[], response: Response): readonly string[];
}

/** Grants the leases, writes, and revokes those that certainly have no key. All of it has one deadline. */
async function withLeases<Response>(
  operations: Operations,
  ttls: readonly number[],
  options: OperationOptions,
  { write, used }: LeasedWrite<Response>,
): Promise<Response> {
  const { clock } = operations;
  const deadline = clock.monotonic() + operations.timeoutOf(options);
  const limits = (): OperationOptions => ({ ...options, timeoutMs: deadline - clock.monotonic() });
  const revoke = async (ids: readonly string[]): Promise<void> => {
    const revoked = Promise.allSettled(
      ids.map(async (id) =>
        operations.run(
          'revokeLease',
          { id, request: undefined },
          { ...options, signal: undefined },
        ),
      ),
    );
    if (!options.signal?.aborted) await revoked;
  };
  for (;;) {
    const askedAt = clock.monotonic();
    const grants = await Promise.allSettled(
      ttls.map(async (ttlSeconds) =>
        operations.run('grantLease', { ttlSeconds, forOneKey: true, request: undefined }, limits()),
      ),
    );
    const leases = grants.flatMap((grant) => (grant.status === 'fulfilled' ? grant.value.id : []));
    const failed = grants.find((grant) => grant.status === 'rejected');
    if (failed !== undefined) {
      if (!isUnanswered(failed.reason)) await revoke(leases);
      throw failed.reason;
    }
    try {
      const response = await write(leases, limits());
      const kept = used(leases, response);
      await revoke(leases.filter((id) => !kept.includes(id)));
      return response;
    } catch (thrown) {
      const error = KeychainError.from(thrown);
      // If the write may have been applied, the end of a lease would delete its key early.
      if (!isCertainRefusal(error)) throw thrown;
      await revoke(leases);
      // A short lease can expire while its write waits for a failover.
      const now = clock.monotonic();
      const mayHaveExpired = now - askedAt >= 1_000 * Math.min(...ttls);
      if (error.reason !== 'LEASE_NOT_FOUND' || !mayHaveExpired || now >= deadline) throw thrown;
    }
  }
}

/** Other errors leave a doubt: after COMPACTED, for example, only the results of an applied transaction may be lost. */
function isCertainRefusal({ reason, status }: KeychainError): boolean {
  const ofRequest = ['INVALID_ARGUMENT', 'NOT_FOUND', 'PERMISSION_DENIED', 'RESOURCE_EXHAUSTED'];
  return ofRequest.includes(status) || reason === 'CONDITION_FAILED' || reason === 'CANCELLED';
}
