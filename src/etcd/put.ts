import { KeychainError } from '../base/errors.js';
import type { ResponseHeader } from '../gen/etcdserverpb/header.js';
import type { PutRequest, PutResponse } from '../gen/etcdserverpb/kv.js';
import type { TxnOperation, TxnResult } from '../gen/keychaindb/v1/kv.js';
import type { Call } from './call.js';
import { etcdError } from './errors.js';
import { keyValueOf } from './key-value.js';
import { checkKey } from './keys.js';
import { ownLease } from './lease-id.js';

/** Throws the error in a request. */
export function checkPut({ key, value, lease, ignoreValue, ignoreLease }: PutRequest): void {
  checkKey(key);
  if (ignoreValue && value.byteLength > 0) throw etcdError('valueProvided');
  if (ignoreLease && lease !== '0') throw etcdError('leaseProvided');
}

export async function put(call: Call, request: PutRequest): Promise<PutResponse> {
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
async function refuseLease(call: Call, lease: string, thrown: unknown): Promise<never> {
  const id = ownLease(lease);
  const isKey = KeychainError.from(thrown).reason === 'KEY_NOT_FOUND';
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
  [before]: readonly TxnResult[],
  header: ResponseHeader,
): PutResponse {
  const object = prevKv ? before?.object : undefined;
  return { header, prevKv: object && keyValueOf(key, object) };
}
