import { closeSync, constants, fsyncSync, ftruncateSync, openSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import type { RocksBatch, RocksDatabase, RocksIterator, RocksOp, RocksRecord } from 'rocksdb';
import { asBuffer } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { BlobEngine } from './blob-engine.js';
import { BlobFolder } from './blob-folder.js';
import { Reserve, spaceOf, storeBytes } from './disk-space.js';
import {
  bytesOf,
  type DiskSpace,
  everything,
  type Page,
  type Put,
  type ScanRange,
  type StorageEngine,
  type StoredRecord,
  type WriteOp,
} from './engine.js';
import { afterKey } from './keys.js';
import { LevelDatabase } from './level-database.js';
import {
  markDamaged,
  markToEmpty,
  openDatabase,
  readIfThere,
  writeBufferBytes,
} from './open-database.js';
import {
  damageError,
  failingError,
  fullError,
  isLoss,
  isNotFound,
  readError,
  writeError,
} from './rocks-status.js';
import { checkTables } from './store-files.js';
import { TableSync } from './table-sync.js';

/** Bytes of the largest write that goes through the kept batch, which never gives memory back. A joining node writes about 16 MiB at once. */
const keptBytesMax = 24 << 20;
/** Milliseconds between two looks at RocksDB's count of background errors. */
const backgroundCheckMs = 1_000;
/** A write that takes so many of these intervals fails, so that the process exits and its supervisor notices. */
const hungChecks = 60;
/** A compaction of RocksDB writes at most about so many bytes. */
const compactionBytesMax = 2 * 2 ** 30;
/** Bytes of records that are read at a time. */
const pageBytesMax = 256 << 10;
/** A short scan often ends early, and would not use the page that was read ahead. */
const pagesBeforeReadAhead = 8;

interface OpenOptions {
  readonly readOnly?: boolean;
  readonly reserveShare?: number;
}

/** Opens the store of a node with its blob files. Rejects as `RocksEngine.open`. */
export async function openEngine(dir: string, options?: OpenOptions): Promise<StorageEngine> {
  return BlobEngine.open(await RocksEngine.open(dir, options));
}

/** StorageEngine on RocksDB or LevelDB (rocks-binding.ts), in `dir`; the high-water file stands beside the database. */
export class RocksEngine implements StorageEngine {
  readonly blobFiles: BlobFolder;
  #db: RocksDatabase;
  #damage: string | undefined;
  /** The search for the cause of a background error, once there was one. */
  #diagnosis: Promise<void> | undefined;
  /**
   * One native batch is used again and again (decision 63). An array costs the binding more CPU, and the binding frees a new native
   * batch only at a full garbage collection. Undefined while the batch is being written, and for LevelDB.
   */
  #freeBatch: RocksBatch | undefined;
  /** The last key of `load`, until the next `write`. */
  #loaded: Uint8Array | undefined;
  readonly #dir: string;
  readonly #highWaterFile: string;
  #open = 0;
  /** Also while `clear` replaces the database. */
  #closed = false;
  #idle: (() => void) | undefined;
  #highWater: number | undefined;
  /** Size of the high-water file; undefined before this process has written it. */
  #highWaterBytes: number | undefined;
  /** Iterators whose last read has failed, with the start of their range. The binding ends none, and closes no store that has one. */
  readonly #stuck = new Map<RocksIterator, Buffer>();
  /** Iterators that their readers have left. Until its end, each one keeps the records that were deleted after its start. */
  readonly #ending = new Set<Promise<void>>();
  /** Rejects each write that is under way. */
  readonly #writes = new Set<(error: Error) => void>();
  /** The oldest of them at the last check, and the checks that it has lasted. */
  #oldest: { readonly write: unknown; readonly checks: number } = { write: undefined, checks: 0 };
  readonly #reserve: Reserve | undefined;
  readonly #tableSync: TableSync;
  #failure: Error | undefined;
  readonly #poll = setInterval(() => this.#checkBackground(), backgroundCheckMs).unref();

  private constructor(
    db: RocksDatabase,
    dir: string,
    reserve: Reserve | undefined,
    readOnlyFiles?: BlobFolder,
  ) {
    this.#db = db;
    this.#reserve = reserve;
    this.#freeBatch = db._chainedBatch?.();
    this.#dir = dir;
    this.#highWaterFile = join(dir, 'high-water');
    this.blobFiles = readOnlyFiles ?? new BlobFolder(join(dir, 'store'), this.#runBlobWrite);
    this.#tableSync = new TableSync(join(dir, 'store'), () =>
      ['flushes', 'compactions'].some((jobs) => this.property(`rocksdb.num-running-${jobs}`) > 0),
    );
  }

  /**
   * `readOnly`: opens the store as it is at this moment, beside the process that writes it. `reserveShare`: keeps a reserve
   * (disk-space.ts). Rejects as `openError` says.
   */
  static async open(
    dir: string,
    { readOnly = false, reserveShare }: OpenOptions = {},
  ): Promise<RocksEngine> {
    const reserve = reserveShare === undefined ? undefined : new Reserve(dir, reserveShare);
    // Opening turns the write-ahead logs into a table.
    reserve?.releaseFor(2 * writeBufferBytes);
    if (readOnly) return RocksEngine.#openToRead(dir);
    const { db, damage } = await openDatabase(dir, false);
    const engine = new RocksEngine(db, dir, reserve);
    engine.#damage = damage;
    void reserve?.grow();
    return engine;
  }

  /** The writer may remove a blob file or add one while the keyspace is opened. So the files are opened before that, and after it. */
  static async #openToRead(dir: string): Promise<RocksEngine> {
    const blobFiles = new BlobFolder(join(dir, 'store'));
    let engine: RocksEngine | undefined;
    try {
      // An error of the keyspace says more, and the second call meets this one again.
      await blobFiles.openAll().catch(() => undefined);
      engine = new RocksEngine((await openDatabase(dir, true)).db, dir, undefined, blobFiles);
      await blobFiles.openAll();
      return engine;
    } catch (error) {
      await (engine ?? blobFiles).close();
      throw error;
    }
  }

  /** A number that RocksDB reports about itself, e.g. `rocksdb.estimate-num-keys`; NaN if it doesn't know the name. */
  property(name: string): number {
    if (this.#closed) return Number.NaN;
    const text = this.#db.getProperty(name);
    return text === '' ? Number.NaN : Number(text);
  }

  get name(): string {
    return this.#db instanceof LevelDatabase ? 'LevelDB' : 'RocksDB';
  }

  get damage(): string | undefined {
    return this.#damage;
  }

  async verify(range: ScanRange, rest?: () => Promise<void>): Promise<void> {
    const db = this.#db;
    try {
      await checkTables(join(this.#dir, 'store'), range, rest);
    } catch (thrown) {
      // `clear` has removed the files meanwhile.
      if (this.#closed || db !== this.#db) return;
      const error = thrown as Error;
      if (!isLoss(error.message))
        throw error.message.startsWith('IO error') ? readError(error) : error;
      throw this.#found(damageError(this.#dir, error));
    }
  }

  #found(damage: KeychainError): KeychainError {
    if (this.#damage === undefined && this.#reserve !== undefined) markDamaged(this.#dir);
    this.#damage ??= damage.message;
    return damage;
  }

  /** Rejects with CORRUPT if the binding can't close the store. The next opening then finishes the work. */
  async clear(keep: readonly Put[]): Promise<void> {
    this.#reserve?.releaseFor(2 * writeBufferBytes);
    await markToEmpty(this.#dir, keep);
    await this.#endStuck();
    await this.#closeDatabase();
    if (this.#stuck.size > 0) {
      const message = `the store in ${this.#dir} can't be emptied while it is open: start this process again, and it empties the store`;
      throw new KeychainError('CORRUPT', message, { dir: this.#dir });
    }
    this.#db = (await openDatabase(this.#dir, false)).db;
    this.#freeBatch = this.#db._chainedBatch?.();
    [this.#damage, this.#diagnosis, this.#failure] = [undefined, undefined, undefined];
    this.#loaded = undefined;
    this.blobFiles.reopen();
    this.#closed = false;
  }

  space(): DiskSpace | undefined {
    const space = this.#reserve?.space() ?? spaceOf(this.#dir);
    const isThrottled =
      this.#writes.size > 0 &&
      this.property('rocksdb.is-write-stopped') +
        this.property('rocksdb.actual-delayed-write-rate') >
        0;
    return space && { freeBytes: space.freeBytes, totalBytes: space.totalBytes, isThrottled };
  }

  get(key: Uint8Array): Promise<Uint8Array | undefined> {
    return new Promise((resolve, reject) => {
      if (this.#closed) return;
      this.#db.get(asBuffer(key), { asBuffer: true }, (error, value) => {
        if (!error) resolve(value);
        else if (isNotFound(error.message)) resolve(undefined);
        else reject(readError(error));
      });
    });
  }

  /** A table with keys of the run and later keys would overlap all further tables of the run. So the run begins with a flush. */
  async load(ops: readonly WriteOp[]): Promise<void> {
    const last = ops.at(-1)?.key;
    if (last === undefined) return;
    const write = (): Promise<void> => {
      this.#loaded = last;
      return this.#write(ops, { sync: false });
    };
    await (this.#loaded
      ? write()
      : this.#afterFlush({ ...everything, gte: afterKey(last) }, write));
  }

  write(ops: readonly WriteOp[], options: { readonly sync: boolean }): Promise<void> {
    const loaded = this.#loaded;
    if (loaded === undefined) return this.#write(ops, options);
    return this.#afterFlush({ gte: loaded, lt: afterKey(loaded) }, () => {
      if (this.#loaded === loaded) this.#loaded = undefined;
      return this.#write(ops, options);
    });
  }

  /** The binding has no flush, but a compaction begins with one if the write buffer has a key of its range. */
  #afterFlush(range: ScanRange, write: () => Promise<void>): Promise<void> {
    return this.#asWrite(() =>
      this.reclaim(range)
        .then(() => this.#diagnoseIfFailed())
        .then(write),
    );
  }

  readonly #runBlobWrite = (bytes: number, write: () => Promise<void>): Promise<void> =>
    this.#asWrite(async () => {
      if (this.#closed) throw new Error('the store is closed');
      this.#reserve?.releaseFor(bytes);
      await write().catch((error: Error) => Promise.reject(this.#writeError(error)));
    });

  /** `close` waits for this work, and it fails if it hangs. */
  #asWrite(work: () => Promise<void>): Promise<void> {
    return new Promise((resolve, reject) => {
      if (this.#failure !== undefined) throw this.#failure;
      this.#open += 1;
      this.#writes.add(reject);
      void work()
        .then(resolve, reject)
        .finally(() => {
          this.#writes.delete(reject);
          this.#release();
        });
    });
  }

  #write(ops: readonly WriteOp[], options: { readonly sync: boolean }): Promise<void> {
    return new Promise((resolve, reject) => {
      if (this.#failure !== undefined) throw this.#failure;
      const bytes = bytesOf(ops);
      this.#reserve?.releaseFor(bytes);
      const batch = bytes > keptBytesMax ? undefined : this.#freeBatch;
      this.#open += 1;
      this.#writes.add(reject);
      const done = (error: Error | null | undefined): void => {
        batch?._clear();
        this.#freeBatch ??= batch;
        this.#writes.delete(reject);
        this.#release();
        if (error) reject(this.#writeError(error));
        else resolve();
        this.#tableSync
          .poll(performance.now())
          ?.catch((cause: Error) => this.#fail(writeError(this.#dir, cause)));
      };
      if (batch === undefined) return this.#db.batch(ops.map(rocksOp), options, done);
      // After an exception the batch may hold a part of this write, and is never used again.
      this.#freeBatch = undefined;
      for (const op of ops) {
        if (op.type === 'put') batch._put(op.key, op.value);
        else batch._del(op.key);
      }
      batch._write(options, done);
    });
  }

  #writeError(error: Error): Error {
    const named = writeError(this.#dir, error);
    return named instanceof KeychainError && named.reason === 'CORRUPT'
      ? this.#found(named)
      : named;
  }

  async *scan(range: ScanRange): AsyncIterable<StoredRecord> {
    for await (const page of this.pages(range)) {
      for (const record of page) yield record;
    }
  }

  async *pages(range: ScanRange): AsyncIterable<Page> {
    const iterator = this.#db.iterator({
      gte: asBuffer(range.gte),
      lt: asBuffer(range.lt),
      reverse: range.reverse ?? false,
      limit: range.limit ?? -1,
      keyAsBuffer: true,
      valueAsBuffer: true,
      highWaterMark: Math.max(pageBytesMax, range.heldBytes ?? 0),
    });
    this.#open += 1;
    let reading: Promise<Page | Error> | undefined;
    try {
      for (let [left, pages] = [range.limit ?? Infinity, 1]; left > 0; pages += 1) {
        reading ??= nextPage(iterator);
        const page = await reading;
        if (page instanceof Error) throw page;
        if (page.length === 0) return;
        left -= page.length;
        // In a long scan another thread reads the next page while the caller works on this one.
        reading = pages >= pagesBeforeReadAhead && left > 0 ? nextPage(iterator) : undefined;
        yield page;
      }
    } finally {
      // The caller need not wait for the end, but `close` and `reclaim` do.
      const ending: Promise<void> = this.#end(iterator, range, reading).then(() => {
        this.#ending.delete(ending);
        this.#release();
      });
      this.#ending.add(ending);
    }
  }

  async #end(
    iterator: RocksIterator,
    { gte }: ScanRange,
    reading: Promise<Page | Error> | undefined,
  ): Promise<void> {
    if ((await reading) instanceof Error && iterator.seek !== undefined) {
      this.#stuck.set(iterator, asBuffer(gte));
    } else await new Promise((resolve) => iterator.end(resolve));
  }

  /** A read that succeeds lets a failed iterator end. Beside damage the seek may abort the process, so only `clear` dares it. */
  async #endStuck(): Promise<void> {
    for (const [iterator, start] of this.#stuck) {
      iterator.seek?.(start);
      if ((await nextPage(iterator)) instanceof Error) return;
      await new Promise((resolve) => iterator.end(resolve));
      this.#stuck.delete(iterator);
    }
  }

  async reclaim({ gte, lt }: ScanRange): Promise<void> {
    this.#reserve?.releaseFor(2 * writeBufferBytes);
    this.#open += 1;
    await Promise.all(this.#ending);
    return new Promise((resolve, reject) => {
      this.#db.compactRange(asBuffer(gte), asBuffer(lt), (error) => {
        this.#release();
        if (error) reject(writeError(this.#dir, error));
        else resolve();
      });
    });
  }

  readHighWater(): Promise<Uint8Array | undefined> {
    return readIfThere(this.#highWaterFile);
  }

  /**
   * Writes in place, on this thread: the kernel copies a few bytes into its memory, which costs a twentieth of a call on another
   * thread. It comes right after a sync, so the disk works.
   */
  writeHighWater(value: Uint8Array): void {
    if (this.#closed) return;
    try {
      this.#highWater ??= openSync(this.#highWaterFile, constants.O_WRONLY | constants.O_CREAT);
      writeSync(this.#highWater, value, 0, value.byteLength, 0);
      if (value.byteLength === this.#highWaterBytes) return;
      ftruncateSync(this.#highWater, value.byteLength);
      this.#highWaterBytes = value.byteLength;
    } catch (error) {
      throw error instanceof Error ? writeError(this.#dir, error) : error;
    }
  }

  /**
   * Waits for writes and iterators that are under way: closing before them can end the process. After an
   * iterator has failed the folder stays locked until the process ends, by `process.exit`.
   */
  async close(): Promise<void> {
    clearInterval(this.#poll);
    await this.#closeDatabase();
  }

  async #closeDatabase(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    await this.#reserve?.settled();
    if (this.#open > 0) {
      await new Promise<void>((resolve) => {
        this.#idle = resolve;
      });
    }
    await this.blobFiles.close();
    if (this.#highWater !== undefined) {
      // After an orderly stop the high-water proves the end of the log, also if the power goes.
      fsyncSync(this.#highWater);
      closeSync(this.#highWater);
    }
    [this.#highWater, this.#highWaterBytes] = [undefined, undefined];
    if (this.#stuck.size > 0) return;
    await new Promise<void>((resolve, reject) => {
      this.#db.close((error) => (error ? reject(error) : resolve()));
    });
  }

  /** The binding hides failed flushes and compactions: RocksDB only counts them, tries again for ever, and stalls writes in the end. */
  #checkBackground(): void {
    if (this.#closed) return;
    void this.#reserve?.grow();
    const [write] = this.#writes;
    const isSame = write !== undefined && write === this.#oldest.write;
    this.#oldest = { write, checks: isSame ? this.#oldest.checks + 1 : 0 };
    if (this.#oldest.checks >= hungChecks) this.#fail(this.#hungError());
    else void this.#diagnoseIfFailed();
  }

  #diagnoseIfFailed(): Promise<void> | undefined {
    if (this.property('rocksdb.background-errors') > 0) this.#diagnosis ??= this.#diagnose();
    return this.#diagnosis;
  }

  #hungError(): KeychainError {
    const what = `a write to the store in ${this.#dir} has not ended for a minute`;
    const metadata = { hung: 'true' };
    if (this.#damage !== undefined) {
      return new KeychainError('CORRUPT', `${what}, because ${this.#damage}`, metadata);
    }
    return new KeychainError(
      'INTERNAL',
      failingError(this.#dir, new Error(what)).message,
      metadata,
    );
  }

  /** Tells damage from a full disk and a failing one. After damage writes go on, so that the node can leave the chain in order. */
  async #diagnose(): Promise<void> {
    const db = this.#db;
    // The engine has already deleted the part of the table that it could write.
    const neededBytes = Math.min(storeBytes(this.#dir), compactionBytesMax) + 2 * writeBufferBytes;
    const isFull = (spaceOf(this.#dir)?.freeBytes ?? Infinity) < neededBytes;
    if (this.#damage === undefined) await this.verify(everything).catch(() => undefined);
    if (this.#damage !== undefined || db !== this.#db) return;
    const what = 'RocksDB could not write a table in the background';
    this.#fail(
      isFull
        ? fullError(this.#dir, new Error(what))
        : failingError(this.#dir, new Error(`${what}. Too few file handles have the same effect`)),
    );
  }

  #fail(error: Error): void {
    this.#failure ??= error;
    for (const reject of this.#writes) reject(this.#failure);
  }

  #release(): void {
    this.#open -= 1;
    if (this.#open === 0) this.#idle?.();
  }
}

function rocksOp(op: WriteOp): RocksOp {
  return op.type === 'put'
    ? { type: 'put', key: asBuffer(op.key), value: asBuffer(op.value) }
    : { type: 'del', key: asBuffer(op.key) };
}

/**
 * The next records; none: there are no more. The binding's own `nextPage` makes each record with an array literal. V8 pretenures
 * that literal if a collection meets the first full page, and all later records then stay until a full collection.
 */
function nextPage(iterator: RocksIterator): Promise<Page | Error> {
  return new Promise((resolve) => {
    iterator.next((error, ...first) => {
      if (error) return resolve(readError(error));
      if (first.length === 0) return resolve([]);
      const page = [first];
      const rest = iterator.cache.splice(0).reverse();
      for (let at = 0; at < rest.length; at += 2) page.push(rest.slice(at, at + 2) as RocksRecord);
      resolve(page);
    });
  });
}
