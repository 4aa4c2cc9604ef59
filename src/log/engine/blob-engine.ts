import { KeychainError } from '../../base/errors.js';
import { RunningReads } from '../../base/running-reads.js';
import { type Append, BlobCatalogue, type BlobFile } from './blob-catalogue.js';
import { BlobCollector, type Keyspace } from './blob-collector.js';
import {
  addressOf,
  type Placed,
  readValues,
  referenceAt,
  referenceIn,
  withValues,
} from './blob-reference.js';
import { areCompressible } from './compressible.js';
import {
  type Addressed,
  type BlobExtent,
  blobFileName,
  bytesOf,
  type Collection,
  type DiskSpace,
  everything,
  type Page,
  type Put,
  type ScanRange,
  type StorageEngine,
  type StoredRecord,
  valueBytesOf,
  type WriteOp,
} from './engine.js';
import { versionPrefix } from './keys.js';

/*
 * Keeps large version records out of RocksDB's merges (decision 66). Their bytes are appended to a blob file, and the keyspace gets a
 * reference. Callers see the same keyspace as without this layer.
 *
 * Two orders make a crash harmless. A value is synced in its file before any batch refers to it, so the batch stays the one atomic
 * step. And a file is removed only after a synced batch has ended all references to it. So a crash can leave bytes that nothing refers
 * to, but no reference without its bytes.
 */

export interface BlobOptions {
  /** A shorter record stays in the keyspace. */
  readonly valueBytesMin: number;
  /** So do the records of a batch with fewer such bytes: they are not worth a second sync. */
  readonly batchBytesMin: number;
  readonly fileBytes: number;
}

export const blobOptionsDefault: BlobOptions = {
  valueBytesMin: 1 << 10,
  batchBytesMin: 32 << 10,
  fileBytes: 64 << 20,
};

/** Bytes of values that a scan reads at a time. */
const pageBytes = 1 << 20;

export class BlobEngine implements StorageEngine {
  readonly #keyspace: Keyspace;
  readonly #options: BlobOptions;
  readonly #catalogue: BlobCatalogue;
  #append: Append;
  #reads = new RunningReads();
  #isAllowed = false;
  #isCopying = (): boolean => false;
  #damage: string | undefined;
  /** The writes under way, and the end of the last one. */
  #writes = 0;
  #written: Promise<void> = Promise.resolve();
  /** One collection runs at a time. Never rejects. */
  #collected: Promise<void> = Promise.resolve();
  #collector: BlobCollector | undefined;
  /** Of a collection's batch. It may have torn the write-ahead log, so no batch may follow it. */
  #failure: Error | undefined;
  #isStopping = false;

  private constructor(keyspace: Keyspace, options: BlobOptions) {
    this.#keyspace = keyspace;
    this.#options = options;
    this.#catalogue = new BlobCatalogue(keyspace.blobFiles);
    this.#append = this.#catalogue.appender(options.fileBytes);
  }

  /** Closes the keyspace if it rejects. A file that is missing or truncated is `damage`: the other values can still be read. */
  static async open(keyspace: Keyspace, options = blobOptionsDefault): Promise<BlobEngine> {
    const engine = new BlobEngine(keyspace, options);
    try {
      const orphans = await engine.#catalogue.load(keyspace);
      await engine.#checkSizes(everything);
      // In a damaged store, a file may only seem to have no record.
      const mayRemove = !keyspace.blobFiles.isReadOnly && keyspace.damage === undefined;
      for (const file of mayRemove ? orphans : []) await engine.#catalogue.remove(file);
    } catch (error) {
      const { reason, message } = KeychainError.from(error);
      if (reason !== 'CORRUPT') return keyspace.close().then(() => Promise.reject(error));
      engine.#damage = message;
    }
    return engine;
  }

  allowBlobs(): void {
    this.#isAllowed = true;
  }

  copiesWhile(isCopying: () => boolean): void {
    this.#isCopying = isCopying;
  }

  get blobBytes(): number {
    return this.#catalogue.bytes;
  }

  get damage(): string | undefined {
    return this.#keyspace.damage ?? this.#damage;
  }

  get(key: Uint8Array, owner?: Addressed): Promise<Uint8Array | undefined> {
    return isVersion(key) ? this.#getVersion(key, owner) : this.#keyspace.get(key);
  }

  async #getVersion(key: Uint8Array, owner?: Addressed): Promise<Uint8Array | undefined> {
    const group = this.#reads.begin();
    try {
      const stored = await this.#keyspace.get(key);
      const reference = stored && referenceIn(key, stored);
      if (reference === undefined) return stored;
      if (owner !== undefined) owner.address = addressOf(reference);
      const { file, offset, length } = reference;
      const value = await this.#keyspace.blobFiles.read(file, offset, length);
      if (value.length === length) return value;
      this.#lost(file);
      return stored;
    } finally {
      this.#reads.end(group);
    }
  }

  /** A collection need not wait for these reads: if it removes a file first, the caller asks the keyspace. */
  async readBlobs(extents: readonly BlobExtent[]): Promise<(Uint8Array | undefined)[]> {
    const references: Placed[] = [];
    const values = extents.map((extent, at): Uint8Array | undefined => {
      const reference = referenceAt(extent);
      if (!this.#isStopping && this.#catalogue.files.has(reference.file))
        references.push({ at, reference });
      return undefined;
    });
    await readValues(this.#keyspace.blobFiles, references, ({ at }, value) => {
      values[at] = value;
    });
    return values;
  }

  async *scan(range: ScanRange): AsyncIterable<StoredRecord> {
    for await (const page of this.pages(range)) {
      for (const record of page) yield record;
    }
  }

  pages(range: ScanRange): AsyncIterable<Page> {
    const hasVersions = (range.gte[0] ?? 0) <= (versionPrefix[0] as number);
    return hasVersions && !range.ignoresValues
      ? this.#pagesOfVersions(range)
      : this.#keyspace.pages(range);
  }

  async *#pagesOfVersions(range: ScanRange): AsyncIterable<Page> {
    const group = this.#reads.begin();
    const bytesMax = Math.max(pageBytes, range.heldBytes ?? 0);
    try {
      for await (const page of this.#keyspace.pages(range)) {
        yield* withValues(this.#keyspace.blobFiles, page, bytesMax, this.#lost);
      }
    } finally {
      this.#reads.end(group);
    }
  }

  readonly #lost = (file: number): void => {
    if (this.#catalogue.files.has(file)) this.#damage ??= damageOf(file).message;
  };

  write(ops: readonly WriteOp[], options: { readonly sync: boolean }): Promise<void> {
    return this.#separating(ops, (stored) => this.#writeWithCatalogue(stored, options));
  }

  /** The records of the files wait for the next `write`: they would end the run of rising keys. */
  load(ops: readonly WriteOp[]): Promise<void> {
    const keyspace = this.#keyspace;
    if (keyspace.load === undefined) return this.write(ops, { sync: false });
    return this.#separating(ops, async (stored) => keyspace.load?.(stored));
  }

  #writeWithCatalogue(ops: readonly WriteOp[], options: { readonly sync: boolean }): Promise<void> {
    return this.#keyspace.write(this.#catalogue.withChanges(ops), options);
  }

  #separating(
    ops: readonly WriteOp[],
    write: (ops: readonly WriteOp[]) => Promise<void>,
  ): Promise<void> {
    const { valueBytesMin, batchBytesMin } = this.#options;
    const large: Put[] = [];
    for (const op of ops) {
      if (op.type === 'put' && isVersion(op.key) && valueBytesOf(op) >= valueBytesMin)
        large.push(op);
    }
    const isWorth = this.#isAllowed && large.length > 0 && bytesOf(large) >= batchBytesMin;
    const isSeparated = isWorth && !(this.#isCopying() && areCompressible(large));
    return this.#inOrder(() => {
      if (this.#failure !== undefined) return Promise.reject(this.#failure);
      this.#collector?.noteWrite(ops);
      if (!isSeparated) return write(ops);
      return this.#append(large).then((references) => {
        let next = 0;
        return write(ops.map((op) => (op === large[next] ? (references[next++] as Put) : op)));
      });
    });
  }

  /** Runs a step after all earlier ones have ended. */
  #inOrder(step: () => Promise<void>): Promise<void> {
    const done = this.#writes === 0 ? step() : this.#written.then(step);
    this.#writes += 1;
    this.#written = done.then(this.#stepEnded, this.#stepEnded);
    return done;
  }

  readonly #stepEnded = (): void => {
    this.#writes -= 1;
  };

  collect(collection: Collection): Promise<void> {
    const done = this.#collected.then(() => this.#collect(collection));
    this.#collected = done.catch(() => undefined);
    return done;
  }

  async #collect({ isAll, goesOn }: Collection): Promise<void> {
    const catalogue = this.#catalogue;
    const { fileBytes } = this.#options;
    if (this.#isStopping || catalogue.files.size === 0) return;
    let files: readonly BlobFile[] = [];
    await this.#inOrder(async () => {
      // Later values go to new files, so these no longer change.
      files = [...catalogue.files.values()];
      this.#append = catalogue.appender(fileBytes);
    });
    this.#collector = new BlobCollector(
      {
        keyspace: this.#keyspace,
        catalogue,
        reads: this.#reads,
        fileBytes,
        inOrder: (step) => this.#inOrder(step),
        write: (ops) => this.#writeOrFail(ops),
        lost: this.#lost,
      },
      { isAll, goesOn: async (hasBlocked) => (await goesOn(hasBlocked)) && !this.#isStopping },
    );
    await this.#collector.run(files).finally(() => {
      this.#collector = undefined;
    });
  }

  async #writeOrFail(ops: readonly WriteOp[]): Promise<void> {
    await this.#writeWithCatalogue(ops, { sync: true }).catch((error: Error) => {
      this.#failure = error;
      throw error;
    });
  }

  /** Each value ends in its own checksum, so only the sizes of the blob files are checked here. */
  async verify(range: ScanRange, rest?: () => Promise<void>): Promise<void> {
    await this.#keyspace.verify?.(range, rest);
    await this.#checkSizes(range);
  }

  async #checkSizes({ gte, lt }: ScanRange): Promise<void> {
    const { files } = this.#catalogue;
    for (const { number, firstKey, lastKey, bytes } of [...files.values()]) {
      if (Buffer.compare(lastKey, gte) < 0 || Buffer.compare(firstKey, lt) >= 0) continue;
      if ((await this.#keyspace.blobFiles.sizeOf(number)) >= bytes || !files.has(number)) continue;
      this.#lost(number);
      throw damageOf(number);
    }
  }

  async clear(keep: readonly Put[]): Promise<void> {
    await this.#stop();
    await this.#keyspace.clear(keep);
    this.#catalogue.clear();
    // A get that met the emptying never ends.
    this.#reads = new RunningReads();
    this.#append = this.#catalogue.appender(this.#options.fileBytes);
    this.#damage = undefined;
    this.#failure = undefined;
    this.#isStopping = false;
  }

  async close(): Promise<void> {
    await this.#stop();
    await this.#keyspace.close();
  }

  async #stop(): Promise<void> {
    this.#isStopping = true;
    await this.#collected;
    await this.#written;
  }

  get name(): string | undefined {
    return this.#keyspace.name;
  }

  async reclaim(range: ScanRange): Promise<void> {
    await this.#keyspace.reclaim?.(range);
  }

  space(): DiskSpace | undefined {
    return this.#keyspace.space?.();
  }

  property(name: string): number {
    return this.#keyspace.property?.(name) ?? Number.NaN;
  }

  readHighWater(): Promise<Uint8Array | undefined> {
    return this.#keyspace.readHighWater();
  }

  writeHighWater(value: Uint8Array): void {
    this.#keyspace.writeHighWater(value);
  }
}

function isVersion(key: Uint8Array): boolean {
  return key[0] === versionPrefix[0];
}

function damageOf(file: number): KeychainError {
  const what = `the store is damaged: store/${blobFileName(file)} is missing, truncated or unreadable`;
  return new KeychainError('CORRUPT', what);
}
