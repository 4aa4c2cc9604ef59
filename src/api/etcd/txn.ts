import { noBytes } from '../../base/bytes.js';
import { encoded } from '../../base/message-writer.js';
import type { ResponseHeader } from '../../gen/etcdserverpb/header.js';
import {
  type Compare,
  DeleteRangeResponse,
  PutResponse,
  RangeResponse,
  type RequestOp,
  ResponseOp,
  Compare_CompareResult as Result,
  Compare_CompareTarget as Target,
  type TxnRequest,
  TxnResponse,
} from '../../gen/etcdserverpb/kv.js';
import {
  type TxnResponse as Answer,
  type Compare as Condition,
  Relation,
  type TxnNested,
  type TxnOperation,
  type TxnResult,
} from '../../gen/keychaindb/v1/kv.js';
import { isReadOnly } from '../../model/operations/txn.js';
import type { EtcdCall } from './call.js';
import { asField, type Piece, renumbered } from './encoded.js';
import { reasonOf } from './errors.js';
import { type AskedKeys, isOneKey, ownLease, rangeOf } from './keys.js';
import { deferredRead, entriesIn, pastReadOperation, readOperation } from './range.js';
import { planOf, shown } from './range-plan.js';
import { headerOf, type ReadOptions, serializable, strongOrOld } from './revision.js';
import type { List } from './selection.js';
import { checkTxn } from './txn-check.js';
import {
  deletedBy,
  deletionAnswer,
  deletionOperations,
  prevKvsField,
  putAnswer,
  putOperations,
} from './writes.js';

/*
 * A transaction of etcd is one of ours. The node defers a read that is large, or that names a past revision: its result says in which
 * state the keys are. They are then read like a Range, and spliced into the encoded answer.
 */

export function txn(call: EtcdCall, request: TxnRequest): Promise<TxnResponse | readonly Piece[]> {
  checkTxn(request, call.limits.maxTxnOps);
  const { success, failure } = request;
  if (!success.every(isSerializable) || !failure.every(isSerializable))
    return answer(call, request, {});
  // etcd takes a transaction that only compares for serializable, although its client has not asked for that.
  const read = success.length + failure.length === 0 ? strongOrOld : serializable;
  return read(call, (how) => answer(call, request, how));
}

export function txnOnlyReads({ success, failure }: TxnRequest): boolean {
  return success.every(onlyReads) && failure.every(onlyReads);
}

function onlyReads({ request }: RequestOp): boolean {
  if (request?.$case === 'requestTxn') return txnOnlyReads(request.value);
  return request?.$case === 'requestRange';
}

function isSerializable({ request }: RequestOp): boolean {
  return request?.$case === 'requestRange' && request.value.serializable;
}

async function answer(
  call: EtcdCall,
  request: TxnRequest,
  how: ReadOptions,
): Promise<TxnResponse | readonly Piece[]> {
  const { succeeded, revision, results } = await run(call, transactionOf(request), how);
  const answers = new Answers(revision);
  const responses = answers.responses(succeeded ? request.success : request.failure, results);
  const response = { header: headerOf(call, revision, how), succeeded, responses };
  const { deferred, isApplied } = answers;
  if (deferred.length === 0) return response;
  const lists = new Map<ResponseOp, List>();
  for (const { op, asked, revision: at } of deferred) {
    lists.set(op, await deferredRead(call, asked, { revision: at, isApplied }, how));
  }
  return piecesOf(response, lists);
}

function run(
  call: EtcdCall,
  transaction: TxnNested,
  { local, withinMs }: ReadOptions,
): Promise<Answer> {
  const { compare, success, failure } = transaction;
  const atHead = { compare, success, failure, deferLargeReads: true, request: undefined };
  if (!isReadOnly(transaction)) return call.run('txn', atHead);
  return call.run('readTxn', { compare, success, failure, local }, withinMs).catch((thrown) => {
    // No compaction can overtake the head, as it may a node that loads values.
    if (reasonOf(thrown) === 'COMPACTED') return call.run('txn', atHead);
    throw thrown;
  });
}

/** @param isNested it is part of another transaction, which may delete keys, too */
function transactionOf(request: TxnRequest, isNested = false): TxnNested {
  return {
    compare: request.compare.map(conditionOf),
    success: operationsOf(request.success, isNested),
    failure: operationsOf(request.failure, isNested),
  };
}

function operationsOf(branch: readonly RequestOp[], isNested: boolean): readonly TxnOperation[] {
  const isAlone = !isNested && hasOneDeletion(branch);
  return branch.map((operation) => operationOf(operation, isAlone));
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

/** An answer that lacks its keys, and the read that gives them. */
interface Deferred {
  readonly op: ResponseOp;
  readonly asked: AskedKeys;
  readonly revision: number;
}

/** Makes the answers of the operations, in order. Each names the revision of the data after it. */
class Answers {
  readonly deferred: Deferred[] = [];
  /** An operation has changed a key. */
  isApplied = false;
  /** The answers before the first change share one header, and so do those from it on. */
  #header: ReturnType<typeof innerHeader>;

  /** @param revision of the data after the transaction */
  constructor(revision: number) {
    this.#header = innerHeader(revision);
  }

  responses(branch: readonly RequestOp[], results: readonly TxnResult[]): readonly ResponseOp[] {
    return branch.map(({ request }, i) => this.#response(request, results[i]));
  }

  #response(request: RequestOp['request'], result: TxnResult | undefined): ResponseOp {
    const results = resultsOf(result);
    const readAt = results[0]?.readAt;
    switch (request?.$case) {
      case 'requestRange': {
        const asked = request.value;
        const { entries, count } = entriesIn(asked, result);
        const { kvs, more, count: all } = shown(asked, entries, count);
        const value = { header: this.#header, kvs, more, count: all };
        const at = asked.revision > 0 ? asked.revision : readAt;
        return this.#op({ $case: 'responseRange', value }, asked, at);
      }
      case 'requestPut': {
        const value = putAnswer(request.value, results, this.#changed());
        const asked = { key: request.value.key, rangeEnd: noBytes };
        return this.#op({ $case: 'responsePut', value }, asked, readAt);
      }
      case 'requestDeleteRange': {
        const header = deletedBy(results) > 0 ? this.#changed() : this.#header;
        const value = deletionAnswer(request.value, results, header);
        return this.#op({ $case: 'responseDeleteRange', value }, request.value, readAt);
      }
      case 'requestTxn': {
        const succeeded = result?.txn?.succeeded === true;
        const responses = this.responses(request.value[succeeded ? 'success' : 'failure'], results);
        const value = { header: innerHeader(0), succeeded, responses };
        return { response: { $case: 'responseTxn', value } };
      }
      case undefined:
        return { response: undefined };
    }
  }

  /** @param revision at which the keys are still to be read; undefined: the response has them */
  #op(
    response: ResponseOp['response'],
    asked: AskedKeys,
    revision: number | undefined,
  ): ResponseOp {
    const op = { response };
    if (revision !== undefined) this.deferred.push({ op, asked, revision });
    return op;
  }

  /** The first change shows that the answers before it are of the previous revision. */
  #changed(): ResponseHeader {
    if (this.isApplied) return this.#header;
    const before = this.#header;
    this.isApplied = true;
    this.#header = innerHeader(before.revision);
    before.revision -= 1;
    return this.#header;
  }
}

/** Headers within the answer of a transaction tell the revision alone. */
function innerHeader(revision: number): ResponseHeader & { revision: number } {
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

const relations: Readonly<Record<Result, Relation>> = {
  [Result.EQUAL]: Relation.EQUAL,
  [Result.GREATER]: Relation.GREATER,
  [Result.LESS]: Relation.LESS,
  [Result.NOT_EQUAL]: Relation.NOT_EQUAL,
};

/** A condition of a transaction as one of ours. */
export function conditionOf(compare: Compare): Condition {
  const keys = isOneKey(compare) ? undefined : rangeOf(compare);
  const key = keys === undefined ? compare.key : noBytes;
  const target = targetOf(compare);
  const relation = relations[compare.result] ?? Relation.UNSPECIFIED;
  const isNegative = typeof target?.value === 'number' && target.value < 0;
  if (!isNegative) return { key, keys, relation, target };
  // Our numbers have no sign, and none of them is as small.
  const isSo = relation === Relation.NOT_EQUAL || relation === Relation.GREATER;
  const always = { $case: 'version', value: Number.MAX_SAFE_INTEGER } as const;
  return { key, keys, relation: isSo ? Relation.LESS : Relation.GREATER, target: always };
}

/** A comparison without a value, or with one of another kind, compares with 0, or with no bytes. */
function targetOf({ target, targetUnion: given }: Compare): Condition['target'] {
  switch (target) {
    case Target.VERSION:
      return given?.$case === 'version' ? given : { $case: 'version', value: 0 };
    case Target.CREATE:
      return given?.$case === 'createRevision' ? given : { $case: 'createRevision', value: 0 };
    case Target.MOD:
      return { $case: 'revision', value: given?.$case === 'modRevision' ? given.value : 0 };
    case Target.VALUE:
      return given?.$case === 'value' ? given : { $case: 'value', value: noBytes };
    case Target.LEASE:
      return { $case: 'lease', value: (given?.$case === 'lease' && ownLease(given.value)) || '0' };
    default:
      return undefined;
  }
}
