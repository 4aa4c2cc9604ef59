import { type Clock, pause } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import type { Random } from '../base/random.js';
import { type ArchiveKeys, type ArchiveObject, sealObject, unsealObject } from './object-format.js';

/**
 * A folder or a bucket. The names of folders end with a slash. Calls reject with a KeychainError that holds no credential:
 * NOT_SERVING if another try may succeed. A call that has failed or was aborted may still take effect.
 */
export interface ObjectStore {
  /** Atomic and durable. */
  put(name: string, bytes: Uint8Array, signal: AbortSignal): Promise<void>;
  /** Undefined: there is no such object. */
  get(name: string, signal: AbortSignal): Promise<Uint8Array | undefined>;
  /** The objects and folders directly in a folder, relative to it. A listed folder may be empty. */
  list(folder: string, signal: AbortSignal): Promise<string[]>;
  /** Deletes an object or an empty folder, if it exists. */
  delete(name: string, signal: AbortSignal): Promise<void>;
  close(): void;
}

export interface ArchiveOptions {
  /** For messages. */
  readonly url: string;
  readonly store: ObjectStore;
  readonly keys: ArchiveKeys;
  readonly clock: Clock;
  readonly random: Random;
  readonly timeoutMs?: number;
  /** Of each call, while the store is unavailable. */
  readonly tries?: number;
  /** Calls that a reader has under way. */
  readonly concurrency?: number;
  /** Ends all calls at once. */
  readonly signal?: AbortSignal;
}

const timeoutMsDefault = 30_000;
const retryMs = 500;

/** The objects of an archive. It encrypts and checks them, and gives every call a timeout. */
export class Archive {
  readonly url: string;
  readonly #options: ArchiveOptions;
  readonly #calls = new Set<AbortController>();

  constructor(options: ArchiveOptions) {
    this.url = options.url;
    this.#options = options;
    options.signal?.addEventListener('abort', () => this.#abort(), { once: true });
  }

  /** The same store, with other limits. */
  with(limits: Pick<ArchiveOptions, 'tries' | 'concurrency' | 'signal' | 'timeoutMs'>): Archive {
    return new Archive({ ...this.#options, ...limits });
  }

  put(object: ArchiveObject): Promise<void> {
    const { store, keys, random } = this.#options;
    const bytes = sealObject(object, keys, random);
    return this.#call((signal) => store.put(object.name, bytes, signal));
  }

  /** Rejects as `unsealObject`, and with CORRUPT if the object is missing. */
  async get(name: string): Promise<Uint8Array> {
    const { store, keys } = this.#options;
    // The downloads of a reader share one link, which may be slow.
    const bytes = await this.#call((signal) => store.get(name, signal), { timeoutGrowth: 2 });
    if (bytes !== undefined) return unsealObject(name, bytes, keys);
    const message = `the archived object ${name} was deleted a moment ago, perhaps by the retention`;
    throw new KeychainError('CORRUPT', message, { object: name, deleted: 'true' });
  }

  /** Returns whole names, sorted. */
  async list(folder: string): Promise<string[]> {
    const names = await this.#call((signal) => this.#options.store.list(folder, signal));
    return names.sort().map((name) => folder + name);
  }

  delete(name: string): Promise<void> {
    return this.#call((signal) => this.#options.store.delete(name, signal));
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

  async #call<Result>(
    work: (signal: AbortSignal) => Promise<Result>,
    { timeoutGrowth = 1 } = {},
  ): Promise<Result> {
    const { clock, tries = 4, timeoutMs = timeoutMsDefault } = this.#options;
    for (let tried = 1; ; tried += 1) {
      try {
        return await this.#timed(work, timeoutMs * timeoutGrowth ** (tried - 1));
      } catch (error) {
        if (tried >= tries || KeychainError.from(error).reason !== 'NOT_SERVING') throw error;
        await pause(clock, tried * retryMs);
      }
    }
  }

  async #timed<Result>(
    work: (signal: AbortSignal) => Promise<Result>,
    timeoutMs: number,
  ): Promise<Result> {
    const { clock, signal } = this.#options;
    if (signal?.aborted) throw interrupted();
    const call = new AbortController();
    const cancel = clock.after(timeoutMs, () => {
      const message = `the archive ${this.url} has not responded within ${timeoutMs / 1_000} s: check its server or mount`;
      call.abort(new KeychainError('NOT_SERVING', message));
    });
    this.#calls.add(call);
    try {
      return await new Promise((resolve, reject) => {
        call.signal.addEventListener('abort', () => reject(call.signal.reason));
        work(call.signal).then(resolve, reject);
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
