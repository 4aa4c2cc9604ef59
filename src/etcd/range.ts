import { noBytes } from '../base/bytes.js';
import { KeychainError } from '../base/errors.js';
import { uint32Max } from '../base/limits.js';
import { encoded } from '../base/message-writer.js';
import { pageBytesMax } from '../data/limits.js';
import {
  RangeRequest_SortOrder as Order,
  RangeRequest,
  RangeResponse,
  RangeRequest_SortTarget as Target,
} from '../gen/etcdserverpb/kv.js';
import type {
  RangeResponse as Page,
  RangeEntry,
  TxnOperation,
  TxnResult,
} from '../gen/keychaindb/v1/kv.js';
import type { EtcdCall } from './call.js';
import { fieldBytes, numberBytes, type Piece } from './encoded.js';
import { type AskedKeys, isOneKey, keyValueOf, rangeOf } from './keys.js';
import {
  checkRange,
  hasFilters,
  hasMore,
  Pages,
  passes,
  planOf,
  type RangePlan,
  sort,
  withoutValue,
} from './range-plan.js';
import { findKey, newestRevision, type ReadOptions, serializable } from './revision.js';
import { sortedByValue } from './value-sort.js';

/*
 * A list takes one of two ways, and is never whole in memory on either.
 *
 * In key order: a node's records are the bytes of etcd's response, and its index knows their total length, which gRPC needs first. So
 * the pages are passed on without being decoded, each when the client has taken the one before.
 *
 * In any other order, or with a filter: the list is selected from keys, revisions and the sizes of values. Missing values are read one by
 * one afterwards. That costs an operation for each key, so pages bring their values along while most are shown and memory lasts.
 * Without that, a sort of 50,000 small keys takes two to five times as long.
 */

/** Bytes of values that all lists of one call keep from their first pass, about. */
const keptBytesMax = 16 << 20;
/** Bytes that a selected key takes besides its value, about. */
const entryBytes = 256;
/** Keys in the first page of a selection, which is read before its memory is reserved. */
const firstKeysMax = 1_024;
/** Keys in one part of a selection, and the values that it reads at a time. */
const partKeysMax = 4_096;
const getsAtOnce = 128;

export interface List extends Pick<RangeResponse, 'count' | 'more'> {
  /** Of the state that was read. */
  readonly revision: number;
  /** The field `kvs` of a RangeResponse. */
  readonly kvs: Piece;
}

export function range(
  call: EtcdCall,
  request: RangeRequest,
): Promise<RangeResponse | readonly Piece[]> {
  checkRange(request);
  if (!request.serializable) return answer(call, request, {});
  return serializable(call, (how) => answer(call, request, how));
}

function answer(
  call: EtcdCall,
  request: RangeRequest,
  how: ReadOptions,
): Promise<RangeResponse | readonly Piece[]> {
  if (isOneKey(request) || request.countOnly) return smallRange(call, request, how);
  return withNewest(call, request, how, listOf(call, request, how)).then((list) => {
    const { revision, more, count, kvs } = list;
    return [encoded(RangeResponse, { header: call.header(revision), kvs: [], more, count }), kvs];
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
    return { header: call.header(revision), kvs: [], more: false, count };
  }
  const { key } = request;
  const finding = findKey(call, key, request.revision, how);
  const { object, revision } = await (how.local
    ? withNewest(call, request, how, finding)
    : finding);
  const header = call.header(revision);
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
  const isPlain = !(countOnly || keysOnly || hasFilters(request)) && sortTarget === Target.KEY;
  if (!isPlain) return selection(call, request, how);
  const pages = new Pages(call, request, how);
  const plan = { ...planOf(request), isEncoded: true, needsLength: true };
  const isFull = call.kept.valueBytes >= keptBytesMax;
  const first = await pages.next(plan, isFull ? 1 : undefined);
  if (first.encoded === undefined || (isFull && pages.isDone)) return selection(call, request, how);
  const { revision, count } = first;
  const { kvs, totalBytes: length } = first.encoded;
  call.kept.valueBytes += kvs.length;
  reserve(call, 0);
  async function* parts(): AsyncIterable<Uint8Array> {
    yield kvs;
    while (!pages.isDone) yield encodedKeys(await pages.next(plan));
  }
  const more = limit > 0 && count > limit;
  return { revision, count, more, kvs: pages.isDone ? kvs : { length, parts } };
}

/** Reserves the memory that the lists of a call keep, and these further bytes. */
function reserve({ memory, kept }: EtcdCall, bytes: number): void {
  memory?.grow(kept.valueBytes + kept.keys * entryBytes + bytes);
}

async function selection(call: EtcdCall, request: RangeRequest, how: ReadOptions): Promise<List> {
  const { keysOnly, countOnly, sortTarget, sortOrder } = request;
  const limit = request.limit > 0 ? request.limit : Number.POSITIVE_INFINITY;
  const plan = planOf(request);
  const pages = new Pages(call, request, how);
  const isByValue = sortTarget === Target.VALUE && !countOnly;
  const showsMost = sortTarget === Target.KEY || plan.limit > 0 || request.limit <= 0;
  let [withValues, isSorted] = [showsMost && !hasFilters(request), true];
  let bytes = call.kept.valueBytes;
  let first: Page | undefined;
  const kept: RangeEntry[] = [];
  do {
    const keepsValues = (isByValue || withValues) && bytes < keptBytesMax;
    const skipsValues = plan.keysOnly || !keepsValues;
    const keysMax = first ? undefined : firstKeysMax;
    const page = await pages.next(
      { ...plan, keysOnly: skipsValues, needsSizes: !plan.keysOnly },
      keysMax,
    );
    let passing = page.entries.filter((entry) => passes(request, entry));
    if (isByValue && !skipsValues) passing = passing.map(copyOfEntry);
    first ??= page;
    // If all pages are like this one, the selection keeps so many times the entries that pass here.
    const times = Math.min(first.count / page.entries.length, (limit + 1) / passing.length);
    const pageBytes = passing.length * entryBytes + valueBytesOf(passing);
    reserve(call, pageBytes > 0 ? Math.ceil(times * pageBytes) : 0);
    for (const entry of passing) kept.push(entry);
    withValues = showsMost && passing.length > page.entries.length / 4;
    isSorted &&= keepsValues || !isByValue;
    if (!isSorted) continue;
    // The entries before this page are in order already, so the sort only merges.
    sort(request, kept);
    bytes += valueBytesOf(passing) - valueBytesOf(kept.splice(limit + 1));
  } while (!pages.isDone && !(sortTarget === Target.KEY && kept.length > limit));
  const { revision, count } = first;
  if (countOnly) return { revision, count, more: false, kvs: noBytes };
  const descending = sortOrder === Order.DESCEND;
  const entries = isSorted
    ? kept.slice(0, limit)
    : await sortedByValue(kept, limit, { descending, values: (some) => valuesOf(some, pages) });
  const kvs = await pieceOf(call, keysOnly ? entries.map(withoutValue) : entries, pages);
  return { revision, count, more: hasMore(request, kept.length, count), kvs };
}

/** A decoded entry points into its page, and would keep all of that in memory. */
function copyOfEntry(entry: RangeEntry): RangeEntry {
  return { ...entry, key: Buffer.from(entry.key), value: Buffer.from(entry.value) };
}

function valueBytesOf(entries: readonly RangeEntry[]): number {
  return entries.reduce((sum, { value }) => sum + value.length, 0);
}

async function pieceOf(
  call: EtcdCall,
  entries: readonly RangeEntry[],
  pages: Pages,
): Promise<Piece> {
  const { kept } = call;
  const groups = [...groupsOf(entries)];
  const length = entries.reduce((sum, entry) => sum + encodedBytes(entry), 0);
  const isAtOnce = groups.length === 1 && kept.valueBytes < keptBytesMax;
  kept.valueBytes += isAtOnce ? length : valueBytesOf(entries);
  kept.keys += isAtOnce ? 0 : entries.length;
  reserve(call, 0);
  async function* parts(): AsyncIterable<Uint8Array> {
    for (const group of groups) yield kvsOf(await pages.withValues(group));
  }
  return isAtOnce ? kvsOf(await pages.withValues(entries)) : { length, parts };
}

async function* valuesOf(entries: readonly RangeEntry[], pages: Pages): AsyncIterable<Uint8Array> {
  for (const group of groupsOf(entries)) {
    for (const { value } of await pages.withValues(group)) yield value;
  }
}

/** Splits entries into groups of about one page. */
function* groupsOf(entries: readonly RangeEntry[]): Iterable<readonly RangeEntry[]> {
  let group: RangeEntry[] = [];
  let [bytes, gets] = [0, 0];
  for (const entry of entries) {
    if (bytes >= pageBytesMax || gets >= getsAtOnce || group.length === partKeysMax) {
      yield group;
      [group, bytes, gets] = [[], 0, 0];
    }
    group.push(entry);
    bytes += encodedBytes(entry);
    if (entry.valueBytes) gets += 1;
  }
  yield group;
}

function encodedBytes(entry: RangeEntry): number {
  const { key, value, valueBytes = value.length, revision, createRevision, version, lease } = entry;
  const ofLease = lease === undefined ? 0 : 1 + Math.ceil(BigInt(lease).toString(2).length / 7);
  const ofNumbers = numberBytes(revision) + numberBytes(createRevision) + numberBytes(version);
  return fieldBytes(fieldBytes(key.length) + fieldBytes(valueBytes) + ofNumbers + ofLease);
}

/** The keys of a page as the field `kvs` of a RangeResponse. */
export function encodedKeys(page: Page): Uint8Array {
  return page.encoded?.kvs ?? kvsOf(page.entries);
}

function kvsOf(entries: readonly RangeEntry[]): Uint8Array {
  const kvs = entries.map((entry) => keyValueOf(entry.key, entry));
  return encoded(RangeResponse, { header: undefined, kvs, more: false, count: 0 });
}

const all: RangePlan = { limit: 0, descending: false, keysOnly: false };
const plainRange = RangeRequest.decode(noBytes);

/** Reads keys within a transaction. A get costs much less than the range of one key. */
export function readOperation(asked: AskedKeys, plan = all): TxnOperation {
  if (isOneKey(asked)) return { operation: { $case: 'get', value: { key: asked.key } } };
  const limit = Math.min(plan.limit, uint32Max);
  return { operation: { $case: 'range', value: { keys: rangeOf(asked), ...plan, limit } } };
}

/** The node checks the revision, and reads nothing. For the limit see legacy.ts. */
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
