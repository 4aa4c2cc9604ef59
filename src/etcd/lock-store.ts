import { noBytes } from '../base/bytes.js';
import { deadlineMsMax } from '../base/limits.js';
import type { RequestOf, ResponseOf } from '../data/operation.js';
import { type Transaction, txnRequestOf } from '../data/transaction.js';
import type { RangeResponse, TxnResponse } from '../gen/keychaindb/v1/kv.js';
import type { KeysToRead, KeysToWatch, LockStore } from '../locks/store.js';
import { type WatchedChanges, watchedChanges } from '../retry/watched-changes.js';
import type { Watching } from '../retry/watches.js';
import type { Call } from './call.js';

/** The data as locks need it. A client may wait for a lock much longer than one call may take, so each operation is a call of its own. */
export class CallStore implements LockStore {
  readonly #call: Call;
  readonly #watches: Watching;
  readonly #leftMs: number | undefined;
  /** The newest revision that it has heard of. */
  newest = 0;

  /** @param leftMs milliseconds that each operation may take; undefined: those of a call without a deadline */
  constructor(call: Call, watches: Watching, leftMs?: number) {
    this.#call = call;
    this.#watches = watches;
    this.#leftMs = leftMs;
  }

  /** The same data, with more time for each operation: a late answer of the cluster must not cost a waiting client its place. */
  patient(): CallStore {
    return new CallStore(this.#call, this.#watches, deadlineMsMax);
  }

  txn(transaction: Transaction): Promise<TxnResponse> {
    return this.#run('txn', txnRequestOf(transaction));
  }

  range(keys: KeysToRead): Promise<RangeResponse> {
    const { from = noBytes, to = noBytes, prefix = noBytes, page = noBytes } = keys;
    const { limit = 0, revision = 0, keysOnly = false } = keys;
    return this.#run('range', {
      ...{ from, to, prefix, page, limit, revision, keysOnly },
      ...{ descending: false, count: false, node: '', local: false },
    });
  }

  async *watch({ key, prefix = noBytes, ...options }: KeysToWatch): AsyncGenerator<WatchedChanges> {
    const { revision, puts = true, signal } = options;
    const keys = key === undefined ? { from: noBytes, to: noBytes, prefix } : undefined;
    const filters = { noPuts: !puts, noDeletions: false };
    const { token } = this.#call;
    const start = {
      id: 0,
      token,
      key: key ?? noBytes,
      keys,
      revision,
      previous: false,
      ...filters,
    };
    for await (const told of watchedChanges(this.#watches, start, { signal })) {
      this.newest = Math.max(this.newest, told.revision);
      yield told;
    }
  }

  async #run<V extends 'txn' | 'range'>(verb: V, request: RequestOf<V>): Promise<ResponseOf<V>> {
    const answer = await this.#call.renewed(this.#leftMs).run(verb, request);
    this.newest = Math.max(this.newest, answer.revision);
    return answer;
  }
}
