import { toMapKey } from '../base/bytes.js';
import { txnOperationsMax, txnPartsMax } from '../data/txn-check.js';
import type { DeleteRangeRequest, RequestOp, TxnRequest } from '../gen/etcdserverpb/kv.js';
import { etcdError } from './errors.js';
import { checkKey } from './keys.js';
import { checkPut } from './put.js';
import { checkRange } from './range-plan.js';

/** Throws the error in a transaction, with all that it nests. */
export function checkTxn(request: TxnRequest, operationsMax = txnOperationsMax): void {
  checkParts(request, operationsMax);
  if (partsIn(request) > txnPartsMax) throw etcdError('tooManyOperations');
  collectWrites(request.success);
  collectWrites(request.failure);
}

/** @param partsMax conditions, or operations in a branch. A nested transaction may have those that the outer one has left. */
function checkParts({ compare, success, failure }: TxnRequest, partsMax: number): void {
  const parts = Math.max(compare.length, success.length, failure.length);
  if (parts > partsMax) throw etcdError('tooManyOperations');
  for (const { key } of compare) checkKey(key);
  for (const { request } of [...success, ...failure]) checkOperation(request, partsMax - parts);
}

function partsIn({ compare, success, failure }: TxnRequest): number {
  let parts = compare.length + success.length + failure.length;
  for (const { request } of [...success, ...failure]) {
    if (request?.$case === 'requestTxn') parts += partsIn(request.value);
  }
  return parts;
}

function checkOperation(request: RequestOp['request'], partsMax: number): void {
  switch (request?.$case) {
    case 'requestRange':
      checkRange(request.value);
      return;
    case 'requestPut':
      checkPut(request.value);
      return;
    case 'requestDeleteRange':
      checkKey(request.value.key);
      return;
    case 'requestTxn':
      checkParts(request.value, partsMax);
      return;
    case undefined:
      throw etcdError('keyNotFound');
  }
}

type IsDeleted = (name: string) => boolean;

/** The writes of a branch. Keys are names (`toMapKey`), which have the same order. */
interface Writes {
  readonly puts: ReadonlySet<string>;
  readonly deletions: readonly IsDeleted[];
}

/** Throws "duplicate key" if two operations put the same key, or one puts a key that another one deletes. */
function collectWrites(branch: readonly RequestOp[]): Writes {
  const puts = new Set<string>();
  const deletions = branch.flatMap(({ request }) =>
    request?.$case === 'requestDeleteRange' ? [deletionOf(request.value)] : [],
  );
  const add = (name: string): void => {
    if (puts.has(name) || deletions.some((isDeleted) => isDeleted(name))) {
      throw etcdError('duplicateKey');
    }
    puts.add(name);
  };
  for (const { request } of branch) {
    if (request?.$case !== 'requestTxn') continue;
    const [success, failure] = [request.value.success, request.value.failure].map(collectWrites);
    // Only one of the branches runs, so both may put a key.
    for (const name of new Set([...(success?.puts ?? []), ...(failure?.puts ?? [])])) add(name);
    deletions.push(...(success?.deletions ?? []), ...(failure?.deletions ?? []));
  }
  for (const { request } of branch) {
    if (request?.$case === 'requestPut') add(toMapKey(request.value.key));
  }
  return { puts, deletions };
}

/** The end "\0" means "through the last key". etcd's check takes it for a key: such a deletion has none here. */
function deletionOf({ key, rangeEnd }: DeleteRangeRequest): IsDeleted {
  const [from, to] = [toMapKey(key), toMapKey(rangeEnd)];
  return to === '' ? (name) => name === from : (name) => name >= from && name < to;
}
