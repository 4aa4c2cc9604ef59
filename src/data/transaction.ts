import { noBytes } from '../base/bytes.js';
import { badRequest } from '../base/errors.js';
import { uint32Max } from '../base/limits.js';
import {
  type Compare,
  type Keys,
  Relation,
  type TxnNested,
  type TxnOperation,
  type TxnPut,
  type TxnRange,
  type TxnRequest,
} from '../gen/keychaindb/v1/kv.js';
import { leaseIdOf, noLease } from './lease.js';

/* Transactions as people write them: the client library and JSON. */

/** A text stands for its UTF-8 bytes. */
export type Key = string | Uint8Array;

/** Keys with a prefix, or from the first one on and before the second one. A missing end is open. */
export interface KeysInOrder {
  readonly prefix?: Key;
  readonly from?: Key;
  readonly to?: Key;
}

/**
 * Compares one property of a key, by default with `=`. An absent key has version, revisions and lease 0, and no value: a comparison with
 * its value never holds. A comparison over several keys must hold for each of them; if there are none, it is as for an absent key.
 */
export type Comparison = ({ readonly key: Key } | { readonly keys: KeysInOrder }) & {
  readonly is?: keyof typeof relationOf;
} & (
    | { readonly value: Key }
    /** Of the newest write of the key. */
    | { readonly revision: number }
    | { readonly createRevision: number }
    | { readonly version: number }
    /** The id of the lease that the key belongs to; '0': none. */
    | { readonly lease: string }
  );

/** Reads keys within a transaction. */
export interface RangeStep extends KeysInOrder {
  /** By default all keys: a transaction has no pages. */
  readonly limit?: number;
  readonly descending?: boolean;
  /** Leave the values out. */
  readonly keysOnly?: boolean;
}

/** With `keepValue` or `keepLease`, nothing of the transaction is applied if there is no such key (KEY_NOT_FOUND). */
export type PutStep = { readonly put: Key } & (
  | { readonly value: Key; readonly keepValue?: false | undefined }
  | { readonly keepValue: true }
) & {
    /** The key belongs to this lease; by default to none. */
    readonly lease?: string | undefined;
    /** The key stays with its lease. */
    readonly keepLease?: boolean | undefined;
  };

/** One operation of a transaction. */
export type TxnStep =
  | { readonly get: Key }
  | PutStep
  | { readonly delete: Key }
  /** The value is a decimal integer of 64 bits, as text; an absent key counts as 0. By default `by` is 1. */
  | { readonly increment: Key; readonly by?: number | bigint | string }
  /** An absent key counts as an empty value. */
  | { readonly append: Key; readonly value: Key }
  | { readonly range: RangeStep }
  | { readonly deleteRange: KeysInOrder }
  /** Its comparisons see the state before the whole transaction. */
  | { readonly txn: Transaction };

/**
 * If every comparison holds, `success` runs, otherwise `failure`: all of it at once, or nothing. Only one operation may write a key;
 * deletions of ranges don't count.
 */
export interface Transaction {
  readonly compare?: readonly Comparison[];
  readonly success?: readonly TxnStep[];
  readonly failure?: readonly TxnStep[];
}

const relationOf = {
  '=': Relation.EQUAL,
  '!=': Relation.NOT_EQUAL,
  '<': Relation.LESS,
  '>': Relation.GREATER,
} as const;

export const relations: readonly string[] = Object.keys(relationOf);

export function isRelation(text: string): text is keyof typeof relationOf {
  return Object.hasOwn(relationOf, text);
}

/** Throws BAD_REQUEST: a value that can't be encoded would end the stream for all operations. */
export function bytesOf(key: Key, field: string): Uint8Array {
  if (typeof key === 'string') {
    if (key.isWellFormed()) return Buffer.from(key);
    // UTF-8 has one replacement for all of them, so different keys would become one.
    const message = `${field} has a lone surrogate: pass bytes, or call toWellFormed() on it`;
    throw badRequest(field, message);
  }
  if (key instanceof Uint8Array) return key;
  throw badRequest(field, `${field} is neither text nor bytes`);
}

/** The request for a transaction, without an id. Throws BAD_REQUEST. */
export function txnRequestOf(transaction: Transaction): TxnRequest {
  return { ...nestedOf(transaction), request: undefined };
}

function nestedOf({ compare = [], success = [], failure = [] }: Transaction): TxnNested {
  return {
    compare: compare.map(compareOf),
    success: success.map(operationOf),
    failure: failure.map(operationOf),
  };
}

function compareOf(comparison: Comparison): Compare {
  const { is = '=' } = comparison;
  if (!isRelation(is)) {
    throw badRequest('is', `is: it is none of ${relations.join(' ')}`);
  }
  const side =
    'keys' in comparison
      ? { key: noBytes, keys: keysOf(comparison.keys) }
      : { key: bytesOf(comparison.key, 'key'), keys: undefined };
  return { ...side, relation: relationOf[is], target: targetOf(comparison) };
}

/** Throws BAD_REQUEST. */
export function keysOf({ from = noBytes, to = noBytes, prefix = noBytes }: KeysInOrder): Keys {
  return {
    from: bytesOf(from, 'from'),
    to: bytesOf(to, 'to'),
    prefix: bytesOf(prefix, 'prefix'),
  };
}

function targetOf(comparison: Comparison): Compare['target'] {
  if ('value' in comparison) return { $case: 'value', value: bytesOf(comparison.value, 'value') };
  if ('revision' in comparison) {
    return { $case: 'revision', value: wholeOf(comparison.revision, 'revision') };
  }
  if ('createRevision' in comparison) {
    return { $case: 'createRevision', value: wholeOf(comparison.createRevision, 'createRevision') };
  }
  if ('lease' in comparison) {
    const { lease } = comparison;
    return { $case: 'lease', value: lease === noLease ? lease : leaseIdOf(lease) };
  }
  return { $case: 'version', value: wholeOf(comparison.version, 'version') };
}

/** @param max the largest number that the field of a message takes */
export function wholeOf(value: number, field: string, max = Number.MAX_SAFE_INTEGER): number {
  if (Number.isInteger(value) && value >= 0 && value <= max) return value;
  throw badRequest(field, `${field} is no whole number from 0 to ${max}`);
}

function operationOf(step: TxnStep): TxnOperation {
  return { operation: stepOf(step) };
}

function stepOf(step: TxnStep): TxnOperation['operation'] {
  if ('get' in step) return { $case: 'get', value: { key: bytesOf(step.get, 'get') } };
  if ('delete' in step) return { $case: 'delete', value: { key: bytesOf(step.delete, 'delete') } };
  if ('increment' in step) {
    const value = { key: bytesOf(step.increment, 'increment'), by: String(step.by ?? 1) };
    return { $case: 'increment', value };
  }
  if ('range' in step) return { $case: 'range', value: rangeOf(step.range) };
  if ('deleteRange' in step) {
    return { $case: 'deleteRange', value: { keys: keysOf(step.deleteRange) } };
  }
  if ('txn' in step) return { $case: 'txn', value: nestedOf(step.txn) };
  if ('put' in step) return { $case: 'put', value: putOf(step) };
  const value = bytesOf(step.value, 'value');
  return { $case: 'append', value: { key: bytesOf(step.append, 'append'), value } };
}

function putOf(step: PutStep): TxnPut {
  const { put, lease, keepValue, keepLease } = step;
  const value = 'value' in step ? bytesOf(step.value, 'value') : noBytes;
  const keeps = { keepValue: keepValue || undefined, keepLease: keepLease || undefined };
  return { key: bytesOf(put, 'put'), value, lease: leaseIdOf(lease), ...keeps };
}

function rangeOf(step: RangeStep): TxnRange {
  const { limit = 0, descending = false, keysOnly = false } = step;
  return { keys: keysOf(step), limit: wholeOf(limit, 'limit', uint32Max), descending, keysOnly };
}
