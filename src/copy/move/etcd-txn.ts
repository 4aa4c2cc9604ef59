import { etcdLease } from '../../api/etcd/keys.js';
import { assert } from '../../base/assert.js';
import { noBytes, toMapKey } from '../../base/bytes.js';
import {
  type Compare,
  PutRequest,
  type RequestOp,
  Compare_CompareResult as Result,
  Compare_CompareTarget as Target,
  type TxnRequest,
  type TxnResponse,
} from '../../gen/etcdserverpb/kv.js';
import type { KeyValue } from '../../gen/mvccpb/kv.js';
import { bytesOf } from './revisions.js';
import type { Replay } from './stores.js';

/*
 * Revisions as transactions of etcd (M4). A request makes one revision at most. One request at a time is too slow, and etcd reorders
 * concurrent ones. So a series of N revisions is sent as N equal requests, each of which applies the first revision that etcd lacks.
 * A request finds that revision by a binary search, which asks a witness of each: a key that the revision changes. A key that is put and
 * then deleted looks as if it had never been written, so a series ends before such a deletion.
 *
 * A read of the previous revision is no guard. Only the member that answers runs the reads of a transaction, so the other members
 * would apply a transaction that this one refuses.
 */

/** etcd's default. It bounds the sum of the lengths along a path of nested transactions, not their product. */
export const etcdOperationsMax = 128;
const nestedLength = 32;
/** etcd decodes and logs a series once for each of its revisions. */
const seriesLengthMax = 32;
const seriesBytesMax = 16 << 10;

/** The first revisions that can share a transaction; one at least. */
export function seriesOf(revisions: readonly Replay[]): readonly Replay[] {
  const written = new Set<string>();
  let [count, operations, bytes] = [0, 0, 0];
  for (const replay of revisions.slice(0, seriesLengthMax)) {
    const { ranges, deletions, puts } = replay;
    operations += comparisonsOf(replay).length + ranges.length + deletions.length + puts.length;
    bytes += bytesOf(replay);
    const undoesPut = ranges.length > 0 || deletions.some(({ key }) => written.has(toMapKey(key)));
    if (count > 0 && (undoesPut || operations > etcdOperationsMax || bytes > seriesBytesMax)) break;
    for (const { key } of puts) written.add(toMapKey(key));
    count += 1;
  }
  return revisions.slice(0, count);
}

/**
 * Each run of this transaction makes the first revision of the series that etcd lacks.
 * @param next the revision to make if etcd has the whole series
 */
export function transactionOf(series: readonly Replay[], next?: Replay): TxnRequest {
  const { earlier, middle, later } = halvesOf(series);
  return {
    compare: comparisonsOf(middle),
    success: branchOf(earlier, middle),
    failure: branchOf(later, next),
  };
}

function branchOf(series: readonly Replay[], next: Replay | undefined): readonly RequestOp[] {
  if (series.length > 0)
    return [{ request: { $case: 'requestTxn', value: transactionOf(series, next) } }];
  if (next === undefined) return [];
  const operations: readonly RequestOp[] = [
    ...next.ranges.map(({ from, to }) => deletionOf(from, to)),
    ...next.deletions.map((each) => deletionOf(each.key, noBytes)),
    ...next.puts.map((each) => putOf({ ...each, lease: etcdLease(each.lease) })),
  ];
  return operations.length > etcdOperationsMax ? nested(operations) : operations;
}

/** The revision of the series that a run has applied; undefined: none. */
export function appliedBy(
  { succeeded, responses }: TxnResponse,
  series: readonly Replay[],
): Replay | undefined {
  const { earlier, middle, later } = halvesOf(series);
  const [half, inner] = [succeeded ? earlier : later, responses[0]?.response];
  const isSearched = half.length > 0 && inner?.$case === 'responseTxn';
  const found = isSearched ? appliedBy(inner.value, half) : undefined;
  return found ?? (succeeded ? middle : undefined);
}

interface Halves {
  readonly earlier: readonly Replay[];
  readonly middle: Replay;
  readonly later: readonly Replay[];
}

function halvesOf(series: readonly Replay[]): Halves {
  const at = series.length >> 1;
  const middle = series[at];
  assert(middle !== undefined, 'a series has a revision');
  return { earlier: series.slice(0, at), middle, later: series.slice(at + 1) };
}

function witnessOf({ ranges, deletions, puts }: Replay): Uint8Array {
  return ranges[0]?.from ?? deletions[0]?.key ?? puts[0]?.key ?? noBytes;
}

/** They hold from the beginning of the series until the revision is made. */
function comparisonsOf(replay: Replay): readonly Compare[] {
  const modified = (result: Result, value: number): Compare => ({
    key: witnessOf(replay),
    rangeEnd: noBytes,
    result,
    target: Target.MOD,
    targetUnion: { $case: 'modRevision', value },
  });
  const isOlder = modified(Result.LESS, replay.revision);
  const deletes = replay.ranges.length + replay.deletions.length > 0;
  return deletes ? [isOlder, modified(Result.GREATER, 0)] : [isOlder];
}

/** Puts all keys if none of them exists. So a request that is repeated, or comes late, changes nothing. */
export function creationOf(entries: readonly KeyValue[]): TxnRequest {
  const compare = entries.map(({ key }) => versionIs(key, 0));
  return { compare, success: entries.map(putOf), failure: [] };
}

/** etcd takes this for a write, but its comparison never holds. */
export const idleWrite: TxnRequest = {
  compare: [versionIs(Uint8Array.of(0), -1)],
  success: [deletionOf(Uint8Array.of(0), noBytes)],
  failure: [],
};

function versionIs(key: Uint8Array, value: number): Compare {
  const targetUnion = { $case: 'version', value } as const;
  return { key, rangeEnd: noBytes, result: Result.EQUAL, target: Target.VERSION, targetUnion };
}

function putOf({ key, value, lease }: Pick<KeyValue, 'key' | 'value' | 'lease'>): RequestOp {
  return {
    request: { $case: 'requestPut', value: { ...PutRequest.decode(noBytes), key, value, lease } },
  };
}

function deletionOf(key: Uint8Array, rangeEnd: Uint8Array): RequestOp {
  return { request: { $case: 'requestDeleteRange', value: { key, rangeEnd, prevKv: false } } };
}

function nested(operations: readonly RequestOp[]): readonly RequestOp[] {
  if (operations.length <= nestedLength) return operations;
  const groups: RequestOp[] = [];
  for (let at = 0; at < operations.length; at += nestedLength) {
    const success = operations.slice(at, at + nestedLength);
    groups.push({ request: { $case: 'requestTxn', value: { compare: [], success, failure: [] } } });
  }
  return nested(groups);
}
