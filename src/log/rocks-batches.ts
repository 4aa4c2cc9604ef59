import type { Callback, RocksBatch, RocksDatabase, RocksOp } from 'rocksdb';
import { asBuffer } from '../base/bytes.js';
import type { WriteOp } from './engine.js';

/** Bytes of the largest write that goes through the kept batch. The batch never gives memory back. */
const keptBytesMax = 4 << 20;

/**
 * Hands writes to the binding, most of them in one native batch that is used again and again (decision 63). An array costs the
 * binding more CPU, and the binding frees a new native batch only at a full garbage collection.
 */
export class RocksBatches {
  readonly #db: RocksDatabase;
  /** Undefined while the batch is being written, and for LevelDB. */
  #free: RocksBatch | undefined;

  /** @param db an open store */
  constructor(db: RocksDatabase) {
    this.#db = db;
    this.#free = db._chainedBatch?.();
  }

  /** Writes atomically. Throws if the store is closed. */
  write(ops: readonly WriteOp[], { sync }: { readonly sync: boolean }, done: Callback): void {
    const batch = this.#free;
    if (batch === undefined || bytesOf(ops) > keptBytesMax) {
      this.#db.batch(ops.map(rocksOp), { sync }, done);
      return;
    }
    // After an exception the batch may hold a part of this write, and is never used again.
    this.#free = undefined;
    for (const op of ops) {
      if (op.type === 'put') batch._put(op.key, op.value);
      else batch._del(op.key);
    }
    batch._write({ sync }, (error) => {
      batch._clear();
      this.#free = batch;
      done(error);
    });
  }
}

function bytesOf(ops: readonly WriteOp[]): number {
  let bytes = 0;
  for (const op of ops) bytes += op.key.length + (op.type === 'put' ? op.value.length : 0);
  return bytes;
}

function rocksOp(op: WriteOp): RocksOp {
  return op.type === 'put'
    ? { type: 'put', key: asBuffer(op.key), value: asBuffer(op.value) }
    : { type: 'del', key: asBuffer(op.key) };
}
