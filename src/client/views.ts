import { isUtf8 } from 'node:buffer';
import { asBuffer, toHex } from '../base/bytes.js';
import { badRequest, KeychainError } from '../base/errors.js';
import { parseExactly } from '../base/json-text.js';
import { bytesOf } from '../model/operations/transaction.js';
import { checkedMethods } from './checked-methods.js';
import type { KeychainClient, Schema, SchemaIssue, TypedView } from './keychain-client.js';
import { FollowingMap, type LiveParts } from './live-map.js';
import { viewSignatures } from './options.js';
import type { Codec, Updates } from './update.js';

export interface ViewParts extends LiveParts {
  readonly store: LiveParts['store'] & Pick<KeychainClient, 'get' | 'entries' | 'put' | 'delete'>;
  readonly updates: Updates;
}

interface Format {
  readonly name: string;
  parse(text: string): unknown;
  /** Throws, or returns no string, if the value has no such form. */
  print(value: unknown): unknown;
}

export const jsonFormat: Format = {
  name: 'JSON',
  parse: parseExactly,
  print: (value) => JSON.stringify(value, lossless),
};
export const textFormat: Format = { name: 'text', parse: (text) => text, print: (value) => value };

/** JSON would store these as null or `{}`. */
function lossless(_name: string, value: unknown): unknown {
  const isLost =
    typeof value === 'number'
      ? !Number.isFinite(value)
      : [Map, Set, Promise].some((kind) => value instanceof kind);
  if (isLost) throw new TypeError('JSON has no such value');
  return value;
}

/** Throws BAD_REQUEST. */
export function viewOf<Value, Input>(
  parts: ViewParts,
  codec: ViewCodec<Value>,
): TypedView<Value, Input> {
  const { store, updates } = parts;
  const view: TypedView<Value, Input> = {
    async get(name, options) {
      const key = codec.keyOf(name);
      const found = await store.get(key, options);
      return found && codec.decode(found.value, key);
    },
    async list(options) {
      const all = new Map<string, Value>();
      for await (const { key, value } of store.entries({ ...options, prefix: codec.prefix })) {
        all.set(codec.nameOf(key), await codec.decode(value, key));
      }
      return all;
    },
    async put(name, value, options) {
      const key = codec.keyOf(name);
      return store.put(key, await codec.encode(value, key), options);
    },
    delete: (name, options) => store.delete(codec.keyOf(name), options),
    update: updates.methodFor(codec),
    live: (options = {}) => FollowingMap.open(parts, codec, options),
  };
  return checkedMethods<TypedView<Value, Input>>(view, viewSignatures);
}

/** Its errors name the key. Those of the parser are dropped: they quote the value, which may be a secret. */
export class ViewCodec<Value> implements Codec {
  readonly prefix: Uint8Array;
  readonly #format: Format;
  readonly #schema: Schema<unknown, Value> | undefined;

  constructor(format: Format, prefix: string, schema?: Schema<unknown, Value>) {
    if (schema !== undefined && typeof schema?.['~standard']?.validate !== 'function') {
      throw badRequest('schema', 'schema is no Standard Schema: pass the validator itself');
    }
    this.prefix = bytesOf(prefix, 'prefix');
    this.#format = format;
    this.#schema = schema;
  }

  readonly keyOf = (name: unknown): Uint8Array =>
    Buffer.concat([this.prefix, bytesOf(name as string, 'key')]);

  /** Keys that are not UTF-8 still get different names. */
  nameOf(key: Uint8Array): string {
    const name = asBuffer(key).subarray(this.prefix.length);
    return isUtf8(name) ? name.toString() : `\ufffd${toHex(name)}`;
  }

  async encode(value: unknown, key: Uint8Array): Promise<Uint8Array> {
    let bytes: Uint8Array;
    try {
      bytes = bytesOf(this.#format.print(value) as string, 'value');
    } catch {
      throw badValue(key, `cannot be stored as ${this.#format.name}`);
    }
    // The schema checks what readers will get, which may differ from the value: JSON turns a Date into a string.
    await this.decode(bytes, key);
    return bytes;
  }

  async decode(bytes: Uint8Array, key: Uint8Array): Promise<Value> {
    if (!isUtf8(key)) throw badValue(key, 'has a key that is not UTF-8');
    if (!isUtf8(bytes)) throw badValue(key, 'is not UTF-8');
    let value: unknown;
    try {
      value = this.#format.parse(asBuffer(bytes).toString());
    } catch {
      throw badValue(key, `is not ${this.#format.name}`);
    }
    const standard = this.#schema?.['~standard'];
    if (standard === undefined) return value as Value;
    const result = await (async () => standard.validate(value))().catch((cause: unknown) => {
      throw badValue(key, 'made the schema throw', cause);
    });
    if (!result.issues) return result.value;
    throw badValue(
      key,
      `is invalid: ${Array.from(result.issues, issueText).join('; ')}`,
      result.issues,
    );
  }
}

function issueText({ path = [], message }: SchemaIssue): string {
  const place = Array.from(path, (step) => String(typeof step === 'object' ? step.key : step)).join(
    '.',
  );
  return place === '' ? message : `${place}: ${message}`;
}

function badValue(bytes: Uint8Array, what: string, cause?: unknown): KeychainError {
  const key = asBuffer(bytes).toString();
  return new KeychainError(
    'BAD_REQUEST',
    `the value of ${JSON.stringify(key)} ${what}`,
    { key },
    cause,
  );
}
