import { isIn, type NameRange, without } from '../../../model/operations/key-range.js';
import type { KeyState, Size, StoredKeys, Written } from '../../../model/operations/key-state.js';
import { recordBytesOf } from '../../../model/operations/record-bytes.js';
import type { Ledger } from '../../ledger/ledger.js';

/** The writes of the block in the making. */
export interface DraftedWrites {
  readonly written: Written;
  readonly deleted: readonly NameRange[];
}

/** The state on which the head decides one write. */
export interface DecidedState {
  /** The committed keys. */
  readonly stored: StoredKeys;
  /** The same with all staged and drafted writes. */
  readonly keys: KeyState;
}

/** Exact sizes after all staged and drafted writes (Q3). They come from the index, so no value is loaded. */
export class NewestSizes {
  readonly #dirty: Ledger['dirty'];
  readonly #written: Written;
  /** They hide committed keys. */
  readonly #deleted: readonly NameRange[];
  readonly #stored: StoredKeys;
  readonly #keys: KeyState;

  constructor(ledger: Ledger, drafted: DraftedWrites, { stored, keys }: DecidedState) {
    this.#dirty = ledger.dirty;
    this.#written = drafted.written;
    this.#deleted = [...ledger.deletions, ...drafted.deleted];
    this.#stored = stored;
    this.#keys = keys;
  }

  /** Undefined: there is no such key. */
  recordBytes(name: string): number | undefined {
    if (!this.#written.has(name) && !this.#dirty.has(name)) return this.#storedBytes(name);
    const object = this.#keys.find(name);
    return object && recordBytesOf(name.length, object);
  }

  valueBytes(name: string): number {
    return this.#keys.valueBytes(name);
  }

  /** @param uncommitted has each key of the range that a staged or drafted entry writes, once */
  measure(range: NameRange, uncommitted: Iterable<string>): Size {
    let [keys, bytes] = [0, 0];
    for (const part of without(range, this.#deleted)) {
      const stored = this.#stored.measure(part);
      keys += stored.keys;
      bytes += stored.bytes;
    }
    for (const name of uncommitted) {
      if (!isIn(range, name)) continue;
      const [before, after] = [this.#storedBytes(name), this.recordBytes(name)];
      keys += Number(after !== undefined) - Number(before !== undefined);
      bytes += (after ?? 0) - (before ?? 0);
    }
    return { keys, bytes };
  }

  #storedBytes(name: string): number | undefined {
    const isDeleted = this.#deleted.some((range) => isIn(range, name));
    return isDeleted ? undefined : this.#stored.recordBytes(name);
  }
}
