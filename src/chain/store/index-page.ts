import { allocate, noBytes } from '../../base/bytes.js';
import { Figures, FiguresReader, figuresBytesMax } from './version-figures.js';

/*
 * A page of the index: entries in a row, each one version. They are ordered by key, and the versions of a key newest first. An entry
 * stores only the suffix of its key that it does not share with the entry before, so an older version has no suffix:
 *
 *   length of the figures, + 0x80 with a lease   shared bytes   length of the suffix   suffix   figures
 *
 * The three numbers have a byte each. If one is too large, 0xff follows the first byte, and the other two have three bytes each.
 */

const leaseFlag = 0x80;
const longMark = 0xff;
const shortHeadBytes = 3;
const longHeadBytes = 8;

/** The most that an insertion adds to a page besides the suffix of its key. The head of the next entry may grow, too. */
export const entryBytesMax = 2 * longHeadBytes + figuresBytesMax;

/** Figures of the keys that exist in the newest state. */
export interface Tally {
  keys: number;
  /** Of their records. */
  bytes: number;
  /** The sum of the entries that wrote them, modulo 2^32. A start checks by it that no record is missing. */
  entrySum: number;
}

/** Adds a version to a tally, or takes it out. */
export function tally(of: Tally, version: Figures, sign: 1 | -1): void {
  if (!version.exists) return;
  of.keys += sign;
  of.bytes += sign * version.bytes;
  of.entrySum = (of.entrySum + sign * (version.entry >>> 0)) >>> 0;
}

/** The tally of a page counts the keys whose newest version it has. */
export class Page implements Tally {
  data: Uint8Array;
  end = 0;
  keys = 0;
  bytes = 0;
  entrySum = 0;
  versions = 0;
  /** What the page takes, in the heap and outside. */
  memoryBytes = 0;
  /** No key of the tally was created or deleted after this revision. */
  countedAt = 0;
  /** No key of the tally was written after this revision. */
  writtenAt = 0;
  /** The first entry is an older version of the last key of the page before. */
  continues = false;
  /** Of the last entry. */
  lastName = '';
  lastRevision = 0;
  lastEntry = 0;
  /** A deletion of all its keys that the entries don't show yet. The tally shows it. */
  deletion: Figures | undefined = undefined;

  constructor(data: Uint8Array = noBytes) {
    this.data = data;
  }

  endsWith(name: string, { revision, entry }: Figures): void {
    this.lastName = name;
    this.lastRevision = revision;
    this.lastEntry = entry;
  }
}

/** The entry at which a scan stands. The next step overwrites all of it, so a visitor copies what it keeps. */
export interface Visited {
  /** The key is the first `keyLength` bytes. */
  readonly key: Uint8Array;
  readonly keyLength: number;
  /** Makes a string of the key, as `toMapKey` does. */
  readonly name: string;
  readonly version: Figures;
}

/** Stands at one entry of a page. It decodes only the head; `takeKey` and `read` do the rest. */
export class Cursor implements Visited {
  page = new Page();
  /** Offsets of the entry, of its parts, and of the next entry. */
  at = 0;
  suffixAt = 0;
  figuresAt = 0;
  next = 0;
  shared = 0;
  key: Buffer = allocate(128);
  keyLength = 0;
  readonly version = new Figures();
  /** After `seek`: the bytes that the name shares with the entry before the cursor, and with the one at it. */
  sharedBefore = 0;
  sharedAfter = 0;
  readonly #reader = new FiguresReader();

  get name(): string {
    return this.key.toString('latin1', 0, this.keyLength);
  }

  /** Is this the newest version of its key? */
  get isNewest(): boolean {
    return this.at === 0 ? !this.page.continues : this.figuresAt > this.suffixAt;
  }

  moveTo(at: number): void {
    const { data } = this.page;
    let shared = data[at + 1] as number;
    let suffixAt = at + shortHeadBytes;
    let suffixBytes = data[at + 2] as number;
    if (shared === longMark) {
      shared = uint24At(data, at + 2);
      suffixBytes = uint24At(data, at + 5);
      suffixAt = at + longHeadBytes;
    }
    this.at = at;
    this.shared = shared;
    this.suffixAt = suffixAt;
    this.figuresAt = suffixAt + suffixBytes;
    this.next = suffixAt + suffixBytes + ((data[at] as number) & ~leaseFlag);
  }

  read(into = this.version): Figures {
    const hasLease = (this.page.data[this.at] as number) >= leaseFlag;
    return this.#figures().read(into, this.next, hasLease);
  }

  /** `key` must hold the key of the entry before, as far as it is shared. */
  takeKey(): void {
    const { suffixAt, figuresAt, shared } = this;
    const { data } = this.page;
    const key = this.#keyOf(shared + figuresAt - suffixAt);
    for (let from = suffixAt, to = shared; from < figuresAt;) key[to++] = data[from++] as number;
  }

  /** Moves to one of the offsets, which are those of all entries from the first one on, and collects its key from the earlier entries. */
  takeKeyAt(offsets: readonly number[], place: number): void {
    this.moveTo(offsets[place] as number);
    this.takeKey();
    const { key, page } = this;
    for (let missing = this.shared, earlier = place - 1; missing > 0; earlier -= 1) {
      this.moveTo(offsets[earlier] as number);
      const { shared, suffixAt } = this;
      for (; missing > shared; missing -= 1)
        key[missing - 1] = page.data[suffixAt + missing - 1 - shared] as number;
    }
    this.moveTo(offsets[place] as number);
  }

  /** After a `seek` of this name, prepares `takeKey`. */
  takePrefix(name: string): void {
    const key = this.#keyOf(this.sharedBefore);
    for (let at = 0; at < this.sharedBefore; at += 1) key[at] = name.charCodeAt(at);
  }

  /**
   * Moves to the newest version of a key that is not above a revision and an entry. Without one, returns false and moves to the first
   * later key, or to the end of the page. No key is decoded.
   */
  seek(page: Page, name: string, revision: number, entry: number): boolean {
    const { data, end } = page;
    this.page = page;
    let matched = 0;
    for (let at = 0; at < end; at = this.next) {
      // An entry that shares more with its predecessor than the name does lies before the name, too. Most entries end here.
      for (let shared = data[at + 1] as number; shared > matched && shared !== longMark;) {
        at += shortHeadBytes + (data[at + 2] as number) + ((data[at] as number) & ~leaseFlag);
        shared = at < end ? (data[at + 1] as number) : 0;
      }
      if (at === end) break;
      this.moveTo(at);
      const { shared } = this;
      if (shared > matched) continue;
      const origin = this.suffixAt - shared;
      const length = this.figuresAt - origin;
      const common = Math.min(length, name.length);
      let same = shared;
      while (same < common && data[origin + same] === name.charCodeAt(same)) same += 1;
      const isSame = same === length && same === name.length;
      const isBefore = isSame
        ? this.#isAbove(revision, entry)
        : same === length ||
          (same < common && (data[origin + same] as number) < name.charCodeAt(same));
      if (!isBefore) {
        this.sharedBefore = matched;
        this.sharedAfter = same;
        return isSame;
      }
      matched = same;
    }
    this.at = end;
    this.sharedBefore = matched;
    return false;
  }

  /** After a `seek` of this name, inserts a version before the cursor. The page must have the room. */
  insert(name: string, version: Figures, scratch: Uint8Array): void {
    const { page, at, sharedBefore, sharedAfter } = this;
    const { data } = page;
    const figuresBytes = version.write(scratch, 0);
    const suffixBytes = name.length - sharedBefore;
    const end = at + headBytes(sharedBefore, suffixBytes) + suffixBytes + figuresBytes;
    if (at === page.end) {
      page.end = end;
      page.endsWith(name, version);
    } else {
      // The next entry now shares more of its key.
      const first = data[at] as number;
      const restAt = this.suffixAt + sharedAfter - this.shared;
      const restBytes = this.figuresAt - restAt;
      this.#shift(restAt, end + headBytes(sharedAfter, restBytes));
      writeHead(data, end, first, sharedAfter, restBytes);
    }
    let to = writeHead(data, at, firstByte(version, figuresBytes), sharedBefore, suffixBytes);
    for (let from = sharedBefore; from < name.length;) data[to++] = name.charCodeAt(from++);
    for (let from = 0; from < figuresBytes;) data[to++] = scratch[from++] as number;
  }

  /** Replaces the figures of the entry. The page must have the room. */
  overwrite(version: Figures, scratch: Uint8Array): void {
    const { data } = this.page;
    const figuresBytes = version.write(scratch, 0);
    this.#shift(this.next, this.figuresAt + figuresBytes);
    data[this.at] = firstByte(version, figuresBytes);
    for (let from = 0, to = this.figuresAt; from < figuresBytes;)
      data[to++] = scratch[from++] as number;
  }

  /** Moves the end of the page. */
  #shift(from: number, to: number): void {
    const { page } = this;
    if (from !== to) page.data.copyWithin(to, from, page.end);
    page.end += to - from;
  }

  #isAbove(revision: number, entry: number): boolean {
    const reader = this.#figures();
    return reader.varint() > revision || reader.varint() > entry;
  }

  #figures(): FiguresReader {
    const reader = this.#reader;
    reader.bytes = this.page.data;
    reader.at = this.figuresAt;
    return reader;
  }

  /** Sets the length of the key, and keeps its bytes. */
  #keyOf(length: number): Buffer {
    if (length > this.key.length) this.key = Buffer.concat([this.key], 2 * length);
    this.keyLength = length;
    return this.key;
  }
}

export function firstByte({ hasLease }: Figures, figuresBytes: number): number {
  return hasLease ? figuresBytes | leaseFlag : figuresBytes;
}

export function headBytes(shared: number, suffixBytes: number): number {
  return shared < longMark && suffixBytes <= 0xff ? shortHeadBytes : longHeadBytes;
}

/** Returns the offset of the suffix. */
export function writeHead(
  data: Uint8Array,
  at: number,
  first: number,
  shared: number,
  suffixBytes: number,
): number {
  data[at] = first;
  if (headBytes(shared, suffixBytes) === shortHeadBytes) {
    data[at + 1] = shared;
    data[at + 2] = suffixBytes;
    return at + shortHeadBytes;
  }
  data[at + 1] = longMark;
  setUint24(data, at + 2, shared);
  setUint24(data, at + 5, suffixBytes);
  return at + longHeadBytes;
}

function uint24At(data: Uint8Array, at: number): number {
  return ((data[at] as number) << 16) | ((data[at + 1] as number) << 8) | (data[at + 2] as number);
}

function setUint24(data: Uint8Array, at: number, value: number): void {
  data[at] = value >>> 16;
  data[at + 1] = value >>> 8;
  data[at + 2] = value;
}
