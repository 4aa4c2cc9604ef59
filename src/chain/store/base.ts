import { crc32 } from '../../base/crc32.js';
import { KeychainError } from '../../base/errors.js';
import {
  type EntryId,
  SnapshotBase,
  SnapshotChunk,
  type SnapshotRecord,
} from '../../gen/keychaindb/v1/log.js';
import {
  del,
  put,
  type ScanRange,
  type StoredRecord,
  type WriteOp,
} from '../../log/engine/engine.js';
import { baseKey, chunkKey, metaKey } from '../../log/engine/keys.js';
import { checksumIn } from '../../log/engine/record.js';
import { origin, sameEntry } from '../../log/event-log.js';
import type { Records } from '../../log/records.js';
import { emptyRevision } from '../ledger/fold.js';

/*
 * A base is the committed state at the entry before history begins, without the keys: users, tokens, leases and sessions. The keys of
 * that state are the version records through that entry. So a base is small, and one batch replaces it.
 */

/** Bytes of the records of one chunk of a base. */
export const chunkBytesMax = 256 << 10;

/** This record exists while a store holds only a part of a snapshot, or is being emptied (R17). */
export const incompleteKey = metaKey('incomplete');

export interface WholeBase {
  readonly base: SnapshotBase;
  /** In the order of their keys. */
  readonly records: readonly SnapshotRecord[];
}

/** Undefined: the log has everything. Throws KeychainError CORRUPT. */
export async function readBase(
  records: Pick<Records, 'get'>,
  key = baseKey,
): Promise<SnapshotBase | undefined> {
  const bytes = await records.get(key);
  return bytes && SnapshotBase.decode(bytes);
}

/** The base with its records, from one scan. Throws KeychainError CORRUPT. */
export async function readWholeBase(store: Pick<Records, 'scan'>): Promise<WholeBase | undefined> {
  const found: StoredRecord[] = [];
  for await (const record of store.scan(baseKey)) found.push(record);
  const [first, ...chunks] = found;
  if (first?.[0].length !== baseKey.length) return undefined;
  const base = SnapshotBase.decode(first[1]);
  const records: SnapshotRecord[] = [];
  for await (const record of checkedRecords(base, chunks)) records.push(record);
  return { base, records };
}

/** The records that store a base in the place of another one. */
export function recordBase(
  { base, records }: WholeBase,
  old: SnapshotBase | undefined,
  chunkBytes: number,
): readonly WriteOp[] {
  const parts = [...inChunks(records, chunkBytes)];
  const value = SnapshotBase.encode({ ...base, chunks: parts.length, stateHash: '' }).finish();
  const ops: WriteOp[] = [put(baseKey, value)];
  for (const [sequence, part] of parts.entries()) {
    const chunk = chunkOf(entryOf(base), sequence, sequence + 1 === parts.length, part);
    ops.push(put(chunkKey(sequence), SnapshotChunk.encode(chunk).finish()));
  }
  for (let sequence = parts.length; sequence < (old?.chunks ?? 0); sequence += 1) {
    ops.push(del(chunkKey(sequence)));
  }
  return ops;
}

/** Groups records into chunks of about this many bytes. The last chunk may be empty. */
export function* inChunks(
  records: readonly SnapshotRecord[],
  chunkBytes: number,
): Iterable<readonly SnapshotRecord[]> {
  let [from, bytes] = [0, 0];
  for (const [at, { key, value }] of records.entries()) {
    bytes += key.length + value.length;
    if (bytes < chunkBytes) continue;
    yield records.slice(from, at + 1);
    [from, bytes] = [at + 1, 0];
  }
  yield records.slice(from);
}

export function chunkOf(
  at: EntryId,
  sequence: number,
  last: boolean,
  records: readonly SnapshotRecord[],
  sealed?: true,
): SnapshotChunk {
  return { at, sequence, last, records, checksum: checksumOf({ records, sealed }), sealed };
}

/** The entry through which a base replaces the log; `origin` if there is no base. */
export function entryOf(base: Pick<SnapshotBase, 'at'> | undefined): EntryId {
  return base?.at ?? origin;
}

/** Of the data in a base. A base of record level 0 names none: its revision is its log index. */
export function revisionOfBase(base: SnapshotBase | undefined): number {
  if (base === undefined) return emptyRevision;
  return base.revision === 0 ? entryOf(base).index : base.revision;
}

/** The records in the encoded chunks of a base. Throws KeychainError CORRUPT if a chunk is missing or changed. */
export async function* checkedRecords(
  base: SnapshotBase,
  chunks: Iterable<StoredRecord> | AsyncIterable<StoredRecord>,
): AsyncIterable<SnapshotRecord> {
  let count = 0;
  for await (const [, bytes] of chunks) {
    if (count === base.chunks) break;
    const chunk = SnapshotChunk.decode(bytes);
    const wrong = faultOf(chunk, entryOf(base), count);
    if (wrong !== undefined) throw corrupt(base, wrong);
    count += 1;
    yield* chunk.records;
  }
  if (count < base.chunks) throw corrupt(base, `chunk ${count} of ${base.chunks} is missing`);
}

/** Why this chunk can't be the one with this number; undefined if it can. */
export function faultOf(chunk: SnapshotChunk, at: EntryId, sequence: number): string | undefined {
  const isIt = chunk.at !== undefined && sameEntry(chunk.at, at) && chunk.sequence === sequence;
  if (!isIt) return `chunk ${chunk.sequence} stands where chunk ${sequence} belongs`;
  if (checksumOf(chunk) === chunk.checksum) return undefined;
  return `chunk ${sequence}: its checksum doesn't match`;
}

function corrupt(base: SnapshotBase, what: string): KeychainError {
  return new KeychainError('CORRUPT', `the base at entry ${entryOf(base).index}: ${what}`);
}

function checksumOf({ records, sealed }: Pick<SnapshotChunk, 'records' | 'sealed'>): number {
  let sum = 0;
  for (const { key, value } of records) {
    sum = crc32(sealed ? checksumIn(value) : value, crc32(key, sum));
  }
  return sum;
}

/**
 * Deletes the records of a range, damaged ones too, one page in a batch. Returns their bytes in the keyspace.
 * @param isStill asked before each batch; false ends the deletion
 */
export async function deleteRecords(
  records: Records,
  range: ScanRange,
  isStill: () => boolean | Promise<boolean> = () => true,
): Promise<number> {
  let bytes = 0;
  for await (const page of records.sealedPages({ ...range, ignoresValues: true })) {
    if (!(await isStill())) break;
    for (const [key, value] of page) bytes += key.length + value.length;
    const ops = page.map(([key]) => del(key));
    records.write(ops, { sync: false });
    await records.settled();
  }
  return bytes;
}
