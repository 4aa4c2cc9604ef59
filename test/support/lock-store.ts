import { noBytes } from '../../src/base/bytes.js';
import { KeychainError } from '../../src/base/errors.js';
import { KeyChange, TxnResult } from '../../src/gen/keychaindb/v1/kv.js';
import type {
  KeysToRead,
  KeysToWatch,
  LockStore,
  SessionLeases,
} from '../../src/model/locks/store.js';
import { noSuchLease } from '../../src/model/operations/lease.js';
import type { Transaction, TxnStep } from '../../src/model/operations/transaction.js';
import type { ManualClock } from './manual-clock.js';

const text = (bytes: string | Uint8Array): string => Buffer.from(bytes as string).toString();

/** A cluster in memory, with all that locks ask for: revisions, leases that end, and watches from any revision on. */
export class MemoryLockStore implements LockStore, SessionLeases {
  readonly #clock: ManualClock;
  readonly #objects = new Map<string, KeyChange>();
  readonly #changes: KeyChange[] = [];
  readonly #leases = new Map<string, { ttlSeconds: number; cancel: () => void }>();
  readonly #readers = new Set<() => void>();
  #revision = 1;
  #nextLease = 0x10;
  /** Watches begun: each costs a request. */
  watches = 0;
  /** How the next transaction ends: without an answer, and applied at once or when the test says so. */
  lost: 'applied' | 'late' | undefined;
  /** The transaction that is still on its way. */
  late: () => void = () => undefined;
  /** No keepalive gets through. */
  isSilent = false;

  constructor(clock: ManualClock) {
    this.#clock = clock;
  }

  get keys(): readonly string[] {
    return [...this.#objects.keys()].sort();
  }

  async txn(transaction: Transaction) {
    const { lost } = this;
    this.lost = undefined;
    if (lost === 'late') {
      this.late = () => {
        try {
          this.#apply(transaction);
        } catch {
          // Refused: nobody waits for the answer.
        }
      };
    } else {
      const answer = this.#apply(transaction);
      if (lost === undefined) return answer;
    }
    throw new KeychainError('OUTCOME_UNKNOWN', 'no answer came in time');
  }

  #apply({ compare = [], success = [], failure = [] }: Transaction) {
    const succeeded = compare.every((comparison) => {
      if (!('key' in comparison && 'createRevision' in comparison)) throw new Error('not here');
      const found = this.#objects.get(text(comparison.key))?.createRevision ?? 0;
      return found === comparison.createRevision;
    });
    const leases = success.map((step) => ('put' in step ? step.lease : undefined));
    if (succeeded && leases.some((id) => id !== undefined && !this.#leases.has(id))) {
      throw noSuchLease();
    }
    const before = this.#revision;
    const results = (succeeded ? success : failure).map((step) => this.#run(step, before + 1));
    this.#wake();
    return { succeeded, revision: this.#revision, results };
  }

  #run(step: TxnStep, revision: number): TxnResult {
    const none = TxnResult.decode(noBytes);
    if ('get' in step) return { ...none, object: this.#objects.get(text(step.get)) };
    if ('delete' in step) this.#delete([text(step.delete)], revision);
    if ('put' in step) {
      const key = text(step.put);
      const { createRevision = revision, version = 0 } = this.#objects.get(key) ?? {};
      this.#change({
        ...KeyChange.decode(noBytes),
        ...{
          key: Buffer.from(key),
          value: Buffer.from('value' in step ? text(step.value) : ''),
          lease: step.lease,
        },
        ...{ revision, createRevision, version: version + 1 },
      });
    }
    return none;
  }

  #delete(keys: readonly string[], revision = this.#revision + 1): void {
    for (const key of keys) {
      if (!this.#objects.has(key)) continue;
      const change = { ...KeyChange.decode(noBytes), key: Buffer.from(key), revision };
      this.#change({ ...change, deleted: true });
    }
    this.#wake();
  }

  #change(change: KeyChange): void {
    const key = text(change.key);
    this.#objects.delete(key);
    if (!change.deleted) this.#objects.set(key, change);
    this.#changes.push(change);
    this.#revision = change.revision;
  }

  #wake(): void {
    for (const wake of this.#readers) wake();
  }

  async range({ prefix, from, revision = this.#revision }: KeysToRead) {
    const state = new Map<string, KeyChange>();
    for (const change of this.#changes.filter((each) => each.revision <= revision)) {
      if (change.deleted) state.delete(text(change.key));
      else state.set(text(change.key), change);
    }
    const isAsked = (key: string): boolean =>
      prefix === undefined ? key === text(from ?? noBytes) : key.startsWith(text(prefix));
    const entries = [...state].filter(([key]) => isAsked(key)).sort(([a], [b]) => (a < b ? -1 : 1));
    return { entries: entries.map(([, entry]) => entry), revision, page: noBytes };
  }

  async *watch({ key, prefix, revision, puts = true, signal }: KeysToWatch) {
    this.watches += 1;
    const isAsked = (change: KeyChange): boolean => {
      const changed = text(change.key);
      const isOurs =
        key === undefined ? changed.startsWith(text(prefix ?? '')) : changed === text(key);
      return isOurs && (puts || change.deleted);
    };
    let next = revision;
    while (signal?.aborted !== true) {
      for (; next <= this.#revision; next += 1) {
        const changes = this.#changes.filter((each) => each.revision === next && isAsked(each));
        if (changes.length > 0) yield { revision: next, changes };
      }
      await new Promise<void>((resolve) => {
        const wake = (): void => {
          this.#readers.delete(wake);
          signal?.removeEventListener('abort', wake);
          resolve();
        };
        this.#readers.add(wake);
        signal?.addEventListener('abort', wake);
      });
    }
  }

  async grant(ttlSeconds: number) {
    const id = String(this.#nextLease);
    this.#nextLease += 1;
    this.#leases.set(id, { ttlSeconds, cancel: () => undefined });
    this.#extend(id);
    return { id };
  }

  async keepAlive(id: string) {
    if (this.isSilent) throw new KeychainError('NOT_SERVING', 'nobody answers');
    return this.#extend(id);
  }

  #extend(id: string): { readonly ttlSeconds: number } {
    const lease = this.#leases.get(id);
    if (lease === undefined) throw noSuchLease();
    lease.cancel();
    // The cluster counts a little longer than its client (R25).
    lease.cancel = this.#clock.after(lease.ttlSeconds * 1_020, () => this.#end(id));
    return lease;
  }

  async revoke(id: string): Promise<void> {
    if (!this.#leases.has(id)) throw noSuchLease();
    this.#end(id);
  }

  #end(id: string): void {
    this.#leases.get(id)?.cancel();
    this.#leases.delete(id);
    this.#delete([...this.#objects].filter(([, { lease }]) => lease === id).map(([key]) => key));
  }
}
