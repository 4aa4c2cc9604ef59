import type { BatchWriter } from './batch-writer.js';
import {
  type Collection,
  type DiskSpace,
  type Page,
  put,
  type ScanRange,
  type StorageEngine,
  type StoredRecord,
  type WriteOp,
} from './engine/engine.js';
import { numberOf, rangeOfPrefix } from './engine/keys.js';
import { getChecked, seal, unseal } from './engine/record.js';
import { readVersions, type WantedVersion } from './read-versions.js';

/** The checked records of an open store, or of a data directory that is only read. */
export type RecordReader = Pick<Records, 'get' | 'scan'>;
export type RecordWriter = Pick<Records, 'write' | 'settled'>;

/** The keyspace of a store beside its log: reads, writes and upkeep. A write is atomic with all others of its turn, also with the log's. */
export class Records {
  readonly #engine: StorageEngine;
  readonly #writer: BatchWriter;

  constructor(engine: StorageEngine, writer: BatchWriter) {
    this.#engine = engine;
    this.#writer = writer;
  }

  /**
   * Adds records to the collecting batch. Without `sync` they go with the next synced batch, or unsynced when the disk is idle. With
   * `waits` they cause no write of their own until `settled` is called.
   */
  write(
    ops: readonly WriteOp[],
    options: { readonly sync: boolean; readonly waits?: boolean },
  ): void {
    addRecords(this.#writer.ops(options.sync, options.waits !== true), ops);
  }

  /**
   * As an unsynced `write`, for the versions of a store that does not count yet (`StorageEngine.load`). They may overtake records
   * that are not settled. They need no receipt: only the write-ahead log loses batches, and they leave it before the next receipt.
   */
  load(ops: readonly WriteOp[]): void {
    addRecords(this.#writer.loadedOps(), ops);
  }

  /** As `BatchWriter.settled`. */
  settled(): Promise<void> {
    return this.#writer.settled();
  }

  /** A checked record; undefined if there is none. Throws CORRUPT. Doesn't see the collecting batch. */
  get(key: Uint8Array): Promise<Uint8Array | undefined> {
    return getChecked(this.#engine, key);
  }

  /**
   * As `get`, for many version records. Waits for those that are not synced yet: until then, the disk may hold the record of an entry
   * that was cut, under the same key and with a valid checksum.
   */
  getVersions(
    wanted: readonly WantedVersion[],
    mayScan: boolean,
  ): Promise<(Uint8Array | undefined)[]> {
    const read = () => readVersions(this.#engine, wanted, mayScan);
    const isSynced = wanted.every(({ key }) => numberOf(key) <= this.#writer.synced.index);
    return isSynced ? read() : this.settled().then(read);
  }

  /** Checked records under a prefix, or from one prefix through another, as they were when the scan began. */
  async *scan(prefix: Uint8Array, through = prefix): AsyncIterable<StoredRecord> {
    for await (const page of this.sealedPages(rangeOfPrefix(prefix, through))) {
      for (const [key, sealed] of page) yield [key, unseal(key, sealed)];
    }
  }

  /** The records of a range, page by page, as they were when the first page was asked for. The caller unseals them. */
  sealedPages(range: ScanRange): AsyncIterable<Page> {
    return this.#engine.pages(range);
  }

  /** Gives the disk back what deleted records of a range need. */
  async reclaim(range: ScanRange): Promise<void> {
    await this.#engine.reclaim?.(range);
  }

  /** As `StorageEngine.collect`. */
  async collect(collection: Collection): Promise<void> {
    await this.#engine.collect?.(collection);
  }

  /** As `StorageEngine.blobBytes`. */
  get blobBytes(): number {
    return this.#engine.blobBytes ?? 0;
  }

  /** Bytes of the tables and the blob files; NaN: the engine does not know. */
  get fileBytes(): number {
    return this.blobBytes + (this.#engine.property?.('rocksdb.total-sst-files-size') ?? Number.NaN);
  }

  /** As `StorageEngine.copiesWhile`. */
  copiesWhile(isCopying: () => boolean): void {
    this.#engine.copiesWhile?.(isCopying);
  }

  /** As `StorageEngine.verify`. */
  async verify(range: ScanRange, rest?: () => Promise<void>): Promise<void> {
    await this.#engine.verify?.(range, rest);
  }

  /** As `StorageEngine.damage`. */
  get damage(): string | undefined {
    return this.#engine.damage;
  }

  /** Undefined: the engine does not know. */
  space(): DiskSpace | undefined {
    return this.#engine.space?.();
  }
}

function addRecords(to: WriteOp[], ops: readonly WriteOp[]): void {
  for (const op of ops) {
    to.push(op.type === 'put' ? put(op.key, op.sealed ?? seal(op.key, op.value)) : op);
  }
}
