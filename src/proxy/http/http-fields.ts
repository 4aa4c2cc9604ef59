import { fromHex } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { deadlineMsDefault, deadlineMsMax } from '../../base/limits.js';
import { leaseIdOf } from '../../data/lease.js';
import type { RequestId } from '../../gen/keychaindb/v1/log.js';
import { apiCalls } from './api-calls.js';
import { fromBase64 } from './json.js';
import { checkBody } from './schema-check.js';

/** Readers for the paths, headers and bodies of the HTTP gateway. All throw BAD_REQUEST. */

export function badRequest(field: string, message: string): KeychainError {
  return new KeychainError('BAD_REQUEST', `${field}: ${message}`, { field });
}

const percent = 0x25;

/** The bytes of a percent-encoded text: `%XX` is any byte, everything else stands for itself. */
export function percentDecoded(text: string, field: string): Uint8Array {
  const encoded = Buffer.from(text, 'latin1');
  if (!encoded.includes(percent)) return encoded;
  const decoded = Buffer.allocUnsafe(encoded.byteLength);
  let length = 0;
  for (let index = 0; index < encoded.byteLength; index += 1) {
    let byte = encoded[index] ?? 0;
    if (byte === percent) {
      const hex = text.slice(index + 1, index + 3);
      if (!/^[0-9a-fA-F]{2}$/.test(hex)) {
        throw badRequest(field, `"%${hex}" is not a percent-encoded byte: write % as %25`);
      }
      byte = Number.parseInt(hex, 16);
      index += 2;
    }
    decoded[length] = byte;
    length += 1;
  }
  return decoded.subarray(0, length);
}

/** A key in a query: any byte as `%XX`. An absent one is empty. */
export function keyIn(query: string, name: string): Uint8Array {
  const field = query.split('&').find((part) => part.startsWith(`${name}=`)) ?? '';
  return percentDecoded(field.slice(name.length + 1).replaceAll('+', ' '), name);
}

/** `x-keychaindb-timeout`, e.g. `2s`, `500ms`; absent: 5 s; more than 60 s is 60 s. In milliseconds. */
export function timeoutMsOf(header: string | undefined): number {
  if (header === undefined) return deadlineMsDefault;
  const parts = /^(\d+(?:\.\d+)?)(ms|s|m)$/.exec(header.trim());
  const number = Number(parts?.[1]);
  if (parts === null || !(number > 0)) {
    throw badRequest('x-keychaindb-timeout', `"${header}" is not a time such as 2s or 500ms`);
  }
  const unit = parts[2] === 'ms' ? 1 : parts[2] === 's' ? 1_000 : 60_000;
  return Math.min(Math.max(1, Math.ceil(number * unit)), deadlineMsMax);
}

/** `x-keychaindb-request-id: <hex>:<seq>[:<answeredBelow>]`; its values are checked with the operation. */
export function requestIdOf(header: string | undefined): RequestId | undefined {
  if (header === undefined) return undefined;
  const parts = /^([0-9a-fA-F]*):(\d{1,16})(?::(\d{1,16}))?$/.exec(header.trim());
  const clientId = fromHex(parts?.[1] ?? '');
  if (parts === null || clientId === undefined) {
    throw badRequest(
      'x-keychaindb-request-id',
      `"${header}" is not <32 hex digits>:<seq>[:<answeredBelow>]`,
    );
  }
  return { clientId, seq: Number(parts[2]), answeredBelow: Number(parts[3] ?? 1) };
}

export type JsonObject = Readonly<Record<string, unknown>>;

const strictUtf8 = new TextDecoder('utf-8', { fatal: true });

/** Text as it was sent. Bytes that are no UTF-8 are refused: if they were replaced, different texts would become one. */
export function textOf(bytes: Uint8Array, field: string, hint = ''): string {
  try {
    return strictUtf8.decode(bytes);
  } catch {
    throw badRequest(field, `it is not UTF-8${hint}`);
  }
}

/** The body of a call, which is named as in `apiCalls`. */
export function jsonObject(body: Uint8Array, call: string): JsonObject {
  const schema = apiCalls[call]?.body;
  if (schema === undefined) throw new KeychainError('INTERNAL', `${call} has no schema for a body`);
  const text = textOf(body, 'body', ': send a key of other bytes as keyBase64');
  let parsed: unknown;
  try {
    parsed = JSON.parse(text);
  } catch (error) {
    const hint = call.includes('/v1/keys')
      ? '; to store the bytes as they are, send content-type: application/octet-stream to PUT /v1/keys/KEY'
      : '';
    throw badRequest('body', `it is not JSON: ${(error as Error).message}${hint}`);
  }
  if (!isObject(parsed)) throw badRequest('body', 'it is not a JSON object');
  checkBody(parsed, schema);
  return parsed;
}

export function textField(object: JsonObject, field: string): string {
  const value = object[field];
  if (typeof value === 'string') return value;
  throw badRequest(field, value === undefined ? 'it is missing' : 'it is not a string');
}

export function textsField(object: JsonObject, field: string): readonly string[] {
  const value = object[field];
  if (Array.isArray(value) && value.every((each) => typeof each === 'string')) return value;
  throw badRequest(field, value === undefined ? 'it is missing' : 'it is not a list of strings');
}

/** An unset field is an empty list. */
export function objectsField(object: JsonObject, field: string): readonly JsonObject[] {
  const value = object[field] ?? [];
  if (Array.isArray(value) && value.every(isObject)) return value;
  throw badRequest(field, 'it is not a list of objects');
}

export function isObject(value: unknown): value is JsonObject {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** An unset field is false. */
export function flagField(object: JsonObject, field: string): boolean {
  const value = object[field] ?? false;
  if (typeof value === 'boolean') return value;
  throw badRequest(field, 'it is neither true nor false');
}

/** An unset field is 0; a uint64 comes as a number or as text. */
export function wholeField(object: JsonObject, field: string): number {
  const value = object[field] ?? 0;
  const number = typeof value === 'string' && /^\d{1,16}$/.test(value) ? Number(value) : value;
  if (typeof number === 'number' && Number.isSafeInteger(number) && number >= 0) return number;
  throw badRequest(field, 'it is not a whole number');
}

/** The id of a lease, as text, or as a number if it is not above 2^53; an unset field is none. */
export function leaseField(object: JsonObject, field = 'lease'): string | undefined {
  const id = object[field];
  if (id === undefined) return undefined;
  if (typeof id === 'string' || Number.isSafeInteger(id)) return leaseIdOf(String(id), field);
  throw badRequest(field, 'send a number that is so large as text');
}

/** A number in a query, by the same rules. */
export function wholeIn(query: URLSearchParams, name: string): number {
  return wholeField({ [name]: query.get(name) ?? undefined }, name);
}

export function bytesField(object: JsonObject, field: string): Uint8Array {
  const bytes = fromBase64(textField(object, field));
  if (bytes !== undefined) return bytes;
  throw badRequest(field, 'it is not base64: text goes into valueText as it is');
}

/** `value` in base64, or `valueText` as it is. */
export function valueField(object: JsonObject): Uint8Array {
  if (object['valueText'] === undefined) return bytesField(object, 'value');
  if (object['value'] === undefined) return Buffer.from(textField(object, 'valueText'));
  throw badRequest('valueText', 'it stands beside value: send one of them');
}

/** `key` as text, or `keyBase64` for one that is not UTF-8; the same for keys under other names. */
export function keyField(object: JsonObject, name = 'key'): Uint8Array {
  const inBase64 = `${name}Base64`;
  if (object[inBase64] === undefined) return Buffer.from(textField(object, name));
  if (object[name] === undefined) return bytesField(object, inBase64);
  throw badRequest(inBase64, `it stands beside ${name}: send one of them`);
}
