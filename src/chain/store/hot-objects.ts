import type { KeyValue } from '../../data/key-value.js';

/** The object of a key; `found` is undefined if the key is known to be absent. */
export interface Hot {
  readonly found: KeyValue | undefined;
}

interface Kept extends Hot {
  found: KeyValue | undefined;
  bytes: number;
}

/** Bytes of an entry besides its key and value, about: most of them belong to the array of the value. */
const overheadBytes = 480;
/** An object larger than the bound divided by this number would push out too many others. */
const largestPart = 16;
/** A value may keep this many times its own bytes in memory. */
const viewedMax = 1.25;

/**
 * Newest committed objects that were asked for lately, by map key. The cache has two halves: an object that is used moves
 * to the young half. When the young half is full it becomes the old half, and the objects of the previous old half are forgotten.
 * An object here is never older than the store's, since every write to the store calls `update`. Commits that are not stored yet
 * are looked up before this cache.
 */
export class HotObjects {
  readonly #bytesMax: number;
  #young = new Map<string, Kept>();
  #youngBytes = 0;
  #old = new Map<string, Kept>();
  #oldBytes = 0;
  hits = 0;
  misses = 0;

  /** @param bytesMax 0: nothing is kept */
  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** Bytes of keys and values, about. */
  get bytes(): number {
    return this.#youngBytes + this.#oldBytes;
  }

  find(key: string): Hot | undefined {
    const young = this.#young.get(key);
    if (young !== undefined) {
      this.hits += 1;
      return young;
    }
    const old = this.#old.get(key);
    if (old === undefined) {
      this.misses += 1;
      return undefined;
    }
    this.hits += 1;
    this.#old.delete(key);
    this.#oldBytes -= old.bytes;
    this.#add(key, old);
    return old;
  }

  /** @param found the newest committed object; its value is copied if it is a view of much more, e.g. of a block */
  keep(key: string, found: KeyValue | undefined): void {
    if (this.#bytesMax === 0) return;
    this.#drop(key);
    const bytes = bytesOf(key, found);
    if (bytes * largestPart > this.#bytesMax) return;
    this.#add(key, { found: found === undefined ? undefined : alone(found), bytes });
  }

  /** Replaces the object of a cached key. A write adds no key, because that key would push out keys that requests use. */
  update(key: string, found: KeyValue | undefined): void {
    const young = this.#young.get(key);
    const bytes = bytesOf(key, found);
    if (young !== undefined && bytes <= young.bytes) {
      this.#youngBytes -= young.bytes - bytes;
      young.bytes = bytes;
      young.found = found && alone(found);
    } else if (young !== undefined || this.#old.has(key)) this.keep(key, found);
  }

  clear(): void {
    this.#young.clear();
    this.#old.clear();
    this.#youngBytes = 0;
    this.#oldBytes = 0;
  }

  #drop(key: string): void {
    this.#youngBytes -= this.#young.get(key)?.bytes ?? 0;
    this.#oldBytes -= this.#old.get(key)?.bytes ?? 0;
    this.#young.delete(key);
    this.#old.delete(key);
  }

  #add(key: string, kept: Kept): void {
    this.#young.set(key, kept);
    this.#youngBytes += kept.bytes;
    if (this.#youngBytes * 2 <= this.#bytesMax) return;
    this.#old = this.#young;
    this.#oldBytes = this.#youngBytes;
    this.#young = new Map();
    this.#youngBytes = 0;
  }
}

function bytesOf(key: string, found: KeyValue | undefined): number {
  return overheadBytes + key.length + (found?.value.length ?? 0);
}

/** The object, with a copy of its value if the value would keep much more than itself in memory. */
function alone(found: KeyValue): KeyValue {
  const { value } = found;
  if (value.buffer.byteLength <= viewedMax * value.length) return found;
  return { ...found, value: new Uint8Array(value) };
}
