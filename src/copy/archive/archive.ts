import { once } from 'node:events';
import { type Cancel, type Clock, waitAtMost } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import type { Random } from '../../base/random.js';
import { RareNotice } from '../../base/rare-notice.js';
import { isData } from './layout.js';
import {
  type ArchiveKeys,
  type ArchiveObject,
  keyIdOf,
  plain,
  sealObject,
  unsealObject,
} from './object-format.js';

export interface StoreCall {
  readonly signal: AbortSignal;
  /** The store calls this when bytes have moved. Only silence times out. */
  readonly progress: () => void;
  /** While this object is absent, a store that can be unmounted writes nothing, and calls nothing absent. */
  readonly marker?: string | undefined;
  /** A listing needs the version of each object. */
  readonly withVersions?: boolean;
}

/** By name, a text that changes when the object does. */
export type Listing = ReadonlyMap<string, string>;

/**
 * A folder or a bucket. The names of folders end with a slash. Calls reject with a KeychainError that holds no credential:
 * NOT_SERVING if another try may succeed. A call that has failed or was aborted may still take effect.
 */
export interface ObjectStore {
  /** Atomic and durable. */
  put(name: string, bytes: Uint8Array, call: StoreCall): Promise<void>;
  /** Undefined: there is no such object. Rejects with `objectRefused` if the failure may concern only this one. */
  get(name: string, call: StoreCall): Promise<Uint8Array | undefined>;
  /** The objects and folders directly in a folder, relative to it. A listed folder may be empty. */
  list(folder: string, call: StoreCall): Promise<Listing>;
  /** Deletes an object or an empty folder, if it exists. */
  delete(name: string, call: StoreCall): Promise<void>;
  close(): void;
}

export interface ArchiveOptions {
  /** For messages. */
  readonly url: string;
  readonly store: ObjectStore;
  readonly keys: ArchiveKeys;
  readonly clock: Clock;
  readonly random: Random;
  /** Of silence within a call. */
  readonly timeoutMs?: number;
  /** Of each call, while the store is unavailable. */
  readonly tries?: number;
  /** Once the store has responded, a call is repeated for this long, however many tries that takes. */
  readonly outageMs?: number;
  /** Says that calls wait for an outage to end. */
  readonly notice?: (text: string) => void;
  readonly marker?: StoreCall['marker'];
  /** Calls that a reader has under way. */
  readonly concurrency?: number;
  /** Ends all calls at once. */
  readonly signal?: AbortSignal;
}

const timeoutMsDefault = 30_000;
const retryMs = { step: 500, max: 5_000 };
/** The kernel takes megabytes at once, and does not say how they leave. So an upload also gets the time that it needs at this rate. */
const uploadBytesPerMsMin = 32;

/** For commands that read: an outage should not waste a long download. */
export const readerOutageMs = 600_000;

/** The objects of an archive. It encrypts and checks them, and gives every call a timeout. */
export class Archive {
  readonly url: string;
  readonly #options: ArchiveOptions;
  readonly #calls = new Set<AbortController>();
  readonly #notice: RareNotice;
  #hasResponded = false;

  constructor(options: ArchiveOptions) {
    this.url = options.url;
    this.#options = options;
    this.#notice = new RareNotice((text) => options.notice?.(text));
    options.signal?.addEventListener('abort', () => this.#abort(), { once: true });
  }

  /** The same store, with other options. */
  with(options: Partial<Omit<ArchiveOptions, 'url' | 'store'>>): Archive {
    return new Archive({ ...this.#options, ...options });
  }

  get clock(): Clock {
    return this.#options.clock;
  }

  get keys(): ArchiveKeys {
    return this.#options.keys;
  }

  /** The first one is that of new objects. */
  get keyIds(): readonly string[] {
    const { keys } = this.#options;
    return keys.size === 0 ? [plain] : [...keys.keys()];
  }

  put(object: ArchiveObject, keys = this.#options.keys): Promise<void> {
    const { store, random } = this.#options;
    const bytes = sealObject(object, keys, random);
    const extraMs = Math.floor(bytes.length / uploadBytesPerMsMin);
    return this.#call((call) => store.put(object.name, bytes, call), extraMs);
  }

  /** Rejects as `unsealObject`, and with CORRUPT if the object is missing, or is data that the store refuses to read. */
  async get(name: string, keys = this.#options.keys): Promise<Uint8Array> {
    return unsealObject(name, await this.#sealed(name), keys);
  }

  /** Returns the id of the object's key. Rejects as `get`. */
  async check(name: string): Promise<string | undefined> {
    const bytes = await this.#sealed(name);
    unsealObject(name, bytes, this.#options.keys);
    return keyIdOf(bytes);
  }

  /** Needs no key. */
  async keyOf(name: string): Promise<string | undefined> {
    return keyIdOf(await this.#sealed(name));
  }

  /** Returns whole names, sorted. @param versions gets the version of each */
  async list(folder: string, versions?: Map<string, string>): Promise<string[]> {
    const withVersions = versions !== undefined;
    const found = await this.#call((call) =>
      this.#options.store.list(folder, { ...call, withVersions }),
    );
    for (const [name, version] of found) versions?.set(folder + name, version);
    return [...found.keys()].sort().map((name) => folder + name);
  }

  delete(name: string): Promise<void> {
    return this.#call((call) => this.#options.store.delete(name, call));
  }

  /** Yields the result for each item in order, while the next ones are being fetched. */
  async *prefetch<Item, Result>(
    items: Iterable<Item> | AsyncIterable<Item>,
    fetch: (item: Item) => Promise<Result>,
  ): AsyncIterable<Result> {
    const { concurrency = 16 } = this.#options;
    const ahead: Promise<Result>[] = [];
    for await (const item of items) {
      const result = fetch(item);
      // The reader gets the error in its turn, unless it stops before.
      result.catch(() => undefined);
      if (ahead.push(result) >= concurrency) yield* ahead.splice(0, 1);
    }
    yield* ahead;
  }

  close(): void {
    this.#abort();
    this.#options.store.close();
  }

  #abort(): void {
    for (const call of this.#calls) call.abort(interrupted());
  }

  async #sealed(name: string): Promise<Uint8Array> {
    const bytes = await this.#call((call) => this.#options.store.get(name, call)).catch(
      (error: unknown) => {
        const { message, metadata } = KeychainError.from(error);
        // A damaged marker counts as absent, which a refused one is not.
        if (metadata['refused'] === undefined || !isData(name)) throw error;
        throw new KeychainError(
          'CORRUPT',
          `the archived object ${name} can't be read: ${message}`,
          { ...metadata, object: name },
        );
      },
    );
    if (bytes !== undefined) return bytes;
    const message = `the archived object ${name} was deleted a moment ago, perhaps by the retention`;
    throw new KeychainError('CORRUPT', message, { object: name, deleted: 'true' });
  }

  async #call<Result>(work: (call: StoreCall) => Promise<Result>, extraMs = 0): Promise<Result> {
    const { clock, tries = 4, timeoutMs = timeoutMsDefault, outageMs = 0 } = this.#options;
    const deadline = clock.monotonic() + outageMs;
    for (let tried = 1; ; tried += 1) {
      try {
        const result = await this.#timed(work, timeoutMs + extraMs);
        this.#hasResponded = true;
        return result;
      } catch (error) {
        const { reason, message, metadata } = KeychainError.from(error);
        const isThere = this.#hasResponded || metadata['busy'] !== undefined;
        const waits = isThere && metadata['refused'] === undefined && clock.monotonic() < deadline;
        if (reason !== 'NOT_SERVING' || (tried >= tries && !waits)) throw error;
        if (tried >= tries)
          this.#notice.say(
            `${message}. Trying again for up to ${outageMs / 1_000} s`,
            clock.monotonic(),
          );
        const pauseMs = Math.min(tried * retryMs.step, retryMs.max);
        await this.#timed(
          ({ signal }) => waitAtMost(clock, pauseMs, once(signal, 'abort')),
          2 * retryMs.max,
        );
      }
    }
  }

  async #timed<Result>(
    work: (call: StoreCall) => Promise<Result>,
    timeoutMs: number,
  ): Promise<Result> {
    const { clock, signal, marker } = this.#options;
    if (signal?.aborted) throw interrupted();
    const call = new AbortController();
    const start = (): Cancel =>
      clock.after(timeoutMs, () => {
        const message = `the archive ${this.url} has not responded within ${Math.ceil(timeoutMs / 100) / 10} s: check its server or mount`;
        call.abort(new KeychainError('NOT_SERVING', message));
      });
    let cancel = start();
    const progress = (): void => {
      cancel();
      if (this.#calls.has(call)) cancel = start();
    };
    this.#calls.add(call);
    try {
      return await new Promise((resolve, reject) => {
        call.signal.addEventListener('abort', () => reject(call.signal.reason));
        work({ signal: call.signal, progress, marker }).then(resolve, reject);
      });
    } finally {
      cancel();
      this.#calls.delete(call);
    }
  }
}

function interrupted(): KeychainError {
  return new KeychainError('SHUTTING_DOWN', 'the call to the archive was interrupted');
}

/** The store responds, but does not hand out one object: a bad sector, a wrong owner, cold storage. */
export function objectRefused({ reason, message }: KeychainError): KeychainError {
  return new KeychainError(reason, message, { refused: 'true' });
}

export function markerMissing(url: string): KeychainError {
  const message = `${url} lacks this cluster's archive, so nothing is written there: check its mount. If it was emptied on purpose, run \`keychaindb archive snapshot --init\``;
  return new KeychainError('NOT_SERVING', message, { marker: 'missing' });
}
