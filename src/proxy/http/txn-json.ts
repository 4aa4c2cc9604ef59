import { noBytes } from '../../base/bytes.js';
import { noLease } from '../../data/lease.js';
import {
  type Comparison,
  isRelation,
  relations,
  type Transaction,
  type TxnStep,
} from '../../data/transaction.js';
import type { Keys, TxnResponse, TxnResult } from '../../gen/keychaindb/v1/kv.js';
import {
  badRequest,
  flagField,
  isObject,
  type JsonObject,
  keyField,
  leaseField,
  objectsField,
  textField,
  valueField,
  wholeField,
} from './http-fields.js';
import { objectFields, rangeEntryJson, servedJson } from './json.js';

/* Transactions as JSON: the body of POST /v1/txn, which the command line reads, too (docs/http.md). */

/** Throws BAD_REQUEST. */
export function transactionOf(body: JsonObject): Transaction {
  return {
    compare: objectsField(body, 'compare').map(comparisonOf),
    success: objectsField(body, 'success').map(stepOf),
    failure: objectsField(body, 'failure').map(stepOf),
  };
}

function comparisonOf(body: JsonObject): Comparison {
  const is = body['is'] === undefined ? '=' : textField(body, 'is');
  if (!isRelation(is)) throw badRequest('is', `it is none of ${relations.join(' ')}`);
  const { keys } = body;
  if (keys !== undefined && !isObject(keys)) throw badRequest('keys', 'it is no object');
  const targets = ['value', 'valueText', 'revision', 'createRevision', 'version', 'lease'];
  const [first, second] = targets.filter((name) => name in body);
  if (second !== undefined)
    throw badRequest(second, `it stands beside ${first}: send a comparison for each`);
  if (keys !== undefined && ('key' in body || 'keyBase64' in body))
    throw badRequest('keys', 'it stands beside key: send one of them');
  const side = keys === undefined ? { key: keyField(body), is } : { keys: keysField(keys), is };
  if ('revision' in body) return { ...side, revision: wholeField(body, 'revision') };
  if ('version' in body) return { ...side, version: wholeField(body, 'version') };
  if ('lease' in body) {
    const isNone = String(body['lease']) === noLease;
    return { ...side, lease: (isNone ? undefined : leaseField(body)) ?? noLease };
  }
  if (!('createRevision' in body)) return { ...side, value: valueField(body) };
  return { ...side, createRevision: wholeField(body, 'createRevision') };
}

/** `{"put":{"key","value"}}`: an object with one field, the name of the operation. */
function stepOf(body: JsonObject): TxnStep {
  const [verb = '', ...others] = Object.keys(body);
  const of = body[verb];
  if (others.length > 0 || !isObject(of)) {
    throw badRequest(verb, 'an operation is an object with one field, e.g. {"get":{"key":"k"}}');
  }
  switch (verb) {
    case 'range': {
      const limit = wholeField(of, 'limit');
      const [descending, keysOnly] = [flagField(of, 'descending'), flagField(of, 'keysOnly')];
      return { range: { ...keysField(of), limit, descending, keysOnly } };
    }
    case 'deleteRange':
      return { deleteRange: namedKeysField(of, verb) };
    case 'txn':
      return { txn: transactionOf(of) };
    default:
      return keyStepOf(verb, of);
  }
}

function keyStepOf(verb: string, of: JsonObject): TxnStep {
  const key = keyField(of);
  switch (verb) {
    case 'get':
      return { get: key };
    case 'delete':
      return { delete: key };
    case 'put':
      return putOf(key, of);
    case 'append':
      return { append: key, value: valueField(of) };
    case 'increment':
      return { increment: key, by: integerField(of) };
    default:
      throw badRequest(
        verb,
        'an operation is get, put, delete, increment, append, range, deleteRange or txn',
      );
  }
}

function putOf(put: Uint8Array, of: JsonObject): TxnStep {
  const others = { put, lease: leaseField(of), keepLease: flagField(of, 'keepLease') };
  if (!flagField(of, 'keepValue')) return { ...others, value: valueField(of) };
  if (of['value'] === undefined && of['valueText'] === undefined) {
    return { ...others, keepValue: true };
  }
  throw badRequest('keepValue', 'it stands beside a value: send one of them');
}

/** A range to delete or to grant. An empty object is more often a lost variable than a wish for all keys. */
export function namedKeysField(body: JsonObject, field: string): Keys {
  if (Object.keys(body).some((name) => /^(prefix|from|to)(Base64)?$/.test(name)))
    return keysField(body);
  throw badRequest(
    field,
    'it names no keys: send prefix, or from and to; "prefix":"" means all keys',
  );
}

function keysField(body: JsonObject): Keys {
  const end = (name: string): Uint8Array =>
    body[name] === undefined && body[`${name}Base64`] === undefined
      ? noBytes
      : keyField(body, name);
  return { from: end('from'), to: end('to'), prefix: end('prefix') };
}

/** A number, or text for one above 2^53; absent: 1. */
function integerField({ by = 1 }: JsonObject): string {
  if (typeof by === 'string' || Number.isSafeInteger(by)) return String(by);
  throw badRequest('by', 'it is no integer');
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
