import { authorText } from '../../base/author-text.js';
import { fromMapKey, toMapKey } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { compareKeys } from '../../base/key-order.js';
import { numberText } from '../../base/number-text.js';
import { mergeByKey } from '../../base/sequences.js';
import type { KeyChange } from '../../gen/keychaindb/v1/kv.js';
import type { Author } from '../../gen/keychaindb/v1/log.js';
import type { Comparison, KeyEntry, State, Step } from './undo.js';

/*
 * Who has changed the keys of an undo. `undo --by` takes back the last changes of a key, as long as they are by that author: the key gets
 * the state that the last other author left, or else its past state. If the last change is by another author, the key stays.
 */

/** The changes between the past state and the present one, oldest first. Each call reads them again. */
export type Changes = () => AsyncIterable<KeyChange>;

export interface LastChange {
  readonly revision: number;
  readonly deleted: boolean;
  readonly time: number | undefined;
  readonly author: Author | undefined;
  /** Of the last change by the selected author, and of the last one by anybody else; 0: there is none. */
  readonly own: number;
  readonly other: number;
}

/** Changed keys, and bytes of the values that others left, that are kept in memory. */
const keysMax = 2_000_000;
const valueBytesMax = 512 << 20;

export class LastChanges {
  /** Of all changes, in the order of their first ones. Undefined stands for the changes without a known author. */
  readonly authors: readonly (Author | undefined)[];
  readonly #changes: Changes;
  readonly #byName: ReadonlyMap<string, LastChange>;

  private constructor(
    changes: Changes,
    byName: ReadonlyMap<string, LastChange>,
    authors: LastChanges['authors'],
  ) {
    this.authors = authors;
    this.#changes = changes;
    this.#byName = byName;
  }

  /** @param isSelected true for the author whose changes are taken back */
  static async read(
    changes: Changes,
    isSelected?: (author: Author | undefined) => boolean,
  ): Promise<LastChanges> {
    const byName = new Map<string, LastChange>();
    const authors = new Map<string, Author | undefined>();
    for await (const { key, revision, deleted, time, author: given } of changes()) {
      const name = toMapKey(key);
      const { own = 0, other = 0 } = byName.get(name) ?? {};
      // The changes of one author share one object.
      const id = JSON.stringify(given ?? null);
      if (!authors.has(id)) authors.set(id, given);
      const author = authors.get(id);
      const isOwn = isSelected?.(author) === true;
      byName.set(name, {
        revision,
        deleted,
        time,
        author,
        own: isOwn ? revision : own,
        other: isOwn ? other : revision,
      });
      if (byName.size > keysMax || authors.size > keysMax)
        throw tooLarge(`more than ${keysMax} keys have changed`);
    }
    return new LastChanges(changes, byName, [...authors.values()]);
  }

  /** The change that gave the key of a step its present state; undefined: it is not known. */
  of({ key, expected }: Pick<Step, 'key' | 'expected'>): LastChange | undefined {
    const last = this.#byName.get(toMapKey(key));
    return last !== undefined && (last.deleted ? 0 : last.revision) === expected ? last : undefined;
  }

  has(key: Uint8Array): boolean {
    return this.#byName.has(toMapKey(key));
  }

  all(): Iterable<LastChange> {
    return this.#byName.values();
  }

  /** The keys that the author has changed, and others after that; in order. */
  overwritten(): readonly { readonly key: Uint8Array; readonly last: LastChange }[] {
    return [...this.#byName]
      .filter(([, { own, other }]) => own > 0 && other > own)
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .map(([name, last]) => ({ key: fromMapKey(name), last }));
  }

  /** The comparison that takes back only the changes of the author. */
  async narrow(comparison: Comparison): Promise<Comparison> {
    const past = this.#ownOf(comparison.past, ({ other }) => other === 0);
    const present = this.#ownOf(comparison.present, () => true);
    return { ...comparison, past: merged(past, await this.#leftByOthers()), present };
  }

  async *#ownOf(state: State, isWanted: (last: LastChange) => boolean): AsyncIterable<KeyEntry> {
    for await (const entry of state) {
      const last = this.#byName.get(toMapKey(entry.key));
      if (last !== undefined && last.own > last.other && isWanted(last)) yield entry;
    }
  }

  /** The values that others wrote since the past state, and that the author then replaced; in order. */
  async #leftByOthers(): Promise<readonly KeyEntry[]> {
    let through = 0;
    for (const { own, other } of this.all()) if (own > other) through = Math.max(through, other);
    const entries: KeyEntry[] = [];
    let bytes = 0;
    for await (const { key, value, revision, deleted, lease } of through > 0
      ? this.#changes()
      : []) {
      if (revision > through) break;
      const { own = 0, other = 0 } = this.#byName.get(toMapKey(key)) ?? {};
      if (deleted || revision !== other || own < other) continue;
      bytes += value.length;
      if (bytes > valueBytesMax)
        throw tooLarge(`the values to restore have more than ${valueBytesMax} bytes`);
      entries.push({ key: new Uint8Array(key), value: new Uint8Array(value), revision, lease });
    }
    return entries.sort((a, b) => compareKeys(a.key, b.key));
  }
}

/** Authors that a summary names. */
const namedMax = 5;

/** The authors with the most keys. */
export function summaryOf(changes: Iterable<Pick<LastChange, 'author'>>): string {
  const counts = new Map<string, number>();
  for (const { author } of changes) {
    const name = author === undefined ? 'an unknown author' : authorText(author);
    counts.set(name, (counts.get(name) ?? 0) + 1);
  }
  const named = [...counts]
    .sort(([, a], [, b]) => b - a)
    .slice(0, namedMax)
    .map(([name, keys]) => `${name} (${numberText(keys)})`);
  return [
    ...named,
    ...(counts.size > namedMax ? [`${numberText(counts.size - namedMax)} more`] : []),
  ].join(', ');
}

/** Two sorted lists without a common key, as one. */
async function* merged(state: State, others: readonly KeyEntry[]): AsyncIterable<KeyEntry> {
  for await (const { left, right } of mergeByKey(state, others)) yield (left ?? right) as KeyEntry;
}

function tooLarge(what: string): KeychainError {
  return new KeychainError('REQUEST_TOO_LARGE', `${what}: undo fewer keys, or from a later state`);
}
