import { Interval, IntervalTree } from '@flatten-js/interval-tree';
import { isIn, type NameRange } from '../../model/operations/key-range.js';
import type { WatchedKeys } from '../../model/operations/watch.js';

/** Finds the watches of a key. */
export class KeyWatches<Watch extends { readonly keys: WatchedKeys; readonly previous?: boolean }> {
  /** Watches that want previous values. */
  withPrevious = 0;
  readonly #all = new Set<Watch>();
  readonly #keys = new Map<string, Set<Watch>>();
  /** By the length of the prefix. */
  readonly #prefixes = new Map<number, Map<string, Set<Watch>>>();
  readonly #ranges = new RangeWatches<Watch>();

  get all(): ReadonlySet<Watch> {
    return this.#all;
  }

  add(watch: Watch): void {
    if (watch.previous === true && !this.#all.has(watch)) this.withPrevious += 1;
    this.#all.add(watch);
    const { keys } = watch;
    if (keys.type === 'key') addTo(this.#keys, keys.name, watch);
    else if (keys.type === 'range') this.#ranges.add(keys, watch);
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
    else if (keys.type === 'range') this.#ranges.delete(keys, watch);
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
    this.#ranges.collect(name, found);
    return found;
  }
}

interface WatchedRange<Watch> {
  readonly range: NameRange;
  readonly watches: Set<Watch>;
}

/** Greater than every name, whose characters are bytes. */
const openEnd = '\u0100';

/** The watches of ranges that are no prefixes, in an interval tree. */
class RangeWatches<Watch> {
  readonly #byName = new Map<string, WatchedRange<Watch>>();
  readonly #tree = new IntervalTree<WatchedRange<Watch>>();

  add(range: NameRange, watch: Watch): void {
    let found = this.#byName.get(nameOf(range));
    if (found === undefined) {
      found = { range, watches: new Set() };
      this.#byName.set(nameOf(range), found);
      this.#tree.insert(intervalOf(range), found);
    }
    found.watches.add(watch);
  }

  delete(range: NameRange, watch: Watch): void {
    const found = this.#byName.get(nameOf(range));
    found?.watches.delete(watch);
    if (found?.watches.size !== 0) return;
    this.#byName.delete(nameOf(range));
    this.#tree.remove(intervalOf(range), found);
  }

  /** Appends the watches of each range that has the key. */
  collect(name: string, found: ReadonlySet<Watch>[]): void {
    if (this.#byName.size === 0) return;
    // The tree includes the end of a range.
    for (const { range, watches } of this.#tree.search(new Interval(name, name)))
      if (isIn(range, name)) found.push(watches);
  }
}

/** A range may end before it begins, and an interval may not. */
function intervalOf({ from, to = openEnd }: NameRange): Interval {
  return new Interval(from, to < from ? from : to);
}

function nameOf({ from, to = openEnd }: NameRange): string {
  return `${from.length} ${from}${to}`;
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
