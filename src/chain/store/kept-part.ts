import { equalBytes } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { encoded } from '../../base/message-writer.js';
import { type SnapshotRecord, TransferProgress } from '../../gen/keychaindb/v1/log.js';
import { del, put, type WriteOp } from '../../log/engine/engine.js';
import { afterKey, metaKey, versionPrefix } from '../../log/engine/keys.js';
import { checksumIn, nameOf, unseal } from '../../log/engine/record.js';
import type { RecordReader, Records } from '../../log/records.js';
import { deleteRecords } from './base.js';

/*
 * An interrupted state transfer leaves version records in the store (R17). The next snapshot may come from another member, and be of a
 * later state. So it still lists each of its records in that range, but as a reference: the key and the checksum. The receiver
 * compares them with its own records, and deletes those that are not listed.
 */

const progressKey = metaKey('transferred');
/** If less of the kept part is used, the engine rewrites its files. */
const usedShareMin = 3 / 4;

export function recordProgress(progress: TransferProgress | undefined): WriteOp {
  return progress ? put(progressKey, encoded(TransferProgress, progress)) : del(progressKey);
}

/** Throws CORRUPT. */
export async function readProgress(store: RecordReader): Promise<TransferProgress | undefined> {
  const bytes = await store.get(progressKey);
  return bytes && TransferProgress.decode(bytes);
}

/** Version records sort before all other records. */
export function isKept({ key }: SnapshotRecord, kept: TransferProgress | undefined): boolean {
  return kept !== undefined && Buffer.compare(key, kept.through) <= 0;
}

/** Takes a record with its checksum. */
export function referenceTo({ key, value }: SnapshotRecord): SnapshotRecord {
  return { key, value: checksumIn(value) };
}

/** Walks once over the kept records, in the order of their keys. */
export class KeptPart {
  readonly progress: TransferProgress;
  readonly #records: Records;
  readonly #goesOn: () => boolean;
  #from: Uint8Array = versionPrefix;

  /** @param goesOn false: a later transfer owns the store */
  constructor(records: Records, progress: TransferProgress, goesOn: () => boolean) {
    this.progress = progress;
    this.#records = records;
    this.#goesOn = goesOn;
  }

  /** The records of the next references. Deletes the records between them. Throws CORRUPT. */
  async resolve(references: readonly SnapshotRecord[]): Promise<readonly SnapshotRecord[]> {
    const last = references.at(-1);
    if (last === undefined) return [];
    const range = { gte: this.#from, lt: afterKey(last.key) };
    const found: SnapshotRecord[] = [];
    this.#from = range.lt;
    for await (const page of this.#records.sealedPages(range)) {
      if (!this.#goesOn()) return [];
      const deletions: WriteOp[] = [];
      for (const [key, sealed] of page) {
        const next = references[found.length] ?? last;
        if (!equalBytes(key, next.key)) deletions.push(del(key));
        else if (equalBytes(checksumIn(sealed), next.value))
          found.push({ key, value: unseal(key, sealed) });
      }
      if (deletions.length === 0) continue;
      this.#records.write(deletions, { sync: false });
      await this.#records.settled();
    }
    const missing = references[found.length];
    if (missing === undefined) return found;
    const what = `the state transfer can't resume: record ${nameOf(missing.key)} is missing or differs`;
    throw new KeychainError('CORRUPT', what);
  }

  /** Deletes the records after the last reference, before new ones need their space. @param usedBytes of the resolved records */
  async finish(usedBytes: number): Promise<void> {
    const lt = afterKey(this.progress.through);
    await deleteRecords(this.#records, { gte: this.#from, lt }, this.#goesOn);
    if (usedBytes >= usedShareMin * this.progress.bytes || !this.#goesOn()) return;
    // A transfer that waited for this would look stuck. If the disk fails, its next write does, too.
    this.#records.reclaim({ gte: versionPrefix, lt }).catch(() => undefined);
    this.#records.collect({ isAll: false, goesOn: this.#goesOn }).catch(() => undefined);
  }
}
