/*
 * For maps and sets that each request passes through (decision 62). V8 gives such a map a new table again and again, and each table
 * keeps its entries and points to the next table. Once a table is in the old generation, all later tables and their requests
 * survive until a full garbage collection. A copy begins a new line of tables, which die young.
 */

/** The entries of a larger map live long anyway. */
const copiedMax = 4_096;
/** Writes between two copies. A map with more entries waits for as many writes, so that a write copies at most one entry on average. */
const writesMin = 256;

/**
 * Behaves as a `Map`, and now and then replaces its table by a copy. It makes no copy while a loop runs over it. So finish or
 * `return` each iterator, as `for … of` and destructuring do.
 */
export class RenewingMap<Key, Value> implements Iterable<[Key, Value]> {
  /** Not a `#` field, which a deep comparison would not see. */
  private table: Map<Key, Value>;
  #writes = 0;
  #loops = 0;

  constructor(entries?: Iterable<readonly [Key, Value]>) {
    this.table = new Map(entries);
  }

  get size(): number {
    return this.table.size;
  }

  get(key: Key): Value | undefined {
    return this.table.get(key);
  }

  has(key: Key): boolean {
    return this.table.has(key);
  }

  set(key: Key, value: Value): void {
    const { size } = this.table.set(key, value);
    this.#writes += 1;
    if (this.#writes < writesMin || this.#writes < size || size > copiedMax || this.#loops > 0)
      return;
    this.table = new Map(this.table);
    this.#writes = 0;
  }

  delete(key: Key): boolean {
    return this.table.delete(key);
  }

  clear(): void {
    this.table.clear();
  }

  keys(): IterableIterator<Key> {
    return this.#loopOver(this.table.keys());
  }

  values(): IterableIterator<Value> {
    return this.#loopOver(this.table.values());
  }

  [Symbol.iterator](): IterableIterator<[Key, Value]> {
    return this.#loopOver(this.table.entries());
  }

  #loopOver<Item>(items: Iterator<Item>): IterableIterator<Item> {
    this.#loops += 1;
    return new WatchedIterator(items, () => {
      this.#loops -= 1;
    });
  }
}

/** Calls `ended` once, when its loop is over. A generator would do the same more slowly. */
class WatchedIterator<Item> implements IterableIterator<Item> {
  readonly #items: Iterator<Item>;
  #ended: (() => void) | undefined;

  constructor(items: Iterator<Item>, ended: () => void) {
    this.#items = items;
    this.#ended = ended;
  }

  next(): IteratorResult<Item> {
    const result = this.#items.next();
    if (result.done === true) this.return();
    return result;
  }

  return(): IteratorResult<Item> {
    this.#ended?.();
    this.#ended = undefined;
    return { done: true, value: undefined };
  }

  [Symbol.iterator](): this {
    return this;
  }
}

/** A set on a `RenewingMap`. */
export class RenewingSet<Item> implements Iterable<Item> {
  private readonly items = new RenewingMap<Item, true>();

  get size(): number {
    return this.items.size;
  }

  has(item: Item): boolean {
    return this.items.has(item);
  }

  add(item: Item): void {
    this.items.set(item, true);
  }

  delete(item: Item): boolean {
    return this.items.delete(item);
  }

  [Symbol.iterator](): IterableIterator<Item> {
    return this.items.keys();
  }
}
