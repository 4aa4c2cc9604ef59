import { encoded } from '../base/message-writer.js';
import type { ResponseHeader } from '../gen/etcdserverpb/header.js';
import { type DeleteRangeRequest, DeleteRangeResponse } from '../gen/etcdserverpb/kv.js';
import type { TxnOperation, TxnResult } from '../gen/keychaindb/v1/kv.js';
import type { Call } from './call.js';
import { type Piece, renumbered } from './encoded.js';
import { keyValueOf } from './key-value.js';
import { checkKey, isOneKey, rangeOf } from './keys.js';
import { deferredRead, entriesIn, readOperation } from './txn-reads.js';

/** The number of the field `prev_kvs`. */
export const prevKvsField = 3;

export async function deleteRange(
  call: Call,
  request: DeleteRangeRequest,
): Promise<DeleteRangeResponse | readonly Piece[]> {
  const { key, prevKv } = request;
  checkKey(key);
  if (isOneKey(request) && !prevKv) {
    const { revision, existed } = await call.run('delete', { key, request: undefined });
    return { header: call.header(revision), deleted: existed ? 1 : 0, prevKvs: [] };
  }
  const success = deletionOperations(request, true);
  const txn = { compare: [], success, failure: [], deferLargeReads: true, request: undefined };
  const { revision, results } = await call.run('txn', txn);
  const answer = deletionAnswer(request, results, call.header(revision));
  const readAt = results[0]?.readAt;
  if (readAt === undefined) return answer;
  const { kvs } = await deferredRead(call, request, { revision: readAt, isApplied: true });
  return [encoded(DeleteRangeResponse, answer), renumbered(prevKvsField, kvs)];
}

/**
 * As a part of a transaction.
 * @param isAlone no other operation deletes keys. Otherwise the deletion of one key is that of a range: only those may overlap.
 */
export function deletionOperations(
  request: DeleteRangeRequest,
  isAlone: boolean,
): readonly TxnOperation[] {
  const deletion: TxnOperation =
    isAlone && isOneKey(request)
      ? { operation: { $case: 'delete', value: { key: request.key } } }
      : { operation: { $case: 'deleteRange', value: { keys: rangeOf(request) } } };
  return request.prevKv ? [readOperation(request), deletion] : [deletion];
}

export function deletionAnswer(
  request: DeleteRangeRequest,
  results: readonly TxnResult[],
  header: ResponseHeader,
): DeleteRangeResponse {
  const before = request.prevKv ? entriesIn(request, results[0]).entries : [];
  return {
    header,
    deleted: deletedBy(results),
    prevKvs: before.map((entry) => keyValueOf(entry.key, entry)),
  };
}

/** The deletion is the last operation. */
export function deletedBy(results: readonly TxnResult[]): number {
  const { existed = false, deleted = 0 } = results.at(-1) ?? {};
  return existed ? 1 : deleted;
}
