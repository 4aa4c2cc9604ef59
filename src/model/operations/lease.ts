import { badRequest, KeychainError } from '../../base/errors.js';
import type { LogRecord } from './records.js';

/**
 * Ids have 64 bits: clients of etcd name them as signed numbers. Such numbers don't fit into a number of JavaScript, so they are
 * decimal text.
 */
const idMax = 2n ** 64n - 1n;
/** The longest time of a lease, as in etcd. */
export const ttlSecondsMax = 9_000_000_000;

/** The error in the id of a lease, or undefined. */
export function leaseIdFault(id: string | undefined, field = 'lease'): KeychainError | undefined {
  if (id === undefined) return undefined;
  const isNumber = typeof id === 'string' && /^[1-9]\d{0,19}$/.test(id);
  if (isNumber && (id.length < 20 || BigInt(id) <= idMax)) return undefined;
  const message = `${field}: the id of a lease is a whole number from 1 to ${idMax}`;
  return badRequest(field, message);
}

/** In a comparison: a key with this lease belongs to none. */
export const noLease = '0';

/** Throws BAD_REQUEST. */
export function leaseIdOf<Id extends string | undefined>(id: Id, field?: string): Id {
  const error = leaseIdFault(id, field);
  if (error !== undefined) throw error;
  return id;
}

export function noSuchLease(): KeychainError {
  const message = 'there is no such lease: it has ended, or was never granted; nothing was applied';
  return new KeychainError('LEASE_NOT_FOUND', message);
}

/** An entry that changes nothing: later copies of the request are refused, too. */
export function refusedRecord(fingerprint: number): LogRecord {
  return { $case: 'refused', value: { fingerprint } };
}
