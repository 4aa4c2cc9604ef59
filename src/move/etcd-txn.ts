import { assert } from '../base/assert.js';
import { noBytes, toMapKey } from '../base/bytes.js';
import { etcdLease } from '../etcd/keys.js';
import {
  type Compare,
  PutRequest,
  type RequestOp,
  Compare_CompareResult as Result,
  Compare_CompareTarget as Target,
  type TxnRequest,
  type TxnResponse,
} from '../gen/etcdserverpb/kv.js';
import type { KeyValue } from '../gen/mvccpb/kv.js';
import { bytesOf } from './revisions.js';
import type { Replay } from './stores.js';

/*
 * Revisions as transactions of etcd (M4). A request makes one revision at most. One request at a time is too slow, and etcd reorders
 * concurrent ones. So a series of N revisions is sent as N equal requests, each of which applies the first revision that etcd lacks.
 * A request sees that by a witness: a key that the revision changes. A deleted witness would look as if it had never been written,
 * so a series ends before such a deletion.
 *
 * A read of the previous revision is no guard. Only the member that answers runs the reads of a transaction, so the other members
 * would apply a transaction that this one refuses.
 */

/** etcd's default. It bounds the sum of the lengths along a path of nested transactions, not their product. */
export const etcdOperationsMax = 128;
const nestedLength = 32;
/** etcd decodes and logs a series once for each of its revisions. */
const seriesLengthMax = 16;
const seriesBytesMax = 16 << 10;

/** The first revisions that can share a transaction; one at least. */
export function seriesOf(revisions: readonly Replay[]): readonly Replay[] {
  const witnesses = new Set<string>();
  let [count, operations, bytes] = [0, 0, 0];
  for (const replay of revisions.slice(0, seriesLengthMax)) {
    const { ranges, deletions, puts } = replay;
    operations += Math.max(
      comparisonsOf(replay).length,
      ranges.length + deletions.length + puts.length,
    );
    bytes += bytesOf(replay);
    const deletesWitness =
      ranges.length > 0 || deletions.some(({ key }) => witnesses.has(toMapKey(key)));
    if (count > 0 && (deletesWitness || operations > etcdOperationsMax || bytes > seriesBytesMax))
      break;
    witnesses.add(toMapKey(witnessOf(replay)));
    count += 1;
  }
  return revisions.slice(0, count);
}

/** Each run of this transaction makes the first revision of the series that etcd lacks. */
export function transactionOf([first, ...later]: readonly Replay[]): TxnRequest {
  assert(first !== undefined, 'a series has a revision');
  const operations: readonly RequestOp[] = [
    ...first.ranges.map(({ from, to }) => deletionOf(from, to)),
    ...first.deletions.map((each) => deletionOf(each.key, noBytes)),
    ...first.puts.map((each) => putOf({ ...each, lease: etcdLease(each.lease) })),
  ];
  return {
    compare: comparisonsOf(first),
    success: operations.length > etcdOperationsMax ? nested(operations) : operations,
    failure:
      later.length === 0 ? [] : [{ request: { $case: 'requestTxn', value: transactionOf(later) } }],
  };
}

/** The revision of the series that a run has applied; undefined: none. */
export function appliedBy(
  { succeeded, responses }: TxnResponse,
  series: readonly Replay[],
): Replay | undefined {
  if (succeeded) return series[0];
  const inner = responses[0]?.response;
  return inner?.$case === 'responseTxn' ? appliedBy(inner.value, series.slice(1)) : undefined;
}

function witnessOf({ ranges, deletions, puts }: Replay): Uint8Array {
  return ranges[0]?.from ?? deletions[0]?.key ?? puts[0]?.key ?? noBytes;
}

/** They hold just before the revision, and not after it. */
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

export function putOf({ key, value, lease }: Pick<KeyValue, 'key' | 'value' | 'lease'>): RequestOp {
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
