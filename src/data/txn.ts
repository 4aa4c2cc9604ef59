import { KeychainError } from '../base/errors.js';
import { encoded } from '../base/message-writer.js';
import { KVService, TxnRequest, TxnResponse } from '../gen/keychaindb/v1/kv.js';
import { runTransaction } from './branch.js';
import { fingerprintOfMessage } from './fingerprint.js';
import { noSuchLease, refusedRecord } from './lease.js';
import type { WriteOperation } from './operation.js';
import { bytesOfResults, nothingToShow } from './results.js';
import { checkTxn, contentsOfTxn, keysOfTxn } from './txn-check.js';
import { needsOfTxn } from './txn-needs.js';

/** Bytes of the largest request besides its keys and values. */
const otherBytesMax = 128 << 10;

/**
 * Compares keys, then runs one of two branches (R22). The head decides once. The entry holds the resulting values, also if there
 * are none: a late copy of the request must not run.
 */
export const txn: WriteOperation<'txn'> = {
  verb: 'txn',
  isRead: false,
  call: {
    verb: 'txn',
    path: KVService.txn.path,
    request: TxnRequest,
    response: TxnResponse,
    hasValue: true,
    listBytesMax: otherBytesMax,
  },
  keys: keysOfTxn,
  contents: contentsOfTxn,
  needs: needsOfTxn,
  check: checkTxn,
  fingerprint: fingerprintOf,
  hasResults: true,
  decide: (request, revision, found, limits) => {
    const ran = runTransaction(request, revision, found, limits);
    const { changes, deletedRanges, succeeded, results } = ran;
    const fingerprint = fingerprintOf(request);
    if (results instanceof KeychainError && results.reason === 'LEASE_NOT_FOUND') {
      return { record: refusedRecord(fingerprint), results };
    }
    const value = { changes, succeeded, fingerprint, deletedRanges };
    return { record: { $case: 'txn', value }, results };
  },
  resultsOf: ({ success, failure }, { existed, succeeded, refused }) => {
    if (refused === true) return noSuchLease();
    const branch = succeeded ? success : failure;
    const isPuts = branch.every(({ operation }) => operation?.$case === 'put');
    return isPuts && existed ? branch.map(() => nothingToShow) : undefined;
  },
  answer: ({ revision, succeeded = false }, served, results) =>
    results instanceof KeychainError
      ? results
      : { $case: 'txn', value: { succeeded, revision, results, served } },
  valueBytes: ({ results }) => bytesOfResults(results),
};

/** Only what the transaction does counts: a head of 0.2.0 sees no other field, and the id names the request. */
function fingerprintOf({ compare, success, failure }: TxnRequest): number {
  const content = { compare, success, failure, request: undefined };
  return fingerprintOfMessage(encoded(TxnRequest, content));
}
