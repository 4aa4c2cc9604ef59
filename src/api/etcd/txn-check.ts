import { toMapKey } from '../../base/bytes.js';
import { txnOperationsMax, txnPartsMax } from '../../base/limits.js';
import type { DeleteRangeRequest, RequestOp, TxnRequest } from '../../gen/etcdserverpb/kv.js';
import { etcdError } from './errors.js';
import { checkKey } from './keys.js';
import { checkRange } from './range-plan.js';
import { checkPut } from './writes.js';

/** Throws the error in a transaction, with all that it nests. */
export function checkTxn(request: TxnRequest, operationsMax = txnOperationsMax): void {
  if (checkParts(request, operationsMax) > txnPartsMax) throw etcdError('tooManyOperations');
  if (mayConflict(request.success)) collectWrites(request.success);
  if (mayConflict(request.failure)) collectWrites(request.failure);
}

/**
 * Returns the number of all conditions and operations, with the nested ones.
 * @param partsMax conditions, or operations in a branch. A nested transaction may have those that the outer one has left.
 */
function checkParts({ compare, success, failure }: TxnRequest, partsMax: number): number {
  const longest = Math.max(compare.length, success.length, failure.length);
  if (longest > partsMax) throw etcdError('tooManyOperations');
  for (const { key } of compare) checkKey(key);
  let parts = compare.length + success.length + failure.length;
  for (const { request } of success.concat(failure)) {
    if (request === undefined) throw etcdError('keyNotFound');
    if (request.$case === 'requestRange') checkRange(request.value);
    else if (request.$case === 'requestPut') checkPut(request.value);
    else if (request.$case === 'requestDeleteRange') checkKey(request.value.key);
    else parts += checkParts(request.value, partsMax - longest);
  }
  return parts;
}

/** Most branches have one operation, which writes no key twice. */
function mayConflict(branch: readonly RequestOp[]): boolean {
  return branch.length > 1 || branch[0]?.request?.$case === 'requestTxn';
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
