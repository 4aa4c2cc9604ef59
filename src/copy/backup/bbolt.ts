import { KeychainError } from '../../base/errors.js';

/*
 * Reads bbolt, the format of etcd's snapshots. A file is an array of pages, and all numbers are little-endian. Pages 0 and 1 are meta
 * pages; the one with the higher transaction id names the root of a B+tree. The values of that tree are buckets: each names the
 * root of its own tree, or holds its only page inline. A page with large entries overflows into the pages behind it.
 *
 * Only meta pages have a checksum. So every offset is checked, and keys must be in order, which also rules out cycles.
 */

/** A file that is read by position. */
export interface FileBytes {
  readonly name: string;
  readonly size: number;
  /** Fewer bytes come only at the end. */
  read(position: number, length: number): Buffer;
}

export type Pair = readonly [key: Buffer, value: Buffer, valuePosition: number];

/** A page or a bucket, and its position in the file. */
type Located = readonly [bytes: Buffer, position: number];

const magic = 0xed0cdaed;
const formatVersion = 2;
/** Bytes of the header of a page, of each element behind it, and of the header of a bucket. */
const headerBytes = 16;
const pageField = { id: 0, flags: 8, count: 10, overflow: 12 };
const metaField = {
  magic: 16,
  version: 20,
  pageBytes: 24,
  root: 32,
  pages: 56,
  transaction: 64,
  checksum: 72,
  end: 80,
};
const branchFlag = 1;
const leafFlag = 2;
const depthMax = 64;
/** A leaf has a few entries at least, and each may be as large as a request. */
const nodeBytesMax = 256 << 20;

/** @param start the first 20 bytes of a file, or more */
export function isBbolt(start: Buffer): boolean {
  return start.length >= metaField.version && start.readUInt32LE(metaField.magic) === magic;
}

export function damaged({ name }: FileBytes, what: string): KeychainError {
  return new KeychainError(
    'CORRUPT',
    `${name} is a damaged snapshot of etcd: ${what}; take another backup`,
  );
}

/** Constructor and methods throw CORRUPT. */
export class BboltFile {
  readonly #file: FileBytes;
  readonly #pageBytes: number;
  readonly #pages: number;
  readonly #buckets = new Map<string, Located>();

  constructor(file: FileBytes) {
    this.#file = file;
    const meta = newestMeta(file);
    this.#pageBytes = meta.readUInt32LE(metaField.pageBytes);
    this.#pages = uint64(meta, metaField.pages);
    const bytes = this.#pages * this.#pageBytes;
    this.#check(bytes <= file.size, `it is cut, and has ${file.size} of ${bytes} bytes`);
    for (const [name, ...bucket] of this.#tree(this.#page(uint64(meta, metaField.root))))
      this.#buckets.set(name.toString(), bucket);
  }

  /** The pairs of a bucket, from the last key to the first. */
  descending(name: string): Iterable<Pair> {
    const [bucket, position = 0] = this.#buckets.get(name) ?? [];
    if (bucket === undefined || bucket.length < headerBytes)
      throw damaged(this.#file, `it lacks the bucket ${name}`);
    const root = uint64(bucket, 0);
    return this.#tree(
      root === 0 ? [bucket.subarray(headerBytes), position + headerBytes] : this.#page(root),
    );
  }

  *#tree(root: Located): Iterable<Pair> {
    let above: Buffer | undefined;
    for (const [leaf, position] of this.#leaves(root, 0)) {
      for (let at = headerBytes * leaf.readUInt16LE(pageField.count); at > 0; at -= headerBytes) {
        const keyAt = at + leaf.readUInt32LE(at + 4);
        const valueAt = keyAt + leaf.readUInt32LE(at + 8);
        const end = valueAt + leaf.readUInt32LE(at + 12);
        this.#check(end <= leaf.length, 'an entry lies outside its page');
        const key = leaf.subarray(keyAt, valueAt);
        this.#check(above === undefined || key.compare(above) < 0, 'its keys are out of order');
        above = key;
        yield [key, leaf.subarray(valueAt, end), position + valueAt];
      }
    }
  }

  *#leaves([page, position]: Located, depth: number): Iterable<Located> {
    this.#check(page.length >= headerBytes && depth < depthMax, 'a tree is malformed');
    const flags = page.readUInt16LE(pageField.flags);
    const last = headerBytes * page.readUInt16LE(pageField.count);
    this.#check(last + headerBytes <= page.length, 'a page has more entries than fit');
    this.#check(last > 0 || (depth === 0 && flags === leafFlag), 'a page is empty');
    if (flags === leafFlag) {
      yield [page, position];
      return;
    }
    this.#check(flags === branchFlag, 'a page is neither branch nor leaf');
    for (let at = last; at > 0; at -= headerBytes)
      yield* this.#leaves(this.#page(uint64(page, at + 8)), depth + 1);
  }

  #page(id: number): Located {
    this.#check(id >= 2 && id < this.#pages, 'a page lies outside the file');
    const position = id * this.#pageBytes;
    const first = this.#file.read(position, this.#pageBytes);
    const isThere = first.length === this.#pageBytes && uint64(first, pageField.id) === id;
    this.#check(isThere, 'a page has the id of another');
    const pages = 1 + first.readUInt32LE(pageField.overflow);
    const bytes = pages * this.#pageBytes;
    this.#check(id + pages <= this.#pages && bytes <= nodeBytesMax, 'a page is too long');
    return [pages === 1 ? first : this.#file.read(position, bytes), position];
  }

  #check(holds: boolean, otherwise: string): void {
    if (!holds) throw damaged(this.#file, otherwise);
  }
}

/** Both must be valid: the older one alone would show an older state in silence. */
function newestMeta(file: FileBytes): Buffer {
  const first = metaAt(file, 0);
  const second = metaAt(file, first.readUInt32LE(metaField.pageBytes));
  const { transaction } = metaField;
  return uint64(first, transaction) > uint64(second, transaction) ? first : second;
}

function metaAt(file: FileBytes, position: number): Buffer {
  const meta = file.read(position, metaField.end);
  if (meta.length < metaField.end) throw damaged(file, `it is cut, and has ${file.size} bytes`);
  const isValid =
    isBbolt(meta) &&
    meta.readUInt32LE(metaField.version) === formatVersion &&
    meta.readUInt32LE(metaField.pageBytes) >= metaField.end &&
    meta.readBigUInt64LE(metaField.checksum) ===
      fnv1a(meta.subarray(headerBytes, metaField.checksum));
  if (!isValid) throw damaged(file, `the meta page at byte ${position} is invalid`);
  return meta;
}

function fnv1a(bytes: Buffer): bigint {
  let hash = 0xcbf29ce484222325n;
  for (const byte of bytes) hash = BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n);
  return hash;
}

function uint64(bytes: Buffer, at: number): number {
  return bytes.readUInt32LE(at) + bytes.readUInt32LE(at + 4) * 2 ** 32;
}
