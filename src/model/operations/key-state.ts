import type { DeleteRecord } from '../../gen/keychaindb/v1/log.js';
import type { Claim } from '../auth/claim.js';
import type { TokenTimes } from '../auth/logouts.js';
import type { Users } from '../auth/users.js';
import { isIn, type NameRange, without } from './key-range.js';
import type { KeyValue } from './key-value.js';

export type Entry = readonly [name: string, object: KeyValue];

/**
 * What a decision needs of a key. Without `value` the value may be empty. `presence` is enough to overwrite or delete a key. Only that
 * may find a key whose record is damaged, and it then has version 0.
 */
export type Detail = 'presence' | 'figures' | 'value';

/** The keys of one state, by their names (`toMapKey`). A decision can't wait, so all methods answer at once. */
export interface KeyState {
  /** @param detail by default `figures` */
  find(name: string, detail?: Detail): KeyValue | undefined;
  valueBytes(name: string): number;
  count(range: NameRange): number;
  /** The first keys of a range, in order. Their values may be empty. */
  entries(
    range: NameRange,
    limit: number,
    reverse: boolean,
    detail?: Exclude<Detail, 'value'>,
  ): readonly Entry[];
}

/** Live keys, and the bytes of their records (Q1). */
export interface Size {
  readonly keys: number;
  readonly bytes: number;
}

/** The committed keys of a node. A value that only the disk has reads as empty: the caller must then discard its decision. */
export interface StoredKeys extends KeyState {
  readonly lacksValues: boolean;
  /** Undefined: there is no such key. Like `measure`, it needs no value. */
  recordBytes(name: string): number | undefined;
  measure(range: NameRange): Size;
}

/** The new state of single keys; undefined: the key was deleted. */
export interface Written extends Pick<ReadonlyMap<string, KeyValue | undefined>, 'has' | 'get'> {
  keys(): Iterable<string>;
}

/** A state after further writes: staged entries, the block in the making, or the earlier operations of a transaction. */
export class ChangedState implements KeyState {
  readonly #before: KeyState;
  readonly #written: Written;
  readonly #deleted: readonly NameRange[];

  /** Both collections may change later. @param deleted `written` wins over these ranges */
  constructor(before: KeyState, written: Written, deleted: readonly NameRange[]) {
    this.#before = before;
    this.#written = written;
    this.#deleted = deleted;
  }

  find(name: string, detail?: Detail): KeyValue | undefined {
    if (this.#written.has(name)) return this.#written.get(name);
    return this.#isDeleted(name) ? undefined : this.#before.find(name, detail);
  }

  valueBytes(name: string): number {
    if (this.#written.has(name)) return this.#written.get(name)?.value.length ?? 0;
    return this.#isDeleted(name) ? 0 : this.#before.valueBytes(name);
  }

  count(range: NameRange): number {
    let count = 0;
    for (const part of without(range, this.#deleted)) count += this.#before.count(part);
    for (const name of this.writtenIn(range)) {
      if (this.#written.get(name) !== undefined) count += 1;
      if (!this.#isDeleted(name) && this.#before.find(name, 'presence') !== undefined) count -= 1;
    }
    return count;
  }

  entries(
    range: NameRange,
    limit: number,
    reverse: boolean,
    detail?: Exclude<Detail, 'value'>,
  ): readonly Entry[] {
    const written = this.writtenIn(range);
    if (written.length + this.#deleted.length === 0)
      return this.#before.entries(range, limit, reverse, detail);
    const entries = without(range, this.#deleted)
      .flatMap((part) => this.#before.entries(part, limit + written.length, reverse, detail))
      .filter(([name]) => !this.#written.has(name));
    for (const name of written) {
      const object = this.#written.get(name);
      if (object !== undefined) entries.push([name, object]);
    }
    return entries.sort(([a], [b]) => (a < b === reverse ? 1 : -1)).slice(0, limit);
  }

  writtenIn(range: NameRange): readonly string[] {
    const names: string[] = [];
    for (const name of this.#written.keys()) if (isIn(range, name)) names.push(name);
    return names;
  }

  #isDeleted(name: string): boolean {
    return this.#deleted.length > 0 && this.#deleted.some((range) => isIn(range, name));
  }
}

/** The leases after all entries before a write. */
export interface FoundLeases {
  has(id: string): boolean;
  /** The deletions of all keys that belong to a lease. */
  deletionsOf(id: string): readonly DeleteRecord[];
  /** An id that no lease has, or had. */
  freeId(): string;
}

/** The state that a write is decided on. */
export interface Found {
  readonly keys: KeyState;
  /** Absent: the write was decided before, and not refused. So its leases existed. */
  readonly leases?: FoundLeases;
  /** All users after all entries before. Absent: as for leases. */
  readonly users?: Users;
  /** Absent: as for leases, or the cluster needs no users. */
  readonly claim?: Claim | undefined;
  readonly tokens?: TokenTimes;
  /** Where history begins after all entries before (R20). */
  readonly historyFrom?: () => number;
}
