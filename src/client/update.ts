import { equalBytes, toMapKey } from '../base/bytes.js';
import type { Clock } from '../base/clock.js';
import { badRequest, KeychainError } from '../base/errors.js';
import type { Random } from '../base/random.js';
import type { TxnObject } from '../gen/keychaindb/v1/kv.js';
import { bytesOf, type Key, type TxnStep } from '../model/operations/transaction.js';
import { pauseUnless, unlessAborted } from './cancellation.js';
import type { KeychainClient, OperationOptions, UpdateOptions } from './keychain-client.js';

/** Turns the keys and values of an application into bytes, and back. All methods throw or reject with BAD_REQUEST. */
export interface Codec {
  keyOf(name: unknown): Uint8Array;
  encode(value: unknown, key: Uint8Array): Promise<Uint8Array>;
  decode(bytes: Uint8Array, key: Uint8Array): Promise<unknown>;
}

export const rawCodec: Codec = {
  keyOf: (key) => bytesOf(key as Key, 'key'),
  encode: async (value) => bytesOf(value as Key, 'value'),
  // A copy, so that a change in place is seen as a change.
  decode: async (bytes) => Buffer.from(bytes),
};

export interface UpdatesParts {
  readonly store: Pick<KeychainClient, 'get' | 'txn'>;
  readonly clock: Clock;
  readonly random: Random;
  timeoutOf(options: OperationOptions): number;
}

interface Update {
  readonly codec: Codec;
  readonly keys: readonly Uint8Array[];
  readonly options: UpdateOptions;
  change(values: readonly unknown[]): unknown;
}

/** Read, change, and write if nobody else has: optimistic concurrency. Only a certain conflict is retried, so an update runs at most once. */
export class Updates {
  readonly #parts: UpdatesParts;
  /** By keys: the last of this client's updates that had a conflict. They retry in turn, or n of them would need n² attempts. */
  readonly #retrying = new Map<string, Promise<unknown>>();

  constructor(parts: UpdatesParts) {
    this.#parts = parts;
  }

  /** The method `update` of a client or a view. Their types say what goes in and out. */
  methodFor(
    codec: Codec,
  ): (names: unknown, change: unknown, options?: UpdateOptions) => Promise<never> {
    return async (names, given, options = {}) => {
      if (typeof given !== 'function') throw badRequest('change', 'change is not a function');
      const isMany = Array.isArray(names);
      const keys = (isMany ? names : [names]).map(codec.keyOf);
      if (new Set(keys.map(toMapKey)).size < keys.length)
        throw badRequest('keys', 'a key is named twice');
      const change: Update['change'] = async (values) =>
        isMany ? given(values) : [await given(values[0])];
      const update = { codec, keys, change, options };
      const values = (await this.#attempt(update)) ?? (await this.#retryInTurn(update));
      return (isMany ? values : values[0]) as never;
    };
  }

  async #retryInTurn(update: Update): Promise<readonly unknown[]> {
    const name = update.keys.map(toMapKey).sort().join();
    const before = this.#retrying.get(name)?.catch(() => undefined);
    const own = unlessAborted(update.options.signal, async () => before).then(() =>
      this.#retry(update),
    );
    this.#retrying.set(name, own);
    return own.finally(() => this.#retrying.get(name) === own && this.#retrying.delete(name));
  }

  async #retry(update: Update): Promise<readonly unknown[]> {
    const { clock, random, timeoutOf } = this.#parts;
    const timeoutMs = timeoutOf(update.options);
    const deadline = clock.monotonic() + timeoutMs;
    do {
      const beganAt = clock.monotonic();
      const values = await this.#attempt(update);
      if (values !== undefined) return values;
      // A pause that grew would let a busy rival win each time.
      const pauseMs = random.float() * (clock.monotonic() - beganAt);
      await pauseUnless(clock, pauseMs, update.options.signal);
    } while (clock.monotonic() < deadline);
    const message = `others kept changing the keys for ${timeoutMs} ms; nothing was applied: raise timeoutMs, or take a lock`;
    throw new KeychainError('CONDITION_FAILED', message);
  }

  /** Undefined: a key has changed meanwhile. */
  async #attempt({
    codec,
    keys,
    change,
    options,
  }: Update): Promise<readonly unknown[] | undefined> {
    const found = await this.#read(keys, options);
    const present = await Promise.all(
      keys.map((key, at) => found[at] && codec.decode(found[at].value, key)),
    );
    const values = await unlessAborted(options.signal, async () => change(present));
    if (!Array.isArray(values) || values.length !== keys.length) {
      throw badRequest(
        'change',
        `change must return an array with ${keys.length} values, one for each key`,
      );
    }
    const steps = keys.map(async (key, at): Promise<TxnStep[]> => {
      const old = found[at];
      if (values[at] === undefined) return old ? [{ delete: key }] : [];
      const value = await codec.encode(values[at], key);
      return old && equalBytes(old.value, value)
        ? []
        : [{ put: key, value, keepLease: old?.lease !== undefined }];
    });
    const compare = keys.map((key, at) => ({ key, revision: found[at]?.revision ?? 0 }));
    const txn = { compare, success: (await Promise.all(steps)).flat() };
    const { succeeded, results } = await this.#parts.store.txn(
      { compare: options.compare ?? [], success: [{ txn }] },
      options,
    );
    if (!succeeded)
      throw new KeychainError(
        'CONDITION_FAILED',
        'a comparison in `compare` does not hold; nothing was applied',
      );
    return results[0]?.txn?.succeeded ? values : undefined;
  }

  /** The keys as of one revision. */
  async #read(
    keys: readonly Uint8Array[],
    options: OperationOptions,
  ): Promise<readonly (TxnObject | undefined)[]> {
    const { store } = this.#parts;
    if (keys.length <= 1) return Promise.all(keys.map((key) => store.get(key, options)));
    const { results } = await store.txn({ success: keys.map((get) => ({ get })) }, options);
    return results.map(({ object }) => object);
  }
}
