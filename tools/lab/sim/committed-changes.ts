import type { LogEntry } from '../revisions/log-entry.js';
import type { FoundObject } from '../revisions/operation.js';
import { nextObject } from '../revisions/states.js';

/** An object, and the lease that its key belongs to. */
export interface LeasedObject extends FoundObject {
  readonly lease: string | undefined;
}

/** The state that a committed entry gave a key. Undefined objects: the key was absent. */
export interface CommittedChange {
  readonly revision: number;
  readonly key: string;
  readonly object: LeasedObject | undefined;
  readonly previous: LeasedObject | undefined;
}

/** Every committed change of a key, in order: the witness for watches. It follows the log of the ghost. */
export class CommittedChanges {
  readonly #log: () => readonly LogEntry[];
  readonly #all: CommittedChange[] = [];
  readonly #objects = new Map<string, LeasedObject>();
  #read = 0;
  #historyFrom = 0;
  #changesFrom = 0;

  constructor(log: () => readonly LogEntry[]) {
    this.#log = log;
  }

  /** Older states need not be readable any more. */
  get historyFrom(): number {
    this.#follow();
    return this.#historyFrom;
  }

  /**
   * Watches need not begin before this revision. It is where history begins, or the next one: if the newest entries change no key, a
   * full log makes history begin at the newest revision, and loses the entry that made it.
   */
  get changesFrom(): number {
    this.#follow();
    return this.#changesFrom;
  }

  /** The changes from one revision through another one. */
  between(from: number, through: number): readonly CommittedChange[] {
    this.#follow();
    const all = this.#all;
    // Most callers need only the newest ones.
    const before = all.findLastIndex(({ revision }) => revision < from);
    return all.slice(before + 1).filter(({ revision }) => revision <= through);
  }

  #follow(): void {
    const log = this.#log();
    for (; this.#read < log.length; this.#read += 1) {
      const entry = log[this.#read];
      if (entry !== undefined) this.#apply(entry);
    }
  }

  #apply(entry: LogEntry): void {
    // Entries of 0.1.0 have no revision: it is their index (R19). 0.1.0 keeps no history.
    const { index, revision = index, writes, historyFrom = 0 } = entry;
    const from = entry.revision === undefined ? index : historyFrom;
    this.#historyFrom = Math.max(this.#historyFrom, from);
    this.#changesFrom = Math.max(this.#changesFrom, from === revision ? from + 1 : from);
    for (const { key, value, isFirst = false, lease } of writes) {
      const previous = this.#objects.get(key);
      if (value === undefined) {
        this.#objects.delete(key);
        if (previous === undefined) continue;
        this.#all.push({ revision, key, object: undefined, previous });
        continue;
      }
      const object = { ...nextObject(isFirst ? undefined : previous, value, revision), lease };
      this.#objects.set(key, object);
      this.#all.push({ revision, key, object, previous });
    }
  }
}
