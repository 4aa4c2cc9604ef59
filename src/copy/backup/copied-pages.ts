import { toMapKey } from '../../base/bytes.js';
import type { SavedKeys } from '../../gen/keychaindb/v1/backup.js';
import type { KeyChange } from '../../gen/keychaindb/v1/kv.js';

interface Page {
  /** Undefined: the page goes through the last key that there can be. */
  readonly last: Uint8Array | undefined;
  readonly revision: number;
}

/**
 * The pages of keys that a copy has so far. Each page is of its own revision, because clients go on writing. The changes that
 * the copy lacks bring all pages to one revision.
 */
export class CopiedPages {
  readonly #pages: Page[] = [];

  /** @param last of its keys: the page has all keys after the page before, through this one */
  add(last: Uint8Array | undefined, revision: number): void {
    this.#pages.push({ last, revision });
  }

  /** The changes that the pages lack; only the last one of each key. Undefined: there are none. */
  lacking(changes: readonly KeyChange[]): SavedKeys | undefined {
    const lacking = changes.filter(({ key, revision }) => this.#lacks(key, revision));
    if (lacking.length === 0) return undefined;
    const last = [...new Map(lacking.map((change) => [toMapKey(change.key), change])).values()];
    return {
      put: last.filter(({ deleted }) => !deleted),
      deleted: last.filter(({ deleted }) => deleted).map(({ key }) => key),
    };
  }

  /** A change is no part of a page that was read before. Keys that no page has yet will come with the change. */
  #lacks(key: Uint8Array, revision: number): boolean {
    let [low, high] = [0, this.#pages.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      const { last } = this.#pages[middle] ?? {};
      if (last !== undefined && Buffer.compare(last, key) < 0) low = middle + 1;
      else high = middle;
    }
    const page = this.#pages[low];
    return page !== undefined && page.revision < revision;
  }
}
