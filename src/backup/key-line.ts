import { isUtf8 } from 'node:buffer';
import { asBuffer } from '../base/bytes.js';
import { KeychainError } from '../base/errors.js';
import type { RangeEntry } from '../gen/keychaindb/v1/kv.js';

/*
 * Keys as lines of JSON (docs/backup.md): bytes are text under `key` and `value` if they are UTF-8, else base64 under
 * `keyBase64` and `valueBase64`.
 */

/** How other programs write that a key has no lease. */
const noLeases: readonly unknown[] = [null, '', '0', 0];

/** One key to store. */
export interface KeyLine {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** The key belonged to this lease. */
  readonly lease?: string | undefined;
}

export function lineOf(entry: RangeEntry): string {
  const { key, value, revision, createRevision, version, lease } = entry;
  const rest = { revision, createRevision, version, ...(lease !== undefined && { lease }) };
  return JSON.stringify({ ...shown('key', key), ...shown('value', value), ...rest });
}

function shown(name: string, bytes: Uint8Array): Readonly<Record<string, string>> {
  const buffer = asBuffer(bytes);
  if (isUtf8(buffer)) return { [name]: buffer.toString('utf8') };
  return { [`${name}Base64`]: buffer.toString('base64') };
}

/** Throws KeychainError BAD_REQUEST. Fields that have no meaning here are ignored. */
export function parseLine(line: string): KeyLine {
  let fields: unknown;
  try {
    fields = JSON.parse(line);
  } catch (error) {
    throw wrong(`this is no JSON: ${(error as Error).message}`);
  }
  if (typeof fields !== 'object' || fields === null || Array.isArray(fields)) {
    throw wrong('an object with key and value is wanted');
  }
  const known = fields as Readonly<Record<string, unknown>>;
  // `export` writes these three as numbers; `get -o json` and the HTTP API write them as text.
  if (['revision', 'createRevision', 'version'].every((name) => typeof known[name] === 'string')) {
    throw wrong(
      'this is the output of `get -o json`, whose keys and values are base64: import the output of `export`',
    );
  }
  const key = bytesIn(known, 'key');
  if (key.byteLength === 0) throw wrong('the key is empty: a key has at least one byte');
  const lease = noLeases.includes(known['lease']) ? undefined : known['lease'];
  if (lease !== undefined && typeof lease !== 'string') throw wrong('lease: a text is wanted');
  return { key, value: bytesIn(known, 'value'), lease };
}

function bytesIn(fields: Readonly<Record<string, unknown>>, name: string): Uint8Array {
  const { [name]: text, [`${name}Base64`]: base64 } = fields;
  if ((text === undefined) === (base64 === undefined)) {
    throw wrong(`one of ${name} and ${name}Base64 is wanted`);
  }
  const found = text ?? base64;
  if (typeof found !== 'string') throw wrong(`${name}: a text is wanted`);
  if (text !== undefined) {
    // Half of a character has no bytes of its own.
    if (/\p{Surrogate}/u.test(found)) throw wrong(`${name}: the text has half of a character`);
    return Buffer.from(found, 'utf8');
  }
  const bytes = Buffer.from(found, 'base64');
  if (bytes.toString('base64') !== found) throw wrong(`${name}Base64: this is no base64`);
  return bytes;
}

function wrong(message: string): KeychainError {
  return new KeychainError('BAD_REQUEST', message);
}
