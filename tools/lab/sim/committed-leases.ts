import { check } from '../base/check.js';
import type { LeaseChange, LogEntry } from '../revisions/log-entry.js';

/**
 * The leases of clients as the committed entries make them, and the rules that these entries must keep (R25): a key belongs to a lease that
 * exists, and the end of a lease deletes its keys, and no others.
 */
export class CommittedLeases {
  readonly #log: () => readonly LogEntry[];
  /** The keys of each lease. */
  readonly #leases = new Map<string, Set<string>>();
  /** The lease of each key that has one. */
  readonly #owners = new Map<string, string>();
  #read = 0;

  constructor(log: () => readonly LogEntry[]) {
    this.#log = log;
  }

  /** Leases that have not ended. */
  get ids(): readonly string[] {
    return [...this.#leases.keys()];
  }

  keysOf(id: string): readonly string[] {
    return [...(this.#leases.get(id) ?? [])];
  }

  /** Takes in the newest entries, and returns the ends of leases among them. */
  follow(): readonly LeaseChange[] {
    const log = this.#log();
    const ends: LeaseChange[] = [];
    for (; this.#read < log.length; this.#read += 1) {
      const entry = log[this.#read];
      if (entry === undefined) continue;
      this.#apply(entry);
      if (entry.lease !== undefined && entry.lease.change !== 'granted') ends.push(entry.lease);
    }
    return ends;
  }

  #apply({ index, writes, lease }: LogEntry): void {
    if (lease?.change === 'granted') {
      check(!this.#leases.has(lease.id), 'leases', 'a lease is granted once', { index, lease });
      this.#leases.set(lease.id, new Set());
    } else if (lease !== undefined) {
      const keys = [...(this.#leases.get(lease.id) ?? [])].sort();
      const deleted = writes.map(({ key }) => key).sort();
      const facts = { index, lease, keys, deleted };
      check(this.#leases.has(lease.id), 'leases', 'a lease that ends was there', facts);
      check(keys.join() === deleted.join(), 'leases', 'the keys of a lease go with it', facts);
      this.#leases.delete(lease.id);
    }
    for (const { key, lease: owner } of writes) {
      this.#leases.get(this.#owners.get(key) ?? '')?.delete(key);
      this.#owners.delete(key);
      if (owner === undefined) continue;
      const keys = this.#leases.get(owner);
      check(keys !== undefined, 'leases', 'a key belongs to a lease that exists', { index, key });
      keys.add(key);
      this.#owners.set(key, owner);
    }
  }
}
