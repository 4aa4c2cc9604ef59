import { noBytes } from '../../base/bytes.js';
import { badRequest } from '../../base/errors.js';
import { uint32Max } from '../../base/limits.js';
import {
  type Compare,
  type Keys,
  Relation,
  type TxnNested,
  type TxnOperation,
  type TxnPut,
  type TxnRange,
  type TxnRequest,
} from '../../gen/keychaindb/v1/kv.js';
import { leaseIdOf, noLease } from './lease.js';
import { nestedTooDeeply, txnDepthMax } from './txn-check.js';
import { checkBounds, checkFields, onlyOneOf, rangeFields, switchOf } from './written-fields.js';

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
    /** The key expires after this time. */
    readonly ttlSeconds?: number | undefined;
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
  /** Must name its keys; `prefix: ''` means all. */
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

/** Gives the lease for a put with a TTL. */
type LeaseFor = (step: PutStep & { readonly ttlSeconds: number }) => string | undefined;

/** The request for a transaction, without an id. Throws BAD_REQUEST. */
export function txnRequestOf(transaction: Transaction, leaseFor?: LeaseFor): TxnRequest {
  return { ...nestedOf(transaction, 1, leaseFor), request: undefined };
}

function nestedOf(transaction: Transaction, depth: number, leaseFor?: LeaseFor): TxnNested {
  if (depth > txnDepthMax) throw nestedTooDeeply();
  checkFields(transaction, ['compare', 'success', 'failure'], 'a transaction');
  const { compare = [], success = [], failure = [] } = transaction;
  const operationOf = (step: TxnStep): TxnOperation => ({
    operation: stepOf(step, depth, leaseFor),
  });
  return {
    compare: listOf(compare, 'compare').map(compareOf),
    success: listOf(success, 'success').map(operationOf),
    failure: listOf(failure, 'failure').map(operationOf),
  };
}

/** Throws BAD_REQUEST. */
export function listOf<Item>(items: readonly Item[], field: string): readonly Item[] {
  if (Array.isArray(items)) return items;
  throw badRequest(field, `${field} is not an array`);
}

const targets = ['value', 'revision', 'createRevision', 'version', 'lease'] as const;
const comparisonFields = ['key', 'keys', 'is', ...targets];

/** All fields of all members of a union. Only those are set that a check has found. */
type Merged<Union> = {
  readonly [Name in Union extends unknown ? keyof Union : never]: Extract<
    Union,
    Record<Name, unknown>
  >[Name];
};

function compareOf(comparison: Comparison): Compare {
  checkFields(comparison, comparisonFields, 'a comparison');
  const { is = '=' } = comparison;
  if (typeof is !== 'string' || !isRelation(is)) {
    throw badRequest('is', `is: it is none of ${relations.join(' ')}`);
  }
  const fields = comparison as Merged<Comparison>;
  const condition = { relation: relationOf[is], target: targetOf(fields) };
  if (onlyOneOf(fields, ['key', 'keys'], 'a comparison') === 'key') {
    return { key: bytesOf(fields.key, 'key'), keys: undefined, ...condition };
  }
  checkBounds(fields.keys, rangeFields, 'keys');
  return { key: noBytes, keys: keysOf(fields.keys), ...condition };
}

/** Throws BAD_REQUEST. */
export function keysOf({ from = noBytes, to = noBytes, prefix = noBytes }: KeysInOrder): Keys {
  return {
    from: bytesOf(from, 'from'),
    to: bytesOf(to, 'to'),
    prefix: bytesOf(prefix, 'prefix'),
  };
}

function targetOf(fields: Merged<Comparison>): Compare['target'] {
  const $case = onlyOneOf(fields, targets, 'a comparison');
  if ($case === 'value') return { $case, value: bytesOf(fields.value, 'value') };
  if ($case !== 'lease') return { $case, value: wholeOf(fields[$case], $case) };
  return { $case, value: fields.lease === noLease ? noLease : leaseIdOf(fields.lease) };
}

/** @param max the largest number that the field of a message takes */
export function wholeOf(value: number, field: string, max = Number.MAX_SAFE_INTEGER): number {
  if (Number.isInteger(value) && value >= 0 && value <= max) return value;
  throw badRequest(field, `${field} is no whole number from 0 to ${max}`);
}

/** The fields of each kind of step. */
const stepFields = {
  get: ['get'],
  put: ['put', 'value', 'lease', 'ttlSeconds', 'keepValue', 'keepLease'],
  delete: ['delete'],
  increment: ['increment', 'by'],
  append: ['append', 'value'],
  range: ['range'],
  deleteRange: ['deleteRange'],
  txn: ['txn'],
} as const;
const stepKinds = Object.keys(stepFields) as (keyof typeof stepFields)[];

function stepOf(given: TxnStep, depth: number, leaseFor?: LeaseFor): TxnOperation['operation'] {
  const $case = onlyOneOf(given, stepKinds, 'a step');
  checkFields(given, stepFields[$case], `the step ${$case}`);
  const step = given as Merged<TxnStep>;
  switch ($case) {
    case 'get':
    case 'delete':
      return { $case, value: { key: bytesOf(step[$case], $case) } };
    case 'put':
      return { $case, value: putOf(given as PutStep, leaseFor) };
    case 'increment':
      return { $case, value: { key: bytesOf(step.increment, $case), by: amountOf(step.by ?? 1) } };
    case 'append':
      return {
        $case,
        value: { key: bytesOf(step.append, $case), value: bytesOf(step.value, 'value') },
      };
    case 'range':
      return { $case, value: rangeOf(step.range) };
    case 'deleteRange':
      return { $case, value: { keys: deletedKeysOf(step.deleteRange) } };
    case 'txn':
      return { $case, value: nestedOf(step.txn, depth + 1, leaseFor) };
  }
}

export function amountOf(by: unknown): string {
  if (typeof by === 'object') throw badRequest('by', 'by is no integer');
  // `String` rounds the last digits of a large number.
  return String(Number.isInteger(by) ? BigInt(by as number) : by);
}

function deletedKeysOf(keys: KeysInOrder): Keys {
  checkBounds(keys, rangeFields, 'deleteRange');
  if ((keys.prefix ?? keys.from ?? keys.to) !== undefined) return keysOf(keys);
  throw badRequest(
    'deleteRange',
    "deleteRange names no keys: give it prefix, or from and to; prefix '' means all keys",
  );
}

function putOf(step: PutStep, leaseFor?: LeaseFor): TxnPut {
  const { put, ttlSeconds, keepValue, keepLease } = step;
  if (ttlSeconds !== undefined && leaseFor === undefined)
    throw badRequest('ttlSeconds', 'ttlSeconds is not known here: grant a lease, and name it');
  if (ttlSeconds !== undefined && keepLease)
    throw badRequest('ttlSeconds', 'a put has keepLease or ttlSeconds, not both');
  const lease =
    ttlSeconds === undefined ? leaseIdOf(step.lease) : leaseFor?.({ ...step, ttlSeconds });
  const value = 'value' in step ? bytesOf(step.value, 'value') : noBytes;
  const keeps = {
    keepValue: switchOf(keepValue, 'keepValue') || undefined,
    keepLease: switchOf(keepLease, 'keepLease') || undefined,
  };
  return { key: bytesOf(put, 'put'), value, lease, ...keeps };
}

function rangeOf(step: RangeStep): TxnRange {
  // The result always has the count.
  checkFields(step, [...rangeFields, 'limit', 'descending', 'keysOnly', 'count'], 'range');
  const { limit = 0 } = step;
  const descending = switchOf(step.descending, 'descending');
  const keysOnly = switchOf(step.keysOnly, 'keysOnly');
  return { keys: keysOf(step), limit: wholeOf(limit, 'limit', uint32Max), descending, keysOnly };
}
