import { noBytes } from '../../../src/base/bytes.js';
import { encoded } from '../../../src/base/message-writer.js';
import { recordLevelKnown } from '../../../src/base/record-level.js';
import type { Archive } from '../../../src/copy/archive/archive.js';
import {
  endMarkerOf,
  linkOf,
  pointOf,
  segmentOf,
  snapshotFolder,
} from '../../../src/copy/archive/layout.js';
import { piecesFrom } from '../../../src/copy/archive/snapshots.js';
import type { Part } from '../../../src/copy/backup/snapshot-format.js';
import { ArchiveSegment, ArchiveSnapshotEnd } from '../../../src/gen/keychaindb/v1/backup.js';
import { ChainRecord, Envelope } from '../../../src/gen/keychaindb/v1/log.js';
import { encodeBlock, payloadChecksum } from '../../../src/log/block.js';

/* The archive that a cluster would write in an hour: a snapshot, then a segment with new keys for each second. */

export const putsInSegment = 10;
const timeline = 'ab-1';
const hour = Date.UTC(2026, 0, 1);
const value = Buffer.alloc(500, 'v');
const pageKeys = 500;

/** Entry N creates the key N at revision N. Returns the folder of the segments. */
export async function writeBusyHour(
  archive: Archive,
  keys: number,
  segments: number,
): Promise<string> {
  const put = (name: string, body: Uint8Array): Promise<void> =>
    archive.put({ name, body, recordLevel: recordLevelKnown });
  const entryAt = (index: number): Envelope => {
    const key = Buffer.from(`${index}`);
    const written = { key, value, createRevision: index, version: 1, replaced: undefined };
    const payload = encoded(ChainRecord, { record: { $case: 'put', value: written } });
    const at = hour + (index - keys - 1) * (1_000 / putsInSegment);
    const checksum = payloadChecksum(payload);
    return {
      ...Envelope.decode(noBytes),
      generation: 1,
      index,
      revision: index,
      at,
      payload,
      checksum,
    };
  };
  const at = pointOf(entryAt(keys));
  const snapshot = { ...at, folder: snapshotFolder(timeline, at, Buffer.of(1)), pieces: 0 };
  for await (const piece of piecesFrom(partsWith(keys), 4 << 20, async () => undefined)) {
    await put(snapshot.folder + snapshot.pieces, piece);
    snapshot.pieces += 1;
  }
  await put(endMarkerOf(snapshot), encoded(ArchiveSnapshotEnd, linkOf(entryAt(keys))));
  const write = async (second: number): Promise<string> => {
    const after = keys + second * putsInSegment;
    const previous = linkOf(entryAt(after));
    const entries = Array.from({ length: putsInSegment }, (_, n) => entryAt(after + 1 + n));
    const blocks = [encodeBlock({ chainId: 1, previous, entries }).bytes];
    const { name } = segmentOf(
      timeline,
      pointOf(entryAt(after + 1)),
      pointOf(entryAt(after + putsInSegment)),
    );
    const segment = { previousFingerprint: previous.fingerprint, beginsRun: second === 0, blocks };
    await put(name, encoded(ArchiveSegment, segment));
    return name;
  };
  let last = '';
  for await (const name of archive.prefetch(Array(segments).keys(), write)) last = name;
  return last.replace(/[^/]*$/, '');
}

async function* partsWith(keys: number): AsyncIterable<Part> {
  yield { $case: 'begin', value: { clusterId: Buffer.of(0xab), version: '' } };
  for (let done = 0; done < keys; done += pageKeys) {
    const put = Array.from({ length: Math.min(pageKeys, keys - done) }, (_, n) => {
      const revision = done + n + 1;
      return {
        key: Buffer.from(`${revision}`),
        value,
        revision,
        createRevision: revision,
        version: 1,
      };
    });
    yield { $case: 'keys', value: { put, deleted: [] } };
  }
  yield { $case: 'end', value: { revision: keys, keys, leases: 0, users: 0, at: hour } };
}
