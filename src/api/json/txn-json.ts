import { noBytes } from '../../base/bytes.js';
import type { Keys, TxnResponse, TxnResult } from '../../gen/keychaindb/v1/kv.js';
import { noLease } from '../../model/operations/lease.js';
import type { Comparison, Transaction, TxnStep } from '../../model/operations/transaction.js';
import { badRequest, keyField, leaseOf, textOrBase64, valueField, wholeOf } from './fields.js';
import { objectFields, rangeEntryJson, servedJson } from './json.js';
import type { ComparisonJson, KeysJson, StepJson, TxnJson } from './schemas.js';

/* Transactions as JSON: the body of POST /v1/txn, which the command line reads, too (docs/http.md). */

/** Throws BAD_REQUEST. */
export function transactionOf({ compare, success, failure }: TxnJson): Transaction {
  return {
    compare: compare?.map(comparisonOf) ?? [],
    success: success?.map(stepOf) ?? [],
    failure: failure?.map(stepOf) ?? [],
  };
}

const targets = ['value', 'valueText', 'revision', 'createRevision', 'version', 'lease'];

function comparisonOf(body: ComparisonJson): Comparison {
  const { is = '=', keys, revision, createRevision, version, lease } = body;
  const [first, second] = targets.filter((name) => name in body);
  if (second !== undefined)
    throw badRequest(second, `it stands beside ${first}: send a comparison for each`);
  if (keys !== undefined && ('key' in body || 'keyBase64' in body))
    throw badRequest('keys', 'it stands beside key: send one of them');
  const side = keys === undefined ? { key: keyField(body), is } : { keys: keysField(keys), is };
  if (revision !== undefined) return { ...side, revision: wholeOf(revision, 'revision') };
  if (version !== undefined) return { ...side, version: wholeOf(version, 'version') };
  if (lease !== undefined) {
    return { ...side, lease: (String(lease) === noLease ? undefined : leaseOf(lease)) ?? noLease };
  }
  if (createRevision === undefined) return { ...side, value: valueField(body) };
  return { ...side, createRevision: wholeOf(createRevision, 'createRevision') };
}

/** The schema lets a step have exactly one field, the name of its operation. */
function stepOf(step: StepJson): TxnStep {
  const { get, put, increment, append, range, deleteRange, txn = {} } = step;
  if (get) return { get: keyField(get) };
  if (put) return putOf(put);
  if (step.delete) return { delete: keyField(step.delete) };
  if (increment) return { increment: keyField(increment), by: String(increment.by ?? 1) };
  if (append) return { append: keyField(append), value: valueField(append) };
  if (deleteRange) return { deleteRange: namedKeysField(deleteRange, 'deleteRange') };
  if (range === undefined) return { txn: transactionOf(txn) };
  const limit = wholeOf(range.limit, 'limit');
  const [descending, keysOnly] = [range.descending === true, range.keysOnly === true];
  return { range: { ...keysField(range), limit, descending, keysOnly } };
}

function putOf(of: NonNullable<StepJson['put']>): TxnStep {
  const others = { put: keyField(of), lease: leaseOf(of.lease), keepLease: of.keepLease === true };
  if (!of.keepValue) return { ...others, value: valueField(of) };
  if (of.value === undefined && of.valueText === undefined) return { ...others, keepValue: true };
  throw badRequest('keepValue', 'it stands beside a value: send one of them');
}

/** A range to delete or to grant. An empty object is more often a lost variable than a wish for all keys. */
export function namedKeysField(body: KeysJson, field: string): Keys {
  if (Object.keys(body).some((name) => /^(prefix|from|to)(Base64)?$/.test(name)))
    return keysField(body);
  throw badRequest(
    field,
    'it names no keys: send prefix, or from and to; "prefix":"" means all keys',
  );
}

function keysField(body: KeysJson): Keys {
  const end = (name: 'from' | 'to' | 'prefix'): Uint8Array =>
    textOrBase64(name, body[name], body[`${name}Base64`]) ?? noBytes;
  return { from: end('from'), to: end('to'), prefix: end('prefix') };
}

export function txnJson({ succeeded, revision, results, served }: TxnResponse): string {
  return `{"succeeded":${succeeded},"revision":"${revision}","results":${resultsJson(results)},"served":${servedJson(served)}}`;
}

function resultsJson(results: readonly TxnResult[]): string {
  return `[${results.map(resultJson).join()}]`;
}

function resultJson({ object, existed, range, deleted, txn }: TxnResult): string {
  const ofKey = object === undefined ? 'null' : `{${objectFields(object)}}`;
  const entries = range?.entries.map(rangeEntryJson).join();
  const ofRange =
    range === undefined ? 'null' : `{"entries":[${entries}],"count":"${range.count}"}`;
  const ofTxn =
    txn === undefined
      ? 'null'
      : `{"succeeded":${txn.succeeded},"results":${resultsJson(txn.results)}}`;
  return `{"object":${ofKey},"existed":${existed},"range":${ofRange},"deleted":"${deleted}","txn":${ofTxn}}`;
}
