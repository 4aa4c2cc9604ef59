import { noBytes } from '../base/bytes.js';
import { KeychainError } from '../base/errors.js';
import { uint32Max } from '../base/limits.js';
import { RangeRequest } from '../gen/etcdserverpb/kv.js';
import type { RangeEntry, TxnOperation, TxnResult } from '../gen/keychaindb/v1/kv.js';
import type { Call } from './call.js';
import type { Way } from './find-key.js';
import { type AskedKeys, isOneKey, rangeOf } from './keys.js';
import { type List, listOf } from './range.js';
import type { RangePlan } from './range-plan.js';

const all: RangePlan = { limit: 0, descending: false, keysOnly: false };
const plainRange = RangeRequest.decode(noBytes);

/** Reads keys within a transaction. A get costs much less than the range of one key. */
export function readOperation(asked: AskedKeys, plan = all): TxnOperation {
  if (isOneKey(asked)) return { operation: { $case: 'get', value: { key: asked.key } } };
  const limit = Math.min(plan.limit, uint32Max);
  return { operation: { $case: 'range', value: { keys: rangeOf(asked), ...plan, limit } } };
}

/** The node checks the revision, and reads nothing. A head of 0.2.0 ignores the revision, and reads one key of the present. */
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
  const { object, range } = result ?? {};
  return object === undefined ? (range ?? none) : { entries: [{ ...object, key }], count: 1 };
}

/** Does a read that a transaction has deferred to a revision. @param isApplied the transaction has changed keys */
export async function deferredRead(
  call: Call,
  asked: AskedKeys | RangeRequest,
  { revision, isApplied }: { readonly revision: number; readonly isApplied: boolean },
  way: Way = {},
): Promise<List> {
  try {
    return await listOf(call, { ...plainRange, ...asked, revision }, { ...way, isHeld: true });
  } catch (thrown) {
    if (!isApplied) throw thrown;
    const { message } = KeychainError.from(thrown);
    throw new KeychainError(
      'OUTCOME_UNKNOWN',
      `the write was applied, but a read failed: ${message}`,
    );
  }
}
