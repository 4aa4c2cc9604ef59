import { equalBytes, toMapKey } from '../../base/bytes.js';
import { batches, mergeByKey, type Sequence } from '../../base/sequences.js';
import type { RangeEntry } from '../../gen/keychaindb/v1/kv.js';
import type { KeyValue } from '../../gen/mvccpb/kv.js';
import type { Transaction, TxnStep } from '../../model/operations/transaction.js';
import { type Change, type Stored, storedOf } from './source.js';

/** One key gets the state that it has in etcd, unless a client of ours has written it since. */
export interface Step {
  readonly key: Uint8Array;
  /** Undefined: the key goes. */
  readonly object: Stored | undefined;
  /** The newest write of the key that the import knows; 0: none. A newer one stays. */
  readonly known: number;
}

/** Revisions of ours: the import's own newest write of each key. */
export type Copied = Map<string, number>;

/** The same key in both stores; one of them may lack it. */
export interface Pair {
  readonly key: Uint8Array;
  readonly theirs: Stored | undefined;
  readonly ours: RangeEntry | undefined;
}

/** Goes through the keys of both stores at once. Both come in order. */
export async function* pairsOf(
  theirs: AsyncIterable<KeyValue>,
  ours: AsyncIterable<RangeEntry>,
): AsyncIterable<Pair> {
  for await (const { key, left, right } of mergeByKey(theirs, ours))
    yield { key, theirs: left && storedOf(left), ours: right };
}

/**
 * Returns 'kept' if a client of ours has written the key since the import did, and undefined if both stores agree.
 * @param copied undefined: all data of ours may be replaced
 */
export function stepFor(
  { key, theirs, ours }: Pair,
  copied: Copied | undefined,
): Step | 'kept' | undefined {
  const known = ours?.revision ?? 0;
  const isOwn = ours === undefined || !copied || copied.get(toMapKey(key)) === known;
  if (theirs === undefined) return isOwn ? { key, object: undefined, known } : undefined;
  if (ours !== undefined && isEqual(theirs, ours)) return undefined;
  return isOwn ? { key, object: theirs, known } : 'kept';
}

/** Who has made the stores differ in this key; undefined: they agree. */
export function causeOfDifference(
  { key, theirs, ours }: Pair,
  copied: Copied,
): 'client' | 'import' | undefined {
  if (theirs !== undefined && ours !== undefined && isEqual(theirs, ours)) return undefined;
  return copied.get(toMapKey(key)) === ours?.revision ? 'import' : 'client';
}

export function isEqual(theirs: Stored, ours: Pick<RangeEntry, 'value' | 'lease'>): boolean {
  return theirs.lease === ours.lease && equalBytes(theirs.value, ours.value);
}

/** Only the last change of each key counts: they are applied together. */
export function stepsOf(changes: readonly Change[], copied: Copied): readonly Step[] {
  const last = new Map(changes.map((change) => [toMapKey(change.key), change]));
  return [...last].map(([name, { key, object }]) => {
    return { key, object, known: copied.get(name) ?? 0 };
  });
}

/** Cuts steps into parts that fit into a transaction. */
export function partsOf(steps: Sequence<Step>): AsyncIterable<readonly Step[]> {
  return batches(steps, { bytesOf: sizeOf });
}

/** The key is in the comparison and in the write. */
function sizeOf({ key, object }: Step): number {
  return 2 * key.byteLength + (object?.value.byteLength ?? 0);
}

export function transactionOf(steps: readonly Step[]): Transaction {
  return {
    success: steps.map((step) => ({
      txn: {
        compare: [{ key: step.key, is: '<', revision: step.known + 1 }],
        success: [writeOf(step)],
      },
    })),
  };
}

function writeOf({ key, object }: Step): TxnStep {
  if (object === undefined) return { delete: key };
  return { put: key, value: object.value, lease: object.lease };
}
