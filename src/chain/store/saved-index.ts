import { equalBytes, toMapKey } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { encoded, MessageWriter } from '../../base/message-writer.js';
import { IndexChunk, type IndexedVersion, SavedIndex } from '../../gen/keychaindb/v1/store.js';
import { put } from '../../log/engine/engine.js';
import { indexChunkKey, indexChunksOf, metaKey, rangeOfPrefix } from '../../log/engine/keys.js';
import type { EventLog } from '../../log/event-log.js';
import type { Store } from '../../log/open-log.js';
import type { Records } from '../../log/records.js';
import { deleteRecords } from './base.js';
import type { KeyIndex } from './key-index.js';

/*
 * A large store keeps a copy of its index, so that a start reads only the version records that were written after it. The copy is
 * never the only source of anything: without it a start reads all records.
 */

export const savedIndexKey = metaKey('saved-index');

/** Bytes of a saved version besides its key, about. */
const versionBytes = 24;

export interface Saving {
  /** The index is saved through this entry, which the store has as committed. */
  readonly entry: number;
  readonly revision: number;
  readonly chunkBytes: number;
  /** Asked after each chunk; false ends the work. Meanwhile the index may gain versions, but must lose none. */
  readonly goesOn: () => Promise<boolean>;
}

/** Writes the chunks, then the record that names them. Returns that record; undefined: the work was ended. */
export async function saveIndex(
  { log, records }: Store,
  index: KeyIndex,
  rangeDeletions: readonly Uint8Array[],
  { entry, revision, chunkBytes, goesOn }: Saving,
): Promise<SavedIndex | undefined> {
  const logStart = log.start.index;
  // An interrupted save may have left other chunks for this entry.
  await deleteRecords(records, rangeOfPrefix(indexChunksOf(entry)), goesOn);
  if (!(await goesOn())) return undefined;
  let count = 0;
  for (const { bytes, versions } of chunksOf(index, entry, chunkBytes)) {
    records.write([put(indexChunkKey(entry, count), bytes)], { sync: false });
    count += versions;
    await records.settled();
    if (!(await goesOn())) return undefined;
  }
  const saved = { entry, revision, versions: count, logStart, rangeDeletions, sweptThrough: 0 };
  await recordSaved(records, saved);
  return saved;
}

export function recordSaved(records: Records, saved: SavedIndex): Promise<void> {
  records.write([put(savedIndexKey, encoded(SavedIndex, saved))], { sync: false });
  return records.settled();
}

/** Once the log begins after the copy, a sweep may delete a tombstone that the copy lacks. A start would bring that key back. */
export function isUsable(saved: SavedIndex | undefined, log: EventLog): saved is SavedIndex {
  return saved !== undefined && log.start.index <= saved.entry;
}

/** Encodes each version at once. The objects of a whole chunk would survive garbage collections, and make them slow. */
function* chunksOf(
  index: KeyIndex,
  entry: number,
  chunkBytes: number,
): Iterable<{ readonly bytes: Uint8Array; readonly versions: number }> {
  const { rows } = index;
  const writer = new MessageWriter();
  let [bytes, versions] = [0, 0];
  for (const [name, row] of index.versionsThrough(entry)) {
    const { modRevision, createRevision, version, lease } = rows.describe(row);
    const indexed: IndexedVersion = {
      key: Buffer.from(name, 'latin1'),
      revision: modRevision,
      index: rows.entry.of(row),
      createRevision,
      version,
      lease,
      recordBytes: rows.bytes.of(row),
      valueBytes: rows.valueBytes.of(row),
      blobAddress: rows.address(row),
    };
    // Protobuf reads a sequence of messages as one, with all their repeated items.
    IndexChunk.encode({ versions: [indexed] }, writer);
    versions += 1;
    bytes += name.length + versionBytes;
    if (bytes < chunkBytes) continue;
    yield { bytes: writer.finish(), versions };
    [bytes, versions] = [0, 0];
  }
  if (versions > 0) yield { bytes: writer.finish(), versions };
}

/** Fills an empty index. Returns undefined if the store has no copy that counts. Throws CORRUPT; the index is useless then. */
export async function loadIndex(
  { log, records }: Store,
  index: KeyIndex,
  watermark: number,
): Promise<SavedIndex | undefined> {
  const bytes = await records.get(savedIndexKey);
  const saved = bytes && SavedIndex.decode(bytes);
  if (!isUsable(saved, log) || saved.entry > watermark) return undefined;
  let count = 0;
  let last: IndexedVersion | undefined;
  const advance = (next?: IndexedVersion): void => {
    if (last !== undefined && !isSwept(last, next, saved.sweptThrough)) {
      const row = index.add(toMapKey(last.key), last, last.recordBytes, last.valueBytes);
      index.rows.setAddress(row, last.blobAddress);
    }
    last = next;
  };
  for await (const [, chunk] of records.scan(indexChunksOf(saved.entry))) {
    for (const each of IndexChunk.decode(chunk).versions) {
      // A version with a damaged record is left out, so that the start reads all records and reports the damage again.
      if (each.version > 0 && each.recordBytes === 0) continue;
      advance(each);
      count += 1;
    }
  }
  advance();
  if (count === saved.versions) return saved;
  throw new KeychainError('CORRUPT', 'the saved index lacks versions');
}

/** Has `KeyIndex.prune` removed a version? It removes tombstones and replaced versions through an entry. */
function isSwept(each: IndexedVersion, next: IndexedVersion | undefined, through: number): boolean {
  if (each.version === 0) return each.index <= through;
  return next !== undefined && next.index <= through && equalBytes(next.key, each.key);
}
