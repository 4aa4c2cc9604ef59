import { noBytes } from '../base/bytes.js';
import { KeychainError } from '../base/errors.js';
import { encoded } from '../base/message-writer.js';
import { isReadOnly } from '../data/read-txn.js';
import {
  DeleteRangeResponse,
  PutResponse,
  RangeResponse,
  type RequestOp,
  ResponseOp,
  type TxnRequest,
  TxnResponse,
} from '../gen/etcdserverpb/kv.js';
import type {
  TxnResponse as Answer,
  TxnNested,
  TxnOperation,
  TxnResult,
} from '../gen/keychaindb/v1/kv.js';
import type { Call } from './call.js';
import { conditionOf } from './conditions.js';
import { deletedBy, deletionAnswer, deletionOperations, prevKvsField } from './delete-range.js';
import { asField, type Piece, renumbered } from './encoded.js';
import { serializable, type Way } from './find-key.js';
import type { AskedKeys } from './keys.js';
import { putAnswer, putOperations } from './put.js';
import type { List } from './range.js';
import { planOf, shown } from './range-plan.js';
import { checkTxn } from './txn-check.js';
import { deferredRead, entriesIn, pastReadOperation, readOperation } from './txn-reads.js';

/*
 * A transaction of etcd is one of ours. The node defers a read that is large, or that names a past revision: its result says in which
 * state the keys are. They are then read like a Range, and spliced into the encoded answer.
 */

export async function txn(
  call: Call,
  request: TxnRequest,
): Promise<TxnResponse | readonly Piece[]> {
  checkTxn(request, call.limits.txnOperationsMax);
  if (!request.success.every(isSerializable) || !request.failure.every(isSerializable)) {
    return answer(call, request, {});
  }
  return serializable(call, (way) => answer(call, request, way));
}

function isSerializable({ request }: RequestOp): boolean {
  return request?.$case === 'requestRange' && request.value.serializable;
}

async function answer(
  call: Call,
  request: TxnRequest,
  way: Way,
): Promise<TxnResponse | readonly Piece[]> {
  const { succeeded, revision, results } = await run(call, transactionOf(request), way);
  const branch = succeeded ? request.success : request.failure;
  const isApplied = isChange(branch, results);
  const answers = new Answers(revision - (isApplied ? 1 : 0));
  const responses = answers.responses(branch, results);
  const response = { header: call.header(revision), succeeded, responses };
  if (answers.deferred.size === 0) return response;
  const lists = new Map<ResponseOp, List>();
  for (const [op, { asked, revision: at }] of answers.deferred) {
    lists.set(op, await deferredRead(call, asked, { revision: at, isApplied }, way));
  }
  return piecesOf(response, lists);
}

function run(call: Call, transaction: TxnNested, { local, withinMs }: Way): Promise<Answer> {
  const { compare, success, failure } = transaction;
  const atHead = (): Promise<Answer> =>
    call.run('txn', { compare, success, failure, deferLargeReads: true, request: undefined });
  if (!isReadOnly(transaction)) return atHead();
  return call.run('readTxn', { ...transaction, local }, withinMs).catch((thrown: unknown) => {
    // A node of 0.2.0 does not know this operation. And no compaction can overtake the head, as it may a node that loads values.
    const { reason } = KeychainError.from(thrown);
    if (reason === 'BAD_REQUEST' || reason === 'COMPACTED') return atHead();
    throw thrown;
  });
}

/** @param isNested it is part of another transaction, which may delete keys, too */
function transactionOf(request: TxnRequest, isNested = false): TxnNested {
  const translated = (branch: readonly RequestOp[]): readonly TxnOperation[] => {
    const isAlone = !isNested && hasOneDeletion(branch);
    return branch.map((operation) => operationOf(operation, isAlone));
  };
  return {
    compare: request.compare.map(conditionOf),
    success: translated(request.success),
    failure: translated(request.failure),
  };
}

function hasOneDeletion(branch: readonly RequestOp[]): boolean {
  let deletions = 0;
  for (const { request } of branch) {
    if (request?.$case === 'requestTxn') return false;
    if (request?.$case === 'requestDeleteRange') deletions += 1;
  }
  return deletions === 1;
}

/** Each operation of etcd is one of ours, so that the results have the same places. */
function operationOf({ request }: RequestOp, isAlone: boolean): TxnOperation {
  switch (request?.$case) {
    case 'requestRange':
      if (request.value.revision > 0) return pastReadOperation(request.value);
      return readOperation(request.value, planOf(request.value));
    case 'requestPut':
      return together(putOperations(request.value));
    case 'requestDeleteRange':
      return together(deletionOperations(request.value, isAlone));
    case 'requestTxn':
      return { operation: { $case: 'txn', value: transactionOf(request.value, true) } };
    case undefined:
      return { operation: undefined };
  }
}

/** Several operations as one: a transaction without a condition. */
function together(operations: readonly TxnOperation[]): TxnOperation {
  const [first] = operations;
  if (first !== undefined && operations.length === 1) return first;
  return { operation: { $case: 'txn', value: { compare: [], success: operations, failure: [] } } };
}

function resultsOf(result: TxnResult | undefined): readonly TxnResult[] {
  if (result === undefined) return [];
  return result.txn?.results ?? [result];
}

function branchOf({ success, failure }: TxnRequest, result: TxnResult | undefined) {
  return result?.txn?.succeeded ? success : failure;
}

/** Did the operations change a key? */
function isChange(branch: readonly RequestOp[], results: readonly TxnResult[]): boolean {
  return branch.some(({ request }, i) => {
    const result = results[i];
    switch (request?.$case) {
      case 'requestPut':
        return true;
      case 'requestDeleteRange':
        return deletedBy(resultsOf(result)) > 0;
      case 'requestTxn':
        return isChange(branchOf(request.value, result), resultsOf(result));
      default:
        return false;
    }
  });
}

/** Makes the answers of the operations, in order. Each names the revision of the data after it. */
class Answers {
  /** The answers that lack their keys, and the read that gives them. */
  readonly deferred = new Map<
    ResponseOp,
    { readonly asked: AskedKeys; readonly revision: number }
  >();
  #revision: number;
  #hasChanged = false;

  /** @param revision of the data before the transaction */
  constructor(revision: number) {
    this.#revision = revision;
  }

  responses(branch: readonly RequestOp[], results: readonly TxnResult[]): readonly ResponseOp[] {
    return branch.map(({ request }, i) => {
      const op = { response: this.#response(request, results[i]) };
      if (request === undefined || request.$case === 'requestTxn') return op;
      const isPast = request.$case === 'requestRange' && request.value.revision > 0;
      const revision = isPast ? request.value.revision : resultsOf(results[i])[0]?.readAt;
      if (revision === undefined) return op;
      const { key, rangeEnd = noBytes }: Partial<AskedKeys> & Pick<AskedKeys, 'key'> =
        request.value;
      const asked = request.$case === 'requestRange' ? request.value : { key, rangeEnd };
      this.deferred.set(op, { asked, revision });
      return op;
    });
  }

  #response(request: RequestOp['request'], result: TxnResult | undefined): ResponseOp['response'] {
    switch (request?.$case) {
      case 'requestRange': {
        const { entries, count } = entriesIn(request.value, result);
        const value = { header: this.#header(), ...shown(request.value, entries, count) };
        return { $case: 'responseRange', value };
      }
      case 'requestPut': {
        const header = this.#header(true);
        const value = putAnswer(request.value, resultsOf(result), header);
        return { $case: 'responsePut', value };
      }
      case 'requestDeleteRange': {
        const results = resultsOf(result);
        const header = this.#header(deletedBy(results) > 0);
        return {
          $case: 'responseDeleteRange',
          value: deletionAnswer(request.value, results, header),
        };
      }
      case 'requestTxn': {
        const responses = this.responses(branchOf(request.value, result), resultsOf(result));
        const succeeded = result?.txn?.succeeded === true;
        return { $case: 'responseTxn', value: { header: headerOf(0), succeeded, responses } };
      }
      case undefined:
        return undefined;
    }
  }

  #header(isChange = false) {
    if (isChange && !this.#hasChanged) {
      this.#hasChanged = true;
      this.#revision += 1;
    }
    return headerOf(this.#revision);
  }
}

/** Headers within the answer of a transaction tell the revision alone. */
function headerOf(revision: number) {
  return { clusterId: '0', memberId: '0', revision, raftTerm: 0 };
}

/** Field numbers in TxnResponse and ResponseOp. */
const fields = { responses: 3, range: 1, put: 2, deleteRange: 3, txn: 4 };

function piecesOf(response: TxnResponse, lists: ReadonlyMap<ResponseOp, List>): readonly Piece[] {
  const ops = response.responses.flatMap((op) => asField(fields.responses, piecesOfOp(op, lists)));
  return [encoded(TxnResponse, { ...response, responses: [] }), ...ops];
}

function piecesOfOp(op: ResponseOp, lists: ReadonlyMap<ResponseOp, List>): readonly Piece[] {
  const { response } = op;
  if (response?.$case === 'responseTxn')
    return asField(fields.txn, piecesOf(response.value, lists));
  const list = lists.get(op);
  if (list === undefined || response === undefined) return [encoded(ResponseOp, op)];
  const { more, count, kvs } = list;
  switch (response.$case) {
    case 'responseRange': {
      const head = { header: response.value.header, kvs: [], more, count };
      return asField(fields.range, [encoded(RangeResponse, head), kvs]);
    }
    case 'responsePut':
      // `prev_kv` has the field number of `kvs`.
      return asField(fields.put, [encoded(PutResponse, response.value), kvs]);
    case 'responseDeleteRange': {
      const head = encoded(DeleteRangeResponse, response.value);
      return asField(fields.deleteRange, [head, renumbered(prevKvsField, kvs)]);
    }
  }
}
