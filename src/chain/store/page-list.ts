import {
  Cursor,
  entryBytesMax,
  firstByte,
  headBytes,
  Page,
  tally,
  writeHead,
} from './index-page.js';
import type { Figures } from './version-figures.js';

/* The pages of the index in their order. Pages are split, merged and filtered in one way: their entries go into a run, which is cut. */

/** A cut leaves at least a tenth of each page free. */
export const fillMax = 0.9;
/** A page is at least so many times as large as its first key, so that long keys waste little of it. */
const keysOfPageMin = 4;
/** Heap for the objects of a page, and the allocator's records of its bytes. */
const pageOverheadBytes = 400;

/** Entries in the form of a page, but of any length. It is also a chunk of the saved index. */
export class Run {
  readonly page = new Page();
  /** The key of the last entry. */
  #key = Buffer.alloc(0);
  #keyLength = 0;
  readonly #cursor = new Cursor();

  clear(): void {
    this.page.end = 0;
    this.page.countedAt = 0;
    this.#keyLength = 0;
  }

  reserve(bytes: number): void {
    const { page } = this;
    if (page.end + bytes <= page.data.length) return;
    const larger = new Uint8Array(2 * (page.end + bytes));
    larger.set(page.data);
    page.data = larger;
  }

  /** Appends a page as it is. */
  append(page: Page): void {
    if (page.end === 0) return;
    const cursor = this.#open(page);
    cursor.moveTo(0);
    cursor.takeKey();
    this.#add(cursor, cursor.read(), 0);
    this.reserve(page.end - cursor.next);
    this.page.data.set(page.data.subarray(cursor.next, page.end), this.page.end);
    this.page.end += page.end - cursor.next;
    this.#keyOf(page.lastName.length).write(page.lastName, 'latin1');
  }

  /** Calls `edit` for each entry of a page. With `add` it appends versions of that key: none, the one that it has read, or more. */
  appendEdited(page: Page, edit: (entry: Cursor, add: (version: Figures) => void) => void): void {
    const cursor = this.#open(page);
    /** Bytes of the cursor's key that have not changed since the last addition. */
    let unchanged = 0;
    const add = (version: Figures): void => {
      this.#add(cursor, version, unchanged);
      unchanged = cursor.keyLength;
    };
    for (let at = 0; at < page.end; at = cursor.next) {
      cursor.moveTo(at);
      cursor.takeKey();
      cursor.read();
      unchanged = Math.min(unchanged, cursor.shared);
      edit(cursor, add);
    }
  }

  #open(page: Page): Cursor {
    this.page.countedAt = Math.max(this.page.countedAt, page.countedAt);
    this.#cursor.page = page;
    return this.#cursor;
  }

  #add({ key, keyLength }: Cursor, version: Figures, sharedAtLeast: number): void {
    const common = Math.min(keyLength, this.#keyLength);
    const last = this.#keyOf(keyLength);
    let shared = sharedAtLeast;
    while (shared < common && last[shared] === key[shared]) shared += 1;
    const suffixBytes = keyLength - shared;
    this.reserve(suffixBytes + entryBytesMax);
    const { data, end: at } = this.page;
    let to = at + headBytes(shared, suffixBytes);
    for (let from = shared; from < keyLength; from += 1, to += 1) {
      data[to] = key[from] as number;
      last[from] = key[from] as number;
    }
    this.page.end = version.write(data, to);
    writeHead(data, at, firstByte(version, this.page.end - to), shared, suffixBytes);
  }

  #keyOf(length: number): Buffer {
    if (length > this.#key.length) this.#key = Buffer.concat([this.#key], 2 * length);
    this.#keyLength = length;
    return this.#key;
  }
}

export interface Cut {
  /** The place of the first page that the new ones replace, and the number of these. */
  readonly place: number;
  readonly count: number;
  /** The share of each page that is filled. By default, all pages get equal parts. */
  readonly fill?: number | undefined;
  /** Bytes of the run for the first page, in place of its share. */
  readonly firstBytes?: number | undefined;
  readonly each?: (version: Figures) => void;
}

/** Only an empty list has an empty page. Only the numbers of slots move: `splice` takes a millisecond in an array of 100,000 objects. */
export class PageList {
  length = 1;
  /** What the pages take, in the heap and outside. */
  memoryBytes = 0;
  readonly pageBytes: number;
  #slots = new Uint32Array(1);
  readonly #pages: (Page | undefined)[] = [new Page()];
  readonly #freeSlots: number[] = [];
  readonly #cursor = new Cursor();

  constructor(pageBytes: number) {
    this.pageBytes = pageBytes;
  }

  at(place: number): Page {
    return this.#pages[this.#slots[place] as number] as Page;
  }

  /** The place of the page in which `Cursor.seek` ends. */
  search(name: string, revision = Infinity, entry = Infinity): number {
    let low = 0;
    let high = this.length - 1;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const { lastName, lastRevision, lastEntry } = this.at(middle);
      const isAbove = lastRevision > revision || lastEntry > entry;
      if (isAbove ? lastName <= name : lastName < name) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Replaces pages by the entries of a run. Returns the new pages. They reuse the bytes of the old ones, which would be old garbage. */
  replace(run: Page, cut: Cut): readonly Page[] {
    const { place, count } = cut;
    const spare: Uint8Array[] = [];
    for (const slot of this.#slots.subarray(place, place + count)) {
      const page = this.#pages[slot] as Page;
      if (page.data.length === this.pageBytes) spare.push(page.data);
      this.memoryBytes -= page.memoryBytes;
      this.#pages[slot] = undefined;
      this.#freeSlots.push(slot);
    }
    const pages = this.#cut(run, cut, spare);
    if (pages.length === 0 && count === this.length) pages.push(new Page());
    const length = this.length - count + pages.length;
    if (length > this.#slots.length) {
      const slots = new Uint32Array(2 * length);
      slots.set(this.#slots);
      this.#slots = slots;
    }
    if (length !== this.length)
      this.#slots.copyWithin(place + pages.length, place + count, this.length);
    this.length = length;
    for (const [at, page] of pages.entries()) {
      const slot = this.#freeSlots.pop() ?? this.#pages.length;
      this.#pages[slot] = page;
      this.#slots[place + at] = slot;
      this.memoryBytes += page.memoryBytes;
    }
    return pages;
  }

  #cut(run: Page, { place, fill, firstBytes, each }: Cut, spare: Uint8Array[]): Page[] {
    const { pageBytes } = this;
    const share = fill ?? run.end / Math.ceil(run.end / (fillMax * pageBytes)) / pageBytes;
    const cursor = this.#cursor;
    const pages: Page[] = [];
    cursor.page = run;
    for (let at = 0; at < run.end;) {
      cursor.moveTo(at);
      cursor.takeKey();
      const { keyLength, figuresAt } = cursor;
      const entryBytes = headBytes(0, keyLength) + keyLength + cursor.next - figuresAt;
      const units = Math.ceil(Math.max(keysOfPageMin * keyLength, entryBytes) / pageBytes);
      const page = new Page((units === 1 && spare.pop()) || new Uint8Array(units * pageBytes));
      const { data } = page;
      const before = pages.at(-1) ?? (place > 0 ? this.at(place - 1) : undefined);
      page.continues = before?.lastName === cursor.name;
      const keyAt = writeHead(data, 0, run.data[at] as number, 0, keyLength);
      cursor.key.copy(data, keyAt, 0, keyLength);
      const bodyAt = keyAt + keyLength;
      const wanted = (at === 0 ? firstBytes : undefined) ?? share * data.length;
      at = this.#take(page, at + wanted, figuresAt + data.length - bodyAt, each);
      data.set(run.data.subarray(figuresAt, at), bodyAt);
      page.end = bodyAt + at - figuresAt;
      page.memoryBytes = pageOverheadBytes + data.length + page.lastName.length;
      pages.push(page);
    }
    return pages;
  }

  /** Counts the entry at the cursor for a page, and the next ones until one reaches `enough` or would pass `most`. Returns their end. */
  #take(page: Page, enough: number, most: number, each: Cut['each']): number {
    const cursor = this.#cursor;
    const { page: run, version } = cursor;
    let newestRevision = 0;
    let end = 0;
    for (let isNewest = !page.continues; ; isNewest = cursor.isNewest) {
      cursor.read();
      each?.(version);
      page.versions += 1;
      if (isNewest) {
        tally(page, version, 1);
        newestRevision = Math.max(newestRevision, version.revision);
      }
      end = cursor.next;
      if (end >= enough || end === run.end) break;
      cursor.moveTo(end);
      if (cursor.next > most) break;
      cursor.takeKey();
    }
    page.countedAt = Math.min(run.countedAt, newestRevision);
    page.writtenAt = newestRevision;
    page.endsWith(cursor.name, version);
    return end;
  }
}
