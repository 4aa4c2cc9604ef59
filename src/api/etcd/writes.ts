import { encoded } from '../../base/message-writer.js';
import type { ResponseHeader } from '../../gen/etcdserverpb/header.js';
import {
  type CompactionRequest,
  type CompactionResponse,
  type DeleteRangeRequest,
  DeleteRangeResponse,
  type PutRequest,
  type PutResponse,
} from '../../gen/etcdserverpb/kv.js';
import type { TxnOperation, TxnResult } from '../../gen/keychaindb/v1/kv.js';
import type { EtcdCall } from './call.js';
import { type Piece, renumbered } from './encoded.js';
import { etcdError, reasonOf } from './errors.js';
import { checkKey, isOneKey, keyValueOf, ownLease, rangeOf } from './keys.js';
import { deferredRead, entriesIn, readOperation } from './range.js';
import { findKey } from './revision.js';

/** Throws the error in a request. */
export function checkPut({ key, value, lease, ignoreValue, ignoreLease }: PutRequest): void {
  checkKey(key);
  if (ignoreValue && value.byteLength > 0) throw etcdError('valueProvided');
  if (ignoreLease && lease !== '0') throw etcdError('leaseProvided');
}

export async function put(call: EtcdCall, request: PutRequest): Promise<PutResponse> {
  checkPut(request);
  const { key, value, lease, prevKv, ignoreValue, ignoreLease } = request;
  if (prevKv || ignoreValue || ignoreLease) {
    const txn = { compare: [], success: putOperations(request), failure: [], request: undefined };
    const { revision, results } = await call
      .run('txn', txn)
      .catch((thrown: unknown) => refuseLease(call, lease, thrown));
    return putAnswer(request, results, call.header(revision));
  }
  const asked = { key, value, lease: ownLease(lease), request: undefined };
  const { revision } = await call.run('put', asked);
  return { header: call.header(revision), prevKv: undefined };
}

/** If key and lease are both absent, a transaction of etcd tells of the key, and a put tells of the lease. */
async function refuseLease(call: EtcdCall, lease: string, thrown: unknown): Promise<never> {
  const id = ownLease(lease);
  const isKey = reasonOf(thrown) === 'KEY_NOT_FOUND';
  if (isKey && id !== undefined) await call.run('getLease', { id, withKeys: false });
  throw thrown;
}

/** As a part of a transaction. The object before the write is read first. */
export function putOperations(request: PutRequest): readonly TxnOperation[] {
  const { key, value, lease, prevKv, ignoreValue, ignoreLease } = request;
  const write: TxnOperation = {
    operation: {
      $case: 'put',
      value: {
        key,
        value,
        lease: ownLease(lease),
        keepValue: ignoreValue || undefined,
        keepLease: ignoreLease || undefined,
      },
    },
  };
  return prevKv ? [{ operation: { $case: 'get', value: { key } } }, write] : [write];
}

export function putAnswer(
  { key, prevKv }: PutRequest,
  results: readonly TxnResult[],
  header: ResponseHeader,
): PutResponse {
  const object = prevKv ? results[0]?.object : undefined;
  return { header, prevKv: object && keyValueOf(key, object) };
}

/** The number of the field `prev_kvs`. */
export const prevKvsField = 3;

export async function deleteRange(
  call: EtcdCall,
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

/** etcd refuses a compaction that changes nothing. Ours never waits for the space, so `physical` makes no difference. */
export async function compact(
  call: EtcdCall,
  { revision: from }: CompactionRequest,
): Promise<CompactionResponse> {
  if (from <= 0) throw etcdError('compacted');
  const { revision, changed } = await call.run('compact', { revision: from, request: undefined });
  // History begins at revision 1 without any compaction. The read fails if it begins later by now.
  if (!changed && from === 1) await findKey(call, Uint8Array.of(0), 1);
  else if (!changed) throw etcdError('compacted');
  return { header: call.header(revision) };
}
