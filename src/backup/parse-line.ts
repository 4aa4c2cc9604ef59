import { Type } from '@sinclair/typebox';
import { KeychainError } from '../base/errors.js';
import { checked, parseJson } from '../base/json-input.js';

/* Reads the lines that key-line.ts writes. It is a module of its own so that `export` starts without the schema library. */

/** One key to store. */
export interface KeyLine {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** The key belonged to this lease. */
  readonly lease?: string | undefined;
}

const text = Type.Optional(Type.String());
/** The store assigns these itself. */
const ignored = Type.Optional(Type.Unknown());
const Line = Type.Object(
  {
    key: text,
    keyBase64: text,
    value: text,
    valueBase64: text,
    // Other programs write null, "", "0" or 0 for a key without a lease.
    lease: Type.Optional(Type.Union([Type.String(), Type.Null(), Type.Number()])),
    revision: ignored,
    createRevision: ignored,
    version: ignored,
  },
  { additionalProperties: false },
);

/** `export` writes these three as numbers; `get -o json` and the HTTP API write them as text. */
function isOutputOfGet(value: unknown): boolean {
  const { revision, createRevision, version } = Object(value);
  return [revision, createRevision, version].every((each) => typeof each === 'string');
}

/** Throws KeychainError BAD_REQUEST. */
export function parseLine(json: string): KeyLine {
  const parsed = parseJson(json, { isLine: true, hint: '; each line holds one whole object' });
  if (isOutputOfGet(parsed)) {
    throw wrong(
      'this is the output of `get -o json`, whose keys and values are base64: import the output of `export`',
    );
  }
  const line = checked(Line, parsed);
  const key = bytesOf('key', line.key, line.keyBase64);
  if (key.byteLength === 0) throw wrong('the key is empty: a key has at least one byte');
  const lease = line.lease && line.lease !== '0' ? String(line.lease) : undefined;
  return { key, value: bytesOf('value', line.value, line.valueBase64), lease };
}

function bytesOf(name: string, text?: string, base64?: string): Uint8Array {
  if (text !== undefined && base64 === undefined) return Buffer.from(text);
  if (text !== undefined || base64 === undefined) {
    throw wrong(`one of ${name} and ${name}Base64 is wanted`);
  }
  const bytes = Buffer.from(base64, 'base64');
  if (bytes.toString('base64') !== base64) throw wrong(`${name}Base64: this is no base64`);
  return bytes;
}

function wrong(message: string): KeychainError {
  return new KeychainError('BAD_REQUEST', message);
}
