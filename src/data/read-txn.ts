import { KeychainError } from '../base/errors.js';
import type { TxnNested } from '../gen/keychaindb/v1/kv.js';
import { runTransaction } from './branch.js';
import { operationLimitsDefault } from './limits.js';
import type { ReadOperation } from './operation.js';
import { bytesOfResults } from './results.js';
import { checkTxn, contentsOfTxn, keysOfTxn } from './txn-check.js';
import { needsOfTxn } from './txn-needs.js';

/** A transaction without writes. It needs no entry in the log: any node answers it from the newest state (R20). */
export const readTxn: ReadOperation<'readTxn'> = {
  verb: 'readTxn',
  isRead: true,
  keys: keysOfTxn,
  contents: contentsOfTxn,
  needs: needsOfTxn,
  check: (request, limits) =>
    checkTxn(request, limits) ??
    (isReadOnly(request)
      ? undefined
      : new KeychainError('BAD_REQUEST', 'the transaction may write: send it as a txn')),
  member: () => '',
  isLocal: ({ local }) => local === true,
  ofState: (request) => ({
    revision: 0,
    answer: async (state, served) => {
      const { revision } = state;
      const txn = { ...request, deferLargeReads: true };
      const historyFrom = (): number => state.historyFrom;
      const { succeeded, results } = await state.decide((keys) =>
        runTransaction(txn, revision + 1, { keys, historyFrom }, operationLimitsDefault),
      );
      if (results instanceof KeychainError) return results;
      return { $case: 'readTxn', value: { succeeded, revision, results, served } };
    },
  }),
  answer: () => new KeychainError('INTERNAL', 'a transaction is answered from one state'),
  valueBytes: ({ results }) => bytesOfResults(results),
};

export function isReadOnly({ success, failure }: TxnNested): boolean {
  return [success, failure].every((branch) =>
    branch.every(({ operation }) =>
      operation?.$case === 'txn'
        ? isReadOnly(operation.value)
        : operation?.$case === 'get' || operation?.$case === 'range',
    ),
  );
}
