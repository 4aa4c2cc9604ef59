import { toMapKey } from '../../base/bytes.js';
import { badRequest, KeychainError } from '../../base/errors.js';
import { txnOperationsMax, txnPartsMax } from '../../base/limits.js';
import {
  type Compare,
  type Keys,
  Relation,
  type TxnNested,
  type TxnOperation,
} from '../../gen/keychaindb/v1/kv.js';
import { integerOf } from './branch.js';
import type { Named } from './key-value.js';
import { leaseIdFault, noLease } from './lease.js';
import { type OperationLimits, validateKeys } from './limits.js';

/** How deep transactions nest. */
export const txnDepthMax = 16;

type Branch = 'success' | 'failure';

/** The error in a transaction; its keys and values are valid. */
export function checkTxn(request: TxnNested, limits: OperationLimits): KeychainError | undefined {
  const check = new Check(limits);
  return check.txn(request, 1) ?? checkSize(check.bytes, limits);
}

/** The single keys of a transaction and of those in it, as often as they are named, with the values that the request carries. */
export function contentsOfTxn(txn: TxnNested, contents: Named[] = []): readonly Named[] {
  for (const { key, keys, target } of txn.compare) {
    if (keys !== undefined) continue;
    contents.push(target?.$case === 'value' ? { key, value: target.value } : { key });
  }
  for (const branch of [txn.success, txn.failure]) {
    for (const { operation } of branch) {
      if (operation?.$case === 'txn') contentsOfTxn(operation.value, contents);
      else if (operation !== undefined && 'key' in operation.value) contents.push(operation.value);
    }
  }
  return contents;
}

class Check {
  /** Of the keys and values so far. */
  bytes = 0;
  readonly #limits: OperationLimits;
  #parts = 0;

  constructor(limits: OperationLimits) {
    this.#limits = limits;
  }

  txn(txn: TxnNested, depth: number): KeychainError | undefined {
    if (depth > txnDepthMax) return nestedTooDeeply();
    const { maxTxnOps: lengthMax = txnOperationsMax } = this.#limits;
    for (const field of ['compare', 'success', 'failure'] as const) {
      const { length } = txn[field];
      this.#parts += length;
      if (length > lengthMax) {
        return refusal(
          field,
          `it has ${length} parts and the limit is ${lengthMax} (--max-txn-ops)`,
        );
      }
    }
    if (this.#parts > txnPartsMax) {
      return refusal('txn', `it has more than ${txnPartsMax} parts with all that it nests`);
    }
    return (
      firstError(txn.compare, (compare) => this.#compare(compare)) ??
      this.#branch('success', txn.success, depth) ??
      this.#branch('failure', txn.failure, depth)
    );
  }

  #compare({ relation, target, key, keys }: Compare): KeychainError | undefined {
    if (target === undefined) return refusal('compare', 'a comparison names nothing to compare');
    if (!(relation >= Relation.EQUAL && relation <= Relation.GREATER)) {
      return refusal('compare', 'a comparison has none of the relations = != < >');
    }
    if (target.$case === 'lease' && target.value !== noLease) {
      const error = leaseIdFault(target.value);
      if (error !== undefined) return error;
    }
    this.bytes += key.length + (target.$case === 'value' ? target.value.length : 0);
    if (keys === undefined) return undefined;
    if (key.byteLength > 0)
      return refusal('compare', 'a comparison has a key or a range, not both');
    return this.#keys('compare', keys);
  }

  #branch(
    field: Branch,
    branch: readonly TxnOperation[],
    depth: number,
  ): KeychainError | undefined {
    const error = firstError(branch, ({ operation }) => this.#operation(field, operation, depth));
    if (branch.length < 2) return error;
    const written = writtenIn(branch);
    const isTwice = new Set(written).size < written.length;
    return error ?? (isTwice ? refusal(field, twice) : undefined);
  }

  #operation(
    field: Branch,
    operation: TxnOperation['operation'],
    depth: number,
  ): KeychainError | undefined {
    if (operation !== undefined && 'key' in operation.value) {
      const { key, value }: Named = operation.value;
      this.bytes += key.length + (value?.length ?? 0);
    }
    switch (operation?.$case) {
      case undefined:
        return refusal(
          field,
          'an operation is none of get, put, delete, increment, append, range, deleteRange and txn',
        );
      case 'put': {
        const { value, lease, keepValue, keepLease } = operation.value;
        if (keepValue && value.byteLength > 0) return refusal(field, both('value', 'keepValue'));
        if (keepLease && lease !== undefined) return refusal(field, both('lease', 'keepLease'));
        return leaseIdFault(lease);
      }
      case 'increment': {
        const { by } = operation.value;
        if (by === '' || integerOf(by) !== undefined) return undefined;
        return refusal(field, 'an increment is no decimal integer of 64 bits');
      }
      case 'range':
      case 'deleteRange':
        return this.#keys(field, operation.value.keys);
      case 'txn':
        return this.txn(operation.value, depth + 1);
      default:
        return undefined;
    }
  }

  #keys(field: string, keys: Keys | undefined): KeychainError | undefined {
    if (keys === undefined) return refusal(field, 'a range names no keys');
    this.bytes += keys.from.length + keys.to.length + 2 * keys.prefix.length;
    return validateKeys(keys, this.#limits, field);
  }
}

const both = (name: string, flag: string): string =>
  `a put has a ${name} and ${flag}: send one of them`;
const twice = 'two operations write the same key: a key has one new value in an entry';

/** The names of the keys that single operations of a branch may write. */
function writtenIn(branch: readonly TxnOperation[]): readonly string[] {
  return branch.flatMap(({ operation }) => {
    if (operation === undefined) return [];
    switch (operation.$case) {
      case 'get':
      case 'range':
      case 'deleteRange':
        return [];
      case 'txn': {
        // Only one of its branches runs, so both may write a key.
        const { success, failure } = operation.value;
        return [...new Set([...writtenIn(success), ...writtenIn(failure)])];
      }
      default:
        return toMapKey(operation.value.key);
    }
  });
}

function firstError<Part>(
  parts: readonly Part[],
  check: (part: Part) => KeychainError | undefined,
): KeychainError | undefined {
  for (const part of parts) {
    const error = check(part);
    if (error !== undefined) return error;
  }
  return undefined;
}

/** The whole request is at most as large as the largest single put: blocks and messages have room for that. */
function checkSize(actual: number, limits: OperationLimits): KeychainError | undefined {
  const limit = limits.keyBytesMax + limits.valueBytesMax;
  if (actual <= limit) return undefined;
  return new KeychainError(
    'REQUEST_TOO_LARGE',
    `the keys and values have ${actual} bytes together and the limit is ${limit}: send fewer at once`,
    { limit: String(limit), actual: String(actual) },
  );
}

export function nestedTooDeeply(): KeychainError {
  return refusal('txn', `transactions are nested at most ${txnDepthMax} deep`);
}

function refusal(field: string, message: string): KeychainError {
  return badRequest(field, `${field}: ${message}`);
}
