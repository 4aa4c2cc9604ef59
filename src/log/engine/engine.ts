import { lengthOf } from '../../base/bytes.js';

/**
 * The file and offset of a value in the blob files, as one number; 0: unknown. It is only a hint, because a collection may move the
 * value (decision 68).
 */
export type BlobAddress = number;

/** The engine sets `address` when it writes a value to a blob file, or finds it in one. */
export interface Addressed {
  address: BlobAddress;
}

export interface BlobExtent {
  readonly address: BlobAddress;
  readonly length: number;
}

export interface Put {
  readonly type: 'put';
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** The value with its checksum, if the caller has it: `Records` then need not copy the value. */
  readonly sealed?: Uint8Array;
  readonly owner?: Addressed;
  /** The value as a sequence of pieces. If these are present, reading `value` copies them. */
  readonly pieces?: readonly Uint8Array[];
}

/** One change to the keyspace. */
export type WriteOp = Put | { readonly type: 'del'; readonly key: Uint8Array };

export function put(key: Uint8Array, value: Uint8Array): Put {
  return { type: 'put', key, value };
}

/** A blob file takes the pieces from where they are. Only the keyspace needs them joined. */
export class PutInPieces implements Put {
  readonly type = 'put';
  readonly key: Uint8Array;
  readonly pieces: readonly Uint8Array[];
  readonly owner: Addressed;

  constructor(key: Uint8Array, pieces: readonly Uint8Array[], owner: Addressed) {
    this.key = key;
    this.pieces = pieces;
    this.owner = owner;
  }

  get value(): Uint8Array {
    return Buffer.concat(this.pieces);
  }
}

export function valueBytesOf(op: Put): number {
  return op.pieces === undefined ? op.value.length : lengthOf(op.pieces);
}

export function del(key: Uint8Array): WriteOp {
  return { type: 'del', key };
}

export function bytesOf(ops: readonly WriteOp[]): number {
  let bytes = 0;
  for (const op of ops) bytes += op.key.length + (op.type === 'put' ? valueBytesOf(op) : 0);
  return bytes;
}

export type StoredRecord = readonly [key: Uint8Array, value: Uint8Array, address?: BlobAddress];

/** Records that are read at a time, in order. */
export type Page = readonly StoredRecord[];

export interface ScanRange {
  /** First key, inclusive. */
  readonly gte: Uint8Array;
  /** Last key, exclusive. */
  readonly lt: Uint8Array;
  readonly reverse?: boolean;
  readonly limit?: number;
  /** The bytes that the caller will hold at once. A page may then be as large: under load, each page waits for a long turn. */
  readonly heldBytes?: number;
  /** The caller needs only the keys. Blob files are not read, and a reference stands for each of their values. */
  readonly ignoresValues?: true;
}

/** The range of all keys. */
export const everything: ScanRange = { gte: Uint8Array.of(0), lt: Uint8Array.of(255) };

/** Of the file system that holds a store. */
export interface DiskSpace {
  readonly freeBytes: number;
  readonly totalBytes: number;
  /** The engine holds writes back until its compactions have caught up. */
  readonly isThrottled?: boolean;
}

/** Numbered files beside a keyspace, which only grow (blob-engine.ts). */
export interface BlobFiles {
  readonly isReadOnly?: boolean;
  list(): Promise<readonly number[]>;
  /** 0 if the file is missing. */
  sizeOf(file: number): Promise<number>;
  /** Fewer bytes: the file is missing, truncated or unreadable. */
  read(file: number, offset: number, length: number): Promise<Uint8Array>;
  /** Resolves when the values are synced. Offset 0 makes the file. */
  append(file: number, offset: number, values: readonly Uint8Array[]): Promise<void>;
  remove(file: number): Promise<void>;
}

/** RocksDB would take a name that ends in `.blob` for a file of its own, and delete it. */
export function blobFileName(file: number): string {
  return `values-${String(file).padStart(6, '0')}`;
}

/** Undefined: this is not the name of a blob file. */
export function blobFileNumber(name: string): number | undefined {
  const [, digits] = /^values-(\d{6,10})$/.exec(name) ?? [];
  return digits === undefined ? undefined : Number(digits);
}

/** One pass of the garbage collection of blob files. */
export interface Collection {
  /** Also rewrites the files with little garbage. */
  readonly isAll: boolean;
  /** Asked after each step; false ends the pass. `hasBlockedSyncs`: other writes to the disk may have waited for that step. */
  readonly goesOn: (hasBlockedSyncs?: boolean) => boolean | Promise<boolean>;
}

/**
 * An ordered keyspace of bytes on a disk (RocksDB) or in memory (tests, simulator): the port below the
 * log. Both pass one contract suite (test/log/engine/engine-contract.ts). A failed call rejects. After a failed synced write the caller
 * must end the process: no operation may go on after it.
 */
export interface StorageEngine {
  /** RocksDB or LevelDB; an engine in memory has none. */
  readonly name?: string | undefined;
  get(key: Uint8Array, owner?: Addressed): Promise<Uint8Array | undefined>;
  /** Reads values without the keyspace, and neighbours together. Undefined: no file has such bytes. The caller checks what it gets. */
  readBlobs?(extents: readonly BlobExtent[]): Promise<(Uint8Array | undefined)[]>;
  /** Atomic. With `sync` it resolves when the batch is on the disk. Calls take effect in call order. */
  write(ops: readonly WriteOp[], options: { readonly sync: boolean }): Promise<void>;
  /**
   * As an unsynced `write`, for a long run of rising keys. They get tables of their own, which the engine need not merge. The next
   * `write` waits until the run has left the write-ahead log. Calls that do not wait for each other may change places then.
   */
  load?(ops: readonly WriteOp[]): Promise<void>;
  scan(range: ScanRange): AsyncIterable<StoredRecord>;
  /** As `scan`, page by page: waiting for each record costs more than reading the record. */
  pages(range: ScanRange): AsyncIterable<Page>;
  /** Gives the disk back what deleted records of a range need. Until then it stays in the engine's files. */
  reclaim?(range: ScanRange): Promise<void>;
  /** From now on the engine may keep large versions in blob files, which releases before 0.5.0 can't read. */
  allowBlobs?(): void;
  /**
   * While `isCopying` holds, compressible values stay out of blob files. The source of a copy may have got them one at a time, and so
   * has them compressed.
   */
  copiesWhile?(isCopying: () => boolean): void;
  /** Bytes of the blob files, with the values of deleted records. */
  readonly blobBytes?: number;
  /** Gives the disk back what those values need. Files that are damaged, or too large to copy on this disk, stay. */
  collect?(collection: Collection): Promise<void>;
  /**
   * Checks the parts of the engine's files that hold a range. Rejects with CORRUPT: then a scan of the range may skip records, or
   * return older ones. `rest` is awaited after each mebibyte.
   */
  verify?(range: ScanRange, rest?: () => Promise<void>): Promise<void>;
  /** Names a damaged file that the engine has found, at its opening, by `verify`, or in a compaction. */
  readonly damage?: string | undefined;
  /** Atomically replaces all content by these records, frees its space, and removes the high-water. No other call may be under way. */
  clear(keep: readonly Put[]): Promise<void>;
  /** Undefined: not known. */
  space?(): DiskSpace | undefined;
  /** A number about the engine, by the engine's own name for it; NaN if the engine doesn't know the name. */
  property?(name: string): number;
  close(): Promise<void>;
  /** Beside the store: a small file, rewritten whole after a sync, itself not synced (src/log/README.md). */
  readHighWater(): Promise<Uint8Array | undefined>;
  writeHighWater(value: Uint8Array): void;
}
