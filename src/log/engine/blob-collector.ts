import { toMapKey } from '../../base/bytes.js';
import { leaveDamage } from '../../base/errors.js';
import type { RunningReads } from '../../base/running-reads.js';
import { type Append, type BlobCatalogue, type BlobFile, rangeOfFiles } from './blob-catalogue.js';
import { type BlobReference, referenceBytes, referenceIn, withValues } from './blob-reference.js';
import {
  type BlobFiles,
  type Collection,
  type Put,
  put,
  type StorageEngine,
  type StoredRecord,
  type WriteOp,
} from './engine.js';
import { unseal } from './record.js';

/*
 * The garbage collection of blob files. One scan of the keyspace sums the live bytes of each file. Files without any are removed. The
 * values of a file with much garbage are copied to a new file, and one synced batch replaces their references and deletes the old
 * file's record. If the write-ahead log loses that batch, the next start finds a record without its file, and reports the damage.
 *
 * Writes go on meanwhile. They never add a reference to a file of this pass, and a key that they change keeps that change.
 */

/** Bytes of values that are copied at a time. */
const copiedBytes = 4 << 20;
/** A file with less garbage is not worth its copy. */
const garbageShareMin = 1 / 4;
/** Files below this part of the full size are merged. */
const smallShare = 1 / 8;
/** A copy may take this part of the free space. */
const freeShareMax = 3 / 4;

export type Keyspace = StorageEngine & { readonly blobFiles: BlobFiles };

interface CollectorParts {
  readonly keyspace: Keyspace;
  readonly catalogue: BlobCatalogue;
  /** Of the keyspace and the files. */
  readonly reads: RunningReads;
  readonly fileBytes: number;
  /** Runs a step after all earlier writes have ended, and before any later one begins. */
  readonly inOrder: (step: () => Promise<void>) => Promise<void>;
  /** Writes a synced batch. Only such a step may call it. */
  readonly write: (ops: readonly WriteOp[]) => Promise<void>;
  readonly lost: (file: number) => void;
}

/** One pass over files that no longer grow. */
export class BlobCollector {
  readonly #parts: CollectorParts;
  readonly #collection: Collection;
  readonly #append: Append;
  /** The file that is being copied, and the keys up to its last one that writes have changed since its scan began. */
  #copying: { readonly file: BlobFile; readonly changedKeys: Set<string> } | undefined;

  constructor(parts: CollectorParts, collection: Collection) {
    this.#parts = parts;
    this.#collection = collection;
    this.#append = parts.catalogue.appender(parts.fileBytes);
  }

  /** Call this for each batch, in their order. */
  noteWrite(ops: readonly WriteOp[]): void {
    if (this.#copying === undefined) return;
    const { file, changedKeys } = this.#copying;
    for (const { key } of ops) {
      if (Buffer.compare(key, file.lastKey) <= 0) changedKeys.add(toMapKey(key));
    }
  }

  async run(files: readonly BlobFile[]): Promise<void> {
    const { keyspace, fileBytes } = this.#parts;
    const { isAll, goesOn } = this.#collection;
    const liveBytes = await this.#liveBytesOf(files).catch(leaveDamage);
    if (liveBytes === undefined) return;
    await this.#remove(files.filter(({ number }) => !liveBytes.has(number)));
    const used = files.filter(({ number }) => liveBytes.has(number));
    const small = used.filter(({ bytes }) => bytes < smallShare * fileBytes);
    // In the order of the keys, so that the new files have narrow ranges.
    for (const file of used.sort((a, b) => Buffer.compare(a.firstKey, b.firstKey))) {
      const live = liveBytes.get(file.number) ?? 0;
      const garbageMin = isAll ? 1 : garbageShareMin * file.bytes;
      const isWorth = file.bytes - live >= garbageMin || (small.length > 1 && small.includes(file));
      if (!isWorth || live > freeShareMax * (keyspace.space?.()?.freeBytes ?? Infinity)) continue;
      if (!(await goesOn())) return;
      await this.#relocate(file).catch(leaveDamage);
      this.#copying = undefined;
    }
  }

  /** A scan for each file would pass over all deletions behind that file, too. Undefined: the pass has ended. */
  async #liveBytesOf(files: readonly BlobFile[]): Promise<Map<number, number> | undefined> {
    const liveBytes = new Map<number, number>();
    const isWhole = await this.#scan(files, ({ file, length }) => {
      liveBytes.set(file, (liveBytes.get(file) ?? 0) + length);
    });
    return isWhole ? liveBytes : undefined;
  }

  /** Visits the references in the key range of these files. False: the pass has ended. Throws CORRUPT. */
  async #scan(
    files: readonly BlobFile[],
    visit: (reference: BlobReference, record: StoredRecord) => void,
  ): Promise<boolean> {
    const { keyspace } = this.#parts;
    const { goesOn } = this.#collection;
    const range = rangeOfFiles(files);
    // A scan skips a damaged part of a table, and its values would pass for garbage.
    await keyspace.verify?.(range, async () => void (await goesOn()));
    for await (const page of keyspace.pages(range)) {
      for (const record of page) {
        const reference = referenceIn(record[0], record[1]);
        if (reference !== undefined) visit(reference, record);
        // The value of a damaged reference would pass for garbage, too.
        else if (record[1].length === referenceBytes) unseal(record[0], record[1]);
      }
      if (!(await goesOn())) return false;
    }
    return goesOn();
  }

  async #relocate(file: BlobFile): Promise<void> {
    const { keyspace, inOrder, lost } = this.#parts;
    const changedKeys = new Set<string>();
    // The scan sees each write before this step, and each later write notes its keys.
    await inOrder(async () => {
      this.#copying = { file, changedKeys };
    });
    const live: StoredRecord[] = [];
    const isWhole = await this.#scan([file], (reference, record) => {
      if (reference.file === file.number) live.push(record);
    });
    if (!isWhole) return;
    const copies: Put[] = [];
    let isLost = false;
    const noteLoss = (): void => {
      isLost = true;
      lost(file.number);
    };
    for await (const page of withValues(keyspace.blobFiles, live, copiedBytes, noteLoss)) {
      if (isLost) return;
      copies.push(...(await this.#append(page.map(([key, value]) => put(key, value)))));
      if (!(await this.#collection.goesOn())) return;
    }
    await this.#remove([file], () => copies.filter(({ key }) => !changedKeys.has(toMapKey(key))));
  }

  /** @param references called in the order of the writes */
  async #remove(
    files: readonly BlobFile[],
    references: () => readonly WriteOp[] = () => [],
  ): Promise<void> {
    const { catalogue, reads, inOrder, write } = this.#parts;
    if (files.length === 0) return;
    await inOrder(() => write(references().concat(files.map((file) => catalogue.forget(file)))));
    // These reads may have seen the old references.
    await reads.ended();
    // One at a time: a file system that discards the freed blocks can hold up the log's syncs for a whole removal.
    for (const { number } of files) {
      await catalogue.remove(number);
      await this.#collection.goesOn(true);
    }
  }
}
