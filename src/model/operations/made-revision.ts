import type {
  Operation,
  OperationResult,
  TxnRequest,
  TxnResponse,
} from '../../gen/keychaindb/v1/kv.js';

/** Does the answer show that this request changed a key, and so made the revision that it names? That of a revoked lease does not. */
export function madeRevision(
  asked: Operation['operation'],
  answer: OperationResult['result'],
): boolean {
  if (answer?.$case === 'delete') return answer.value.existed;
  if (answer?.$case === 'txn' && asked?.$case === 'txn')
    return changedKey(asked.value, answer.value);
  return answer?.$case === 'put';
}

function changedKey(
  { success, failure }: Pick<TxnRequest, 'success' | 'failure'>,
  { succeeded, results }: Pick<TxnResponse, 'succeeded' | 'results'>,
): boolean {
  return (succeeded ? success : failure).some(({ operation }, at) => {
    const result = results[at];
    if (operation?.$case === 'delete') return result?.existed;
    if (operation?.$case === 'deleteRange') return (result?.deleted ?? 0) > 0;
    if (operation?.$case === 'txn') return result?.txn && changedKey(operation.value, result.txn);
    return operation !== undefined && operation.$case !== 'get' && operation.$case !== 'range';
  });
}
