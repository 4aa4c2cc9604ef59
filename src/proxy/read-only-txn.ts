import type { Clock } from '../base/clock.js';
import type { Operation, OperationResult, TxnRequest, TxnResult } from '../gen/keychaindb/v1/kv.js';
import { callerWaits } from '../rpc/call.js';

/**
 * Runs a transaction without writes as a read, so that it takes no log entry. The head gets it only if no other node can give the
 * whole answer: a compaction has overtaken the read, or the node has deferred a large range for a caller that can't fetch it.
 */
export async function runAsRead(
  given: Operation,
  { compare, success, failure, deferLargeReads = false }: TxnRequest,
  clock: Pick<Clock, 'monotonic'>,
  run: (operation: Operation) => Promise<OperationResult>,
): Promise<OperationResult> {
  const deadline = clock.monotonic() + callerWaits(given);
  const value = { compare, success, failure };
  const read = await run({ ...given, operation: { $case: 'readTxn', value } });
  const { result } = read;
  if (result?.$case === 'readTxn') {
    if (deferLargeReads || !result.value.results.some(isDeferred))
      return { ...read, result: { $case: 'txn', value: result.value } };
  } else if (result?.$case !== 'error' || result.value.reason !== 'COMPACTED') return read;
  return run({ ...given, timeoutMs: Math.max(1, Math.ceil(deadline - clock.monotonic())) });
}

function isDeferred({ readAt, txn }: TxnResult): boolean {
  return readAt !== undefined || txn?.results.some(isDeferred) === true;
}
