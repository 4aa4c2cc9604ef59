import { fromHex } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import type { Keys } from '../../gen/keychaindb/v1/kv.js';
import type { RequestId } from '../../gen/keychaindb/v1/log.js';
import { leaseIdOf } from '../../model/operations/lease.js';
import { fromBase64 } from './json.js';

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

export function keysIn(query: string): Keys {
  return { from: keyIn(query, 'from'), to: keyIn(query, 'to'), prefix: keyIn(query, 'prefix') };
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

const strictUtf8 = new TextDecoder('utf-8', { fatal: true });

/** Text as it was sent. Bytes that are no UTF-8 are refused: if they were replaced, different texts would become one. */
export function textOf(bytes: Uint8Array, field: string, hint = ''): string {
  try {
    return strictUtf8.decode(bytes);
  } catch {
    throw badRequest(field, `it is not UTF-8${hint}`);
  }
}

/** A number that its schema has checked, perhaps as text; an unset one is 0. */
export function wholeOf(value: number | string | null | undefined, field: string): number {
  const number = Number(value ?? 0);
  if (Number.isSafeInteger(number)) return number;
  throw badRequest(field, `at most ${Number.MAX_SAFE_INTEGER}`);
}

export function leaseOf(id: number | string | undefined, field = 'lease'): string | undefined {
  return leaseIdOf(id?.toString(), field);
}

function bytesOf(base64: string, field: string): Uint8Array {
  const bytes = fromBase64(base64);
  if (bytes !== undefined) return bytes;
  throw badRequest(field, 'it is not base64: text goes into valueText as it is');
}

/** `value` in base64, or `valueText` as it is. */
export function valueField({
  value,
  valueText,
}: {
  value?: string;
  valueText?: string;
}): Uint8Array {
  if (valueText !== undefined) {
    if (value === undefined) return Buffer.from(valueText);
    throw badRequest('valueText', 'it stands beside value: send one of them');
  }
  if (value === undefined) throw badRequest('value', 'it is missing');
  return bytesOf(value, 'value');
}

export interface KeyJson {
  readonly key?: string;
  readonly keyBase64?: string;
}

export function keyField({ key, keyBase64 }: KeyJson): Uint8Array {
  const bytes = textOrBase64('key', key, keyBase64);
  if (bytes === undefined) throw badRequest('key', 'it is missing');
  return bytes;
}

/** A key comes as text in the field `name`, or as base64 in `nameBase64` if it is not UTF-8. */
export function textOrBase64(name: string, text?: string, base64?: string): Uint8Array | undefined {
  if (base64 === undefined) return text === undefined ? undefined : Buffer.from(text);
  if (text === undefined) return bytesOf(base64, `${name}Base64`);
  throw badRequest(`${name}Base64`, `it stands beside ${name}: send one of them`);
}
