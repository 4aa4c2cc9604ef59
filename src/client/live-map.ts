import { isDeepStrictEqual } from 'node:util';
import { noBytes } from '../base/bytes.js';
import type { Cancel, Clock } from '../base/clock.js';
import { badRequest, KeychainError } from '../base/errors.js';
import type { Random } from '../base/random.js';
import { onAbort } from '../base/signals.js';
import type { RangeEntry } from '../gen/keychaindb/v1/kv.js';
import { Backoff } from '../rpc/retry/backoff.js';
import { meanings } from '../rpc/retry/retry.js';
import { cancelled, clientClosed, pauseUnless } from './cancellation.js';
import { withCallerStack, withStack } from './checked-methods.js';
import type {
  KeychainClient,
  LiveMap,
  OperationOptions,
  Truthy,
  UntilOptions,
} from './keychain-client.js';
import { checkOptions } from './options.js';
import type { ClientWatch, Watches } from './watches.js';

/*
 * A live map lists its keys at one revision, and watches from the next one. It decodes a whole revision, or a whole list, before it
 * changes, and then changes within one turn. So an application sees only states that the store has had.
 *
 * Silence does not show that nothing has changed. So the map asks its watch for progress (R24): the answer names a revision that is at
 * least that of every write acknowledged before the question. When the map has reached it, the map was current at the time of the question.
 */

export interface LiveParts {
  readonly store: Pick<KeychainClient, 'range'>;
  readonly watches: Pick<Watches, 'open'>;
  readonly clock: Clock;
  readonly random: Random;
  /** Aborted when the client is closed. */
  readonly closed: AbortSignal;
  timeoutOf(options: OperationOptions): number;
}

interface Decoder<Value> {
  readonly prefix: Uint8Array;
  nameOf(key: Uint8Array): string;
  decode(bytes: Uint8Array, key: Uint8Array): Promise<Value>;
}

/** The new state of a key; undefined: it is deleted. */
type Decoded<Value> =
  { readonly revision: number; readonly value: Value | KeychainError } | undefined;

interface Question {
  /** Monotonic milliseconds. */
  readonly askedAt: number;
  /** Calls of `sync` from before the question. */
  readonly waiters: readonly (() => void)[];
  revision: number;
}

/** Milliseconds between two questions, and for which an answer keeps the map current. */
const askMs = 1_000;
export const currentMs = 3_000;
/** Node runs a longer timer at once. */
const timerMsMax = 2 ** 31 - 1;

export class FollowingMap<Value> extends Map<string, Value> implements LiveMap<Value> {
  revision = 0;
  readonly invalid = new Map<string, KeychainError>();
  readonly #parts: LiveParts;
  readonly #decoder: Decoder<Value>;
  /** Of the newest write of each key, valid or not. */
  readonly #revisions = new Map<string, number>();
  readonly #listeners = new Set<(keys: readonly string[]) => void>();
  readonly #waiters = new Set<() => void>();
  readonly #over = new AbortController();
  readonly #backoff = new Backoff();
  #watch: ClientWatch | undefined;
  #question: Question | undefined;
  #currentAt = Number.NEGATIVE_INFINITY;
  /** What the listeners know. */
  #wasBehind = false;
  #cancelTick: Cancel = () => undefined;

  /** Rejects if the first list fails. */
  static async open<Value>(
    parts: LiveParts,
    decoder: Decoder<Value>,
    options: OperationOptions,
  ): Promise<LiveMap<Value>> {
    const map = new FollowingMap(parts, decoder);
    await map.#load(options);
    map.#tick();
    onAbort(
      map.signal,
      onAbort(parts.closed, () => map.#end(clientClosed())),
    );
    onAbort(
      map.signal,
      onAbort(options.signal, () => map.close()),
    );
    void map.#run({ timeoutMs: parts.timeoutOf(options), signal: map.signal });
    return map;
  }

  private constructor(parts: LiveParts, decoder: Decoder<Value>) {
    super();
    this.#parts = parts;
    this.#decoder = decoder;
  }

  get isBehind(): boolean {
    return this.signal.aborted || this.#parts.clock.monotonic() - this.#currentAt > currentMs;
  }

  get signal(): AbortSignal {
    return this.#over.signal;
  }

  override get(key: string): Value | undefined {
    if (this.invalid.has(key)) throw withStack(this.invalid.get(key));
    return super.get(key);
  }

  onChange(listener: (keys: readonly string[]) => void): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  async sync(options: OperationOptions = {}): Promise<void> {
    const { clock, timeoutOf } = this.#parts;
    const synced = new AbortController();
    const waiter = (): void => synced.abort();
    this.#waiters.add(waiter);
    this.#ask();
    await pauseUnless(clock, timeoutOf(options), synced.signal, options.signal, this.signal);
    this.#waiters.delete(waiter);
    if (synced.signal.aborted) return;
    const late = new KeychainError(
      'DEADLINE',
      `the map did not catch up in time: it is at revision ${this.revision}`,
    );
    throw withStack(
      this.signal.reason ?? (options.signal?.aborted ? cancelled(options.signal) : late),
    );
  }

  until<Found>(
    condition: (map: LiveMap<Value>) => Found,
    options: UntilOptions = {},
  ): Promise<Truthy<Found>> {
    return withCallerStack(() => this.#until(condition, options));
  }

  /** The condition runs within each change, so it misses no state that the map has had. */
  async #until<Found>(
    condition: (map: LiveMap<Value>) => Found,
    options: UntilOptions,
  ): Promise<Truthy<Found>> {
    if (typeof condition !== 'function')
      throw badRequest('condition', 'condition is not a function');
    checkOptions(options, ['timeoutMs', 'signal'], 'until');
    const { timeoutMs, signal } = options;
    if (signal?.aborted) throw cancelled(signal);
    const cancels: Cancel[] = [];
    return new Promise<Truthy<Found>>((resolve, reject) => {
      const check = (): void => {
        try {
          this.signal.throwIfAborted();
          const found = condition(this);
          if (found instanceof Promise)
            throw badRequest('condition', 'condition returns a promise: it must not be async');
          if (found) resolve(found as Truthy<Found>);
        } catch (error) {
          reject(error);
        }
      };
      const late = (): void =>
        reject(new KeychainError('DEADLINE', `the condition did not hold within ${timeoutMs} ms`));
      cancels.push(
        this.onChange(check),
        onAbort(this.signal, check),
        onAbort(signal, () => reject(cancelled(signal))),
      );
      const waitMs = Number(timeoutMs ?? Number.POSITIVE_INFINITY);
      if (waitMs <= timerMsMax) cancels.push(this.#parts.clock.after(Math.max(0, waitMs), late));
      check();
    }).finally(() => {
      for (const cancel of cancels) cancel();
    });
  }

  close(): void {
    this.#end(new KeychainError('CANCELLED', 'the live map was closed'));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.close();
  }

  async #run(options: OperationOptions): Promise<void> {
    const { clock, random } = this.#parts;
    for (let isLoaded = true; !this.signal.aborted; isLoaded = false) {
      try {
        if (!isLoaded) await this.#load(options);
        await this.#follow();
      } catch (thrown) {
        const error = KeychainError.from(thrown);
        if (error.reason !== 'COMPACTED' && !meanings[error.reason].retry) return this.#end(error);
      }
      this.#watch = undefined;
      this.#question = undefined;
      this.#currentAt = Number.NEGATIVE_INFINITY;
      this.#notify([]);
      await pauseUnless(clock, this.#backoff.next(random), this.signal);
    }
  }

  /** Keys that have not changed keep their objects. A revision alone does not tell: another cluster may be at these addresses now. */
  async #load(options: OperationOptions): Promise<void> {
    const askedAt = this.#parts.clock.monotonic();
    const { entries, revision } = await this.#list(options);
    const changes = new Map<string, Decoded<Value>>(
      Array.from(this.#revisions.keys(), (name) => [name, undefined]),
    );
    for (const entry of entries) {
      const name = this.#decoder.nameOf(entry.key);
      const decoded = await this.#decode(entry);
      const isEqual = isDeepStrictEqual(decoded?.value, this.invalid.get(name) ?? this.get(name));
      if (isEqual && this.#revisions.get(name) === entry.revision) changes.delete(name);
      else changes.set(name, decoded);
    }
    this.#currentAt = askedAt;
    this.#apply(changes, revision);
  }

  /** Starts again if a compaction comes between two pages. */
  async #list(options: OperationOptions): Promise<{ entries: RangeEntry[]; revision: number }> {
    const { prefix } = this.#decoder;
    let entries: RangeEntry[] = [];
    for (let page: Uint8Array = noBytes; ;) {
      try {
        const answer = await this.#parts.store.range({ ...options, local: false, prefix, page });
        entries.push(...answer.entries);
        if (answer.page.length === 0) return { entries, revision: answer.revision };
        page = answer.page;
      } catch (thrown) {
        if (KeychainError.from(thrown).reason !== 'COMPACTED' || page.length === 0) throw thrown;
        [entries, page] = [[], noBytes];
      }
    }
  }

  async #follow(): Promise<void> {
    const { prefix } = this.#decoder;
    this.#watch = this.#parts.watches.open({
      prefix,
      revision: this.revision + 1,
      progress: true,
      signal: this.signal,
    });
    this.#ask();
    for await (const { changes, revision } of this.#watch) {
      const decoded = new Map<string, Decoded<Value>>();
      for (const change of changes) {
        decoded.set(
          this.#decoder.nameOf(change.key),
          change.deleted ? undefined : await this.#decode(change),
        );
      }
      this.#backoff.reset();
      // The node of the watch may lag behind the one that answered the list.
      this.#apply(decoded, Math.max(revision, this.revision));
    }
  }

  async #decode({
    key,
    value,
    revision,
  }: Pick<RangeEntry, 'key' | 'value' | 'revision'>): Promise<Decoded<Value>> {
    return { revision, value: await this.#decoder.decode(value, key).catch(KeychainError.from) };
  }

  #apply(changes: ReadonlyMap<string, Decoded<Value>>, revision: number): void {
    if (this.signal.aborted) return;
    for (const [name, next] of changes) {
      this.invalid.delete(name);
      if (next === undefined) this.#revisions.delete(name);
      else this.#revisions.set(name, next.revision);
      if (next === undefined || next.value instanceof KeychainError) this.delete(name);
      else this.set(name, next.value);
      if (next?.value instanceof KeychainError) this.invalid.set(name, next.value);
    }
    this.revision = revision;
    this.#settleQuestion();
    this.#notify([...changes.keys()]);
  }

  /** One question is open at a time. */
  #ask(): void {
    if (this.#watch === undefined || this.#question !== undefined) return;
    const question = {
      askedAt: this.#parts.clock.monotonic(),
      waiters: [...this.#waiters],
      revision: Number.POSITIVE_INFINITY,
    };
    this.#question = question;
    this.#watch.askProgress((revision) => {
      question.revision = revision;
    });
  }

  #settleQuestion(): void {
    const question = this.#question;
    if (question === undefined || question.revision > this.revision) return;
    this.#question = undefined;
    this.#currentAt = question.askedAt;
    // After an outage the answer is to an old question. `sync` then waits for the next one, and so leaves a map that is current.
    for (const waiter of this.isBehind ? [] : question.waiters) {
      this.#waiters.delete(waiter);
      waiter();
    }
    if (this.#waiters.size > 0 || this.isBehind) this.#ask();
  }

  #tick(): void {
    this.#cancelTick = this.#parts.clock.after(askMs, () => this.#tick());
    this.#ask();
    this.#notify([]);
  }

  #notify(keys: readonly string[]): void {
    if (keys.length === 0 && this.isBehind === this.#wasBehind) return;
    this.#wasBehind = this.isBehind;
    for (const listener of [...this.#listeners]) {
      try {
        listener(keys);
      } catch (error) {
        // As in an EventTarget: the error is uncaught, and stops neither the map nor other listeners.
        queueMicrotask(() => {
          throw error;
        });
      }
    }
  }

  #end(reason: KeychainError): void {
    this.#cancelTick();
    this.#over.abort(reason);
    this.#notify([]);
  }
}
