import { isIn } from '../../model/operations/key-range.js';
import type { WatchedKeys } from '../../model/operations/watch.js';

/** Finds the watches of a key. Ranges that are no prefixes are looked at one by one: few clients watch such ranges. */
export class KeyWatches<Watch extends { readonly keys: WatchedKeys; readonly previous?: boolean }> {
  /** Watches that want previous values. */
  withPrevious = 0;
  readonly #all = new Set<Watch>();
  readonly #keys = new Map<string, Set<Watch>>();
  /** By the length of the prefix. */
  readonly #prefixes = new Map<number, Map<string, Set<Watch>>>();
  readonly #ranges = new Map<string, Set<Watch>>();

  get all(): ReadonlySet<Watch> {
    return this.#all;
  }

  add(watch: Watch): void {
    if (watch.previous === true && !this.#all.has(watch)) this.withPrevious += 1;
    this.#all.add(watch);
    const { keys } = watch;
    if (keys.type === 'key') addTo(this.#keys, keys.name, watch);
    else if (keys.type === 'range') addTo(this.#ranges, nameOf(keys), watch);
    else {
      const { prefix } = keys;
      const sameLength = this.#prefixes.get(prefix.length) ?? new Map<string, Set<Watch>>();
      this.#prefixes.set(prefix.length, sameLength);
      addTo(sameLength, prefix, watch);
    }
  }

  delete(watch: Watch): void {
    if (this.#all.delete(watch) && watch.previous === true) this.withPrevious -= 1;
    const { keys } = watch;
    if (keys.type === 'key') deleteFrom(this.#keys, keys.name, watch);
    else if (keys.type === 'range') deleteFrom(this.#ranges, nameOf(keys), watch);
    else {
      const { prefix } = keys;
      const sameLength = this.#prefixes.get(prefix.length);
      if (sameLength === undefined) return;
      deleteFrom(sameLength, prefix, watch);
      if (sameLength.size === 0) this.#prefixes.delete(prefix.length);
    }
  }

  /**
   * The watches of a key, in sets: those of one set watch the same keys.
   * @param name the key as `toMapKey` gives it
   */
  of(name: string): readonly ReadonlySet<Watch>[] {
    const found: ReadonlySet<Watch>[] = [];
    const ofKey = this.#keys.get(name);
    if (ofKey !== undefined) found.push(ofKey);
    for (const [length, sameLength] of this.#prefixes) {
      const ofPrefix = length <= name.length ? sameLength.get(name.slice(0, length)) : undefined;
      if (ofPrefix !== undefined) found.push(ofPrefix);
    }
    for (const ofRange of this.#ranges.values()) {
      const [first] = ofRange;
      if (first?.keys.type === 'range' && isIn(first.keys, name)) found.push(ofRange);
    }
    return found;
  }
}

function nameOf({ from, to }: WatchedKeys & { readonly type: 'range' }): string {
  return `${from.length} ${from}${to ?? ''}`;
}

function addTo<Watch>(map: Map<string, Set<Watch>>, name: string, watch: Watch): void {
  const found = map.get(name);
  if (found === undefined) map.set(name, new Set([watch]));
  else found.add(watch);
}

function deleteFrom<Watch>(map: Map<string, Set<Watch>>, name: string, watch: Watch): void {
  const found = map.get(name);
  found?.delete(watch);
  if (found?.size === 0) map.delete(name);
}
