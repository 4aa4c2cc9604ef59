import { rmSync } from 'node:fs';
import { mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ClassicLevel } from 'classic-level';
import type {
  Callback,
  RocksDatabase,
  RocksIterator,
  RocksOp,
  RocksOptions,
  RocksRange,
} from 'rocksdb';
import { assert } from '../../base/assert.js';
import { copyLevelStore, prepareLevelStore } from './level-files.js';

export interface LevelPackage {
  readonly ClassicLevel: typeof ClassicLevel;
}

/** As in the binding of RocksDB. */
const pageRecordsMax = 1_000;
const notFound = new Error('NotFound: ');
const asBuffers = { keyEncoding: 'buffer', valueEncoding: 'buffer' };

/** LevelDB behind the calls of the RocksDB binding, for machines on which RocksDB has no binary (decision 61). */
export class LevelDatabase implements RocksDatabase {
  readonly #level: LevelPackage;
  readonly #location: string;
  #opened: ClassicLevel<Buffer, Buffer> | undefined;
  /** LevelDB can't open a store read-only, so a reader opens a copy in this folder. */
  #copy: string | undefined;

  constructor(level: LevelPackage, location: string) {
    this.#level = level;
    this.#location = location;
  }

  open(options: RocksOptions, done: Callback): void {
    const opening = this.#open(options).catch((error: NodeJS.ErrnoException) => {
      this.#removeCopy();
      if (error.syscall !== undefined) throw new Error(`IO error: ${error.message}`);
      throw error.cause ?? error;
    });
    answer(opening, done);
  }

  close(done: Callback): void {
    answer(this.#db.close().finally(this.#removeCopy), done);
  }

  get(key: Buffer, _: unknown, done: Callback<Buffer>): void {
    const found = this.#db.get(key).then((value) => value ?? Promise.reject(notFound));
    answer(found, done);
  }

  /** Every batch is synced. LevelDB leaves a full write-ahead log without a sync, so a later sync would not cover this batch. */
  batch(ops: RocksOp[], _: unknown, done: Callback): void {
    answer(this.#db.batch(ops, { sync: true }), done);
  }

  iterator(range: RocksRange): RocksIterator {
    const iterator = this.#db.iterator({ ...range, highWaterMarkBytes: range.highWaterMark });
    const cache: Buffer[] = [];
    return {
      cache,
      next: (done) =>
        answer(iterator.nextv(pageRecordsMax), (error, page) => {
          const first = page?.shift();
          if (first === undefined) return done(error);
          for (const [key, value] of page.reverse()) cache.push(value, key);
          done(error, ...first);
        }),
      end: (done) => answer(iterator.close(), done),
    };
  }

  compactRange(start: Buffer, end: Buffer, done: Callback): void {
    answer(this.#db.compactRange(start, end), done);
  }

  /** LevelDB knows few of RocksDB's properties. */
  getProperty(name: string): string {
    if (name !== 'rocksdb.total-sst-files-size') {
      return this.#db.getProperty(name.replace('rocksdb.', 'leveldb.'));
    }
    const tables = this.#db.getProperty('leveldb.sstables').matchAll(/^ \d+:(\d+)\[/gm);
    return String([...tables].reduce((sum, [, bytes]) => sum + Number(bytes), 0));
  }

  get #db(): ClassicLevel<Buffer, Buffer> {
    assert(this.#opened !== undefined, 'a store is opened before it is used');
    return this.#opened;
  }

  async #open({ readOnly, maxOpenFiles: _, ...options }: RocksOptions): Promise<void> {
    if (readOnly === true) {
      // In a container with a read-only root only the data folder can be written.
      this.#copy = await mkdtemp(join(tmpdir(), 'keychaindb-copy-')).catch(() =>
        mkdtemp(`${this.#location}-copy-`),
      );
      process.once('exit', this.#removeCopy);
      await copyLevelStore(this.#location, this.#copy);
    } else await prepareLevelStore(this.#location);
    const location = this.#copy ?? this.#location;
    this.#opened = new this.#level.ClassicLevel(location, { ...options, ...asBuffers });
    await this.#opened.open();
  }

  readonly #removeCopy = (): void => {
    process.off('exit', this.#removeCopy);
    if (this.#copy !== undefined) rmSync(this.#copy, { recursive: true, force: true });
  };
}

function answer<Result>(work: Promise<Result>, done: Callback<Result>): void {
  work.then(
    (result) => done(undefined, result),
    (error: Error) => done(error, undefined as never),
  );
}
