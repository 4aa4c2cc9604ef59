/** The part of the binding that we use: abstract-leveldown 7, callbacks. Never its getMany. */
declare module 'rocksdb' {
  export type Callback<T = void> = (error: Error | null | undefined, result: T) => void;

  export type RocksOp = { type: 'put'; key: Buffer; value: Buffer } | { type: 'del'; key: Buffer };

  export type RocksRecord = [key: Buffer, value: Buffer];

  export interface RocksIterator {
    /** No key: there are no more records. */
    next(done: (error: Error | null | undefined, ...record: RocksRecord | []) => void): void;
    /** After `next` has given a record: the rest of its page, as keys and values in reverse order. Empty it before the next call. */
    readonly cache: Buffer[];
    /** Absent for LevelDB, whose failed iterators end like any other. */
    seek?(key: Buffer): void;
    end(done: Callback): void;
  }

  /** The methods that abstract-leveldown asks of each binding. Its public ones allow only one write of a batch. */
  export interface RocksBatch {
    _put(key: Uint8Array, value: Uint8Array): void;
    _del(key: Uint8Array): void;
    _clear(): void;
    _write(options: { sync: boolean }, done: Callback): void;
  }

  export interface RocksOptions {
    createIfMissing?: boolean;
    errorIfExists?: boolean;
    readOnly?: boolean;
    infoLogLevel?: string | null;
    compression?: boolean;
    cacheSize?: number;
    writeBufferSize?: number;
    maxOpenFiles?: number;
  }

  export interface RocksRange {
    gte?: Buffer;
    lt?: Buffer;
    reverse?: boolean;
    limit?: number;
    values?: boolean;
    keyAsBuffer?: boolean;
    valueAsBuffer?: boolean;
    highWaterMark?: number;
  }

  export interface RocksDatabase {
    open(options: RocksOptions, done: Callback): void;
    close(done: Callback): void;
    get(key: Buffer, options: { asBuffer: boolean }, done: Callback<Buffer>): void;
    batch(ops: RocksOp[], options: { sync: boolean }, done: Callback): void;
    /** Absent for LevelDB. */
    _chainedBatch?(): RocksBatch;
    iterator(range: RocksRange): RocksIterator;
    compactRange(start: Buffer, end: Buffer, done: Callback): void;
    getProperty(name: string): string;
  }

  function rocksdb(location: string): RocksDatabase;
  export default rocksdb;
}
