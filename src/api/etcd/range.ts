import { noBytes } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { uint32Max } from '../../base/limits.js';
import { encoded } from '../../base/message-writer.js';
import type { ResponseHeader } from '../../gen/etcdserverpb/header.js';
import {
  RangeRequest,
  RangeResponse,
  RangeRequest_SortTarget as Target,
} from '../../gen/etcdserverpb/kv.js';
import type { RangeEntry, TxnOperation, TxnResult } from '../../gen/keychaindb/v1/kv.js';
import type { EtcdCall } from './call.js';
import type { Piece } from './encoded.js';
import { type AskedKeys, isOneKey, keyValueOf, rangeOf } from './keys.js';
import {
  boundsOf,
  checkRange,
  hasFilters,
  type PagePlan,
  Pages,
  passes,
  planOf,
  type RangePlan,
} from './range-plan.js';
import {
  type FoundKey,
  findKey,
  findKeyNow,
  headerOf,
  mayBeLocal,
  newestRevision,
  type ReadOptions,
  serializable,
} from './revision.js';
import { encodedKeys, keptBytesMax, type List, reserve, selection } from './selection.js';

/*
 * A list takes one of two ways, and its values are never all in memory.
 *
 * In key order: a node filters the keys and encodes them as etcd's response, and its index knows their total length, which gRPC needs first. So
 * the pages are passed on without being decoded, each when the client has taken the one before.
 *
 * A sort is a selection (selection.ts).
 */

export function range(
  call: EtcdCall,
  request: RangeRequest,
): Promise<RangeResponse | readonly Piece[]> {
  checkRange(request);
  if (!request.serializable) return answer(call, request, {});
  return serializable(call, (how) => answer(call, request, how), request.revision);
}

/** The answer for one key, if the node of this process has it at hand. */
export function rangeNow(call: EtcdCall, request: RangeRequest): RangeResponse | undefined {
  if (!isOneKey(request)) return undefined;
  checkRange(request);
  const local = request.serializable && request.revision <= 0 && mayBeLocal(call);
  const found = findKeyNow(call, request.key, request.revision, local);
  if (found === undefined || (local && found.revision < call.highestNamed)) return undefined;
  return responseWith(call.header(found.revision), request, found);
}

function answer(
  call: EtcdCall,
  request: RangeRequest,
  how: ReadOptions,
): Promise<RangeResponse | readonly Piece[]> {
  if (isOneKey(request) || request.countOnly) return smallRange(call, request, how);
  return withNewest(call, request, how, listOf(call, request, how)).then((list) => {
    const { revision, more, count, kvs } = list;
    const header = headerOf(call, revision, how);
    return [encoded(RangeResponse, { header, kvs: [], more, count }), kvs];
  });
}

/** The answer for one key, or a count. */
export async function smallRange(
  call: EtcdCall,
  request: RangeRequest,
  how: ReadOptions = {},
): Promise<RangeResponse> {
  if (!isOneKey(request)) {
    const page = new Pages(call, request, how).next(planOf(request));
    const { revision, count } = await withNewest(call, request, how, page);
    return { header: headerOf(call, revision, how), kvs: [], more: false, count };
  }
  const finding = findKey(call, request.key, request.revision, how);
  const found = await (how.local ? withNewest(call, request, how, finding) : finding);
  return responseWith(headerOf(call, found.revision, how), request, found);
}

function responseWith(
  header: ResponseHeader,
  request: RangeRequest,
  { object }: FoundKey,
): RangeResponse {
  const { key } = request;
  if (object === undefined) return { header, kvs: [], more: false, count: 0 };
  if (request.countOnly || !passes(request, object))
    return { header, kvs: [], more: false, count: 1 };
  const kv = keyValueOf(key, request.keysOnly ? { ...object, value: noBytes } : object);
  return { header, kvs: [kv], more: false, count: 1 };
}

/** The header names the newest revision, also if the state is older. */
async function withNewest<Found extends { readonly revision: number }>(
  call: EtcdCall,
  { revision }: RangeRequest,
  how: ReadOptions,
  finding: Promise<Found>,
): Promise<Found> {
  if (revision <= 0) return finding;
  const [newest, found] = await Promise.all([newestRevision(call, how), finding]);
  return { ...found, revision: Math.max(newest, found.revision) };
}

/** The answer to a range of any size. Transactions use it for the reads that a node has deferred. */
async function listOf(call: EtcdCall, request: RangeRequest, how: ReadOptions): Promise<List> {
  const { countOnly, keysOnly, sortTarget, limit } = request;
  if (countOnly || sortTarget !== Target.KEY) return selection(call, request, how);
  const pages = new Pages(call, request, how);
  const bounds = hasFilters(request) ? boundsOf(request) : undefined;
  const plan = {
    ...planOf(request),
    limit: Math.max(0, limit),
    bounds,
    isEncoded: true,
    needsLength: true,
  };
  const isFull = call.kept.valueBytes >= keptBytesMax;
  const first = await pages.next(plan, isFull ? 1 : undefined);
  if (first.encoded === undefined || (isFull && pages.isDone && !keysOnly))
    return selection(call, request, how);
  const { revision, count } = first;
  const { kvs, totalBytes: length, withinBounds = count } = first.encoded;
  call.kept.valueBytes += kvs.length;
  reserve(call, 0);
  const parts = (): AsyncIterable<Uint8Array> => encodedPages(kvs, length, pages, plan);
  const more = limit > 0 && withinBounds > limit;
  return {
    revision,
    count,
    more,
    kvs: pages.isDone || kvs.length === length ? kvs : { length, parts },
  };
}

/** Not nested in `listOf`: V8 keeps a generator function, and so the page in its closure, until a full garbage collection. */
async function* encodedPages(
  first: Uint8Array,
  length: number,
  pages: Pages,
  plan: PagePlan,
): AsyncIterable<Uint8Array> {
  if (first.length > 0) yield first;
  // With filters, the last key of the list may come long before the end of its range.
  for (let left = length - first.length; left > 0 && !pages.isDone;) {
    const kvs = encodedKeys(await pages.next(plan));
    left -= kvs.length;
    if (kvs.length > 0) yield kvs;
  }
}

const all: RangePlan = { limit: 0, descending: false, keysOnly: false };
export const plainRange = RangeRequest.decode(noBytes);

/** Reads keys within a transaction. A get costs much less than the range of one key. */
export function readOperation(asked: AskedKeys, plan = all): TxnOperation {
  if (isOneKey(asked)) return { operation: { $case: 'get', value: { key: asked.key } } };
  const limit = Math.min(plan.limit, uint32Max);
  return { operation: { $case: 'range', value: { keys: rangeOf(asked), ...plan, limit } } };
}

/** The node checks the revision, and reads nothing. */
export function pastReadOperation(request: RangeRequest): TxnOperation {
  const { revision } = request;
  const value = { keys: rangeOf(request), limit: 1, descending: false, keysOnly: true, revision };
  return { operation: { $case: 'range', value } };
}

export interface ReadEntries {
  readonly entries: readonly RangeEntry[];
  /** All keys in the range. */
  readonly count: number;
}

const none: ReadEntries = { entries: [], count: 0 };

/** The objects that such an operation has found. */
export function entriesIn({ key }: AskedKeys, result: TxnResult | undefined): ReadEntries {
  if (result?.object === undefined) return result?.range ?? none;
  return { entries: [{ key, ...result.object }], count: 1 };
}

/** Does a read that a transaction has deferred to a revision. @param isApplied the transaction has changed keys */
export async function deferredRead(
  call: EtcdCall,
  asked: AskedKeys | RangeRequest,
  { revision, isApplied }: { readonly revision: number; readonly isApplied: boolean },
  how: ReadOptions = {},
): Promise<List> {
  try {
    return await listOf(call, { ...plainRange, ...asked, revision }, { ...how, isHeld: true });
  } catch (thrown) {
    if (!isApplied) throw thrown;
    const { message } = KeychainError.from(thrown);
    throw new KeychainError(
      'OUTCOME_UNKNOWN',
      `the write was applied, but a read failed: ${message}`,
    );
  }
}
