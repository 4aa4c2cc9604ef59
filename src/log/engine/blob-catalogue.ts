import { noBytes, unpooled } from '../../base/bytes.js';
import { encoded } from '../../base/message-writer.js';
import { BlobFileRecord } from '../../gen/keychaindb/v1/store.js';
import { addressOf, encodeReference } from './blob-reference.js';
import {
  type BlobFiles,
  del,
  type Put,
  put,
  type ScanRange,
  type StorageEngine,
  valueBytesOf,
  type WriteOp,
} from './engine.js';
import { afterKey, blobFileKey, blobFilePrefix, numberOf, rangeOfPrefix } from './keys.js';
import { putSealed, unseal } from './record.js';

export interface BlobFile {
  readonly number: number;
  /** The lowest and the highest key whose value it holds. */
  firstKey: Uint8Array;
  lastKey: Uint8Array;
  bytes: number;
}

/** Appends values to a file, and resolves with their references. Its calls must not overlap. */
export type Append = (values: readonly Put[]) => Promise<Put[]>;

/** A file is full with so many values, too: one batch may have to replace all their references. */
const valuesMax = 16_384;

export function rangeOfFiles(files: readonly BlobFile[]): ScanRange {
  const keys = files.flatMap(({ firstKey, lastKey }) => [firstKey, lastKey]).sort(Buffer.compare);
  return { gte: keys[0] ?? noBytes, lt: afterKey(keys.at(-1) ?? noBytes) };
}

/** The blob files that a store uses. Each has a record in the keyspace. */
export class BlobCatalogue {
  readonly files = new Map<number, BlobFile>();
  bytes = 0;
  readonly #disk: BlobFiles;
  #lastNumber = 0;
  /** Files that have grown since their record was written. */
  readonly #changed = new Set<BlobFile>();

  constructor(disk: BlobFiles) {
    this.#disk = disk;
  }

  /** Returns the files without a record, which a crash has left. Throws CORRUPT at a damaged record. */
  async load(keyspace: StorageEngine): Promise<readonly number[]> {
    const onDisk = await this.#disk.list();
    this.#lastNumber = onDisk.reduce((a, b) => Math.max(a, b), 0);
    for await (const [key, sealed] of keyspace.scan(rangeOfPrefix(blobFilePrefix))) {
      const number = numberOf(key, blobFilePrefix.length);
      const file = { ...BlobFileRecord.decode(unseal(key, sealed)), number };
      // A crash may have left values without a batch at its end. They count as garbage.
      file.bytes = Math.max(file.bytes, await this.#disk.sizeOf(number));
      this.files.set(number, file);
      this.bytes += file.bytes;
      this.#lastNumber = Math.max(this.#lastNumber, number);
    }
    return onDisk.filter((number) => !this.files.has(number));
  }

  /** The store was emptied. No number is used again, so that a late reader can't meet a new file. */
  clear(): void {
    this.files.clear();
    this.#changed.clear();
    this.bytes = 0;
  }

  /** Returns a function that fills new files of about this size, one after the other. */
  appender(fileBytes: number): Append {
    let active: BlobFile | undefined;
    let count = 0;
    return async (values) => {
      const file = active ?? this.#newFile();
      count = (active === undefined ? 0 : count) + values.length;
      // After a failed sync, nothing more goes into this file.
      active = undefined;
      const contents = values.flatMap((op) => op.pieces ?? op.value);
      await this.#disk.append(file.number, file.bytes, contents);
      const references = this.#add(file, values);
      if (file.bytes < fileBytes && count < valuesMax) active = file;
      return references;
    };
  }

  #newFile(): BlobFile {
    this.#lastNumber += 1;
    return { number: this.#lastNumber, firstKey: noBytes, lastKey: noBytes, bytes: 0 };
  }

  #add(file: BlobFile, values: readonly Put[]): Put[] {
    let { firstKey, lastKey, bytes: offset } = file;
    const references = values.map((op) => {
      const { key, owner } = op;
      const length = valueBytesOf(op);
      if (Buffer.compare(key, lastKey) > 0) lastKey = key;
      if (offset === 0 || Buffer.compare(key, firstKey) < 0) firstKey = key;
      const reference = { file: file.number, offset, length };
      if (owner !== undefined) owner.address = addressOf(reference);
      offset += length;
      return put(key, encodeReference(key, reference));
    });
    this.bytes += offset - file.bytes;
    if (firstKey !== file.firstKey) file.firstKey = unpooled(firstKey);
    file.lastKey = unpooled(lastKey);
    file.bytes = offset;
    this.files.set(file.number, file);
    this.#changed.add(file);
    return references;
  }

  /** Adds the records of the files that have grown to a batch. */
  withChanges(ops: readonly WriteOp[]): readonly WriteOp[] {
    if (this.#changed.size === 0) return ops;
    const records = [...this.#changed].map((file) =>
      putSealed(blobFileKey(file.number), encoded(BlobFileRecord, file)),
    );
    this.#changed.clear();
    return ops.concat(records);
  }

  /** The deletion of a file's record. Once it is synced, the file may be removed. */
  forget(file: BlobFile): WriteOp {
    this.files.delete(file.number);
    this.#changed.delete(file);
    this.bytes -= file.bytes;
    return del(blobFileKey(file.number));
  }

  /** After a failure, the next opening finds the file without a record, and tries again. */
  remove(file: number): Promise<void> {
    return this.#disk.remove(file).catch(() => undefined);
  }
}
