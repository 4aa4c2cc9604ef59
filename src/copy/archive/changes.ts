import { fromMapKey, noBytes, toMapKey } from '../../base/bytes.js';
import { pause } from '../../base/clock.js';
import { revisionOf } from '../../chain/ledger/fold.js';
import { wallOf } from '../../chain/ledger/log-time.js';
import type { KeyChange, RangeEntry } from '../../gen/keychaindb/v1/kv.js';
import { ChainRecord, type Envelope } from '../../gen/keychaindb/v1/log.js';
import { authorOf } from '../../model/operations/author.js';
import { isIn, type NameRange, namesOf, overlaps } from '../../model/operations/key-range.js';
import {
  changesKey,
  deletedRangesOf,
  type Write,
  writesOf,
} from '../../model/operations/records.js';
import type { Archive } from './archive.js';
import { type Located, listTimelines, locate, type Target } from './locate.js';
import { entriesAfter } from './reader.js';
import { readSnapshotLink, readSnapshotParts } from './snapshots.js';

/* The changes of some keys from an archive, with their times and authors, as a watch gets them from a cluster. */

export interface WantedChanges extends Pick<Target, 'timeline' | 'clusterId'> {
  readonly keys: NameRange;
  /** The changes after this revision are wanted, and those through that one. No end: all that the archive has. */
  readonly after: number;
  readonly through?: number | undefined;
}

export interface ArchivedChanges {
  /** Of the snapshot that the changes follow. It is later than `after` if the archive begins later. */
  readonly revision: number;
  /** The keys in that snapshot. */
  readonly entries: readonly RangeEntry[];
  /** Oldest first. Read them once. Their bytes are views of whole segments. Throws CORRUPT. */
  readonly changes: AsyncIterable<KeyChange>;
}

/** An archive follows its cluster by about a second. A reader lists it again so often, after such a pause. */
const lagTries = 5;
const lagPauseMs = 1_000;

/** Rejects as `locate`. */
export async function readChanges(
  archive: Archive,
  wanted: WantedChanges,
): Promise<ArchivedChanges> {
  const located = await locateSoon(archive, wanted);
  const { snapshots } = located;
  const snapshot =
    snapshots.find(({ revision }) => revision <= wanted.after) ?? snapshots.at(-1) ?? snapshots[0];
  const found = new Map<string, RangeEntry>();
  for await (const { $case, value } of readSnapshotParts(archive, snapshot)) {
    for (const entry of $case === 'keys' ? value.put : []) {
      if (isIn(wanted.keys, toMapKey(entry.key)))
        found.set(toMapKey(entry.key), {
          ...entry,
          key: Buffer.from(entry.key),
          value: Buffer.from(entry.value),
        });
    }
  }
  const link = await readSnapshotLink(archive, snapshot);
  const living = new Set(found.keys());
  async function* changes(): AsyncIterable<KeyChange> {
    for await (const entry of entriesAfter(link, { ...located, snapshots: [snapshot] }, {})) {
      const all = applyEntry(entry, wanted.keys, living);
      if (revisionOf(entry) > wanted.after) yield* all;
    }
  }
  return { revision: snapshot.revision, entries: [...found.values()], changes: changes() };
}

async function locateSoon(
  archive: Archive,
  { through = 0, timeline, clusterId }: WantedChanges,
): Promise<Located> {
  for (let tries = 1; ; tries += 1) {
    const all = await listTimelines(archive);
    const isBehind = all.every(({ end }) => (end?.revision ?? 0) < through);
    if (!isBehind || tries === lagTries)
      return locate(all, { revision: through || undefined, timeline, clusterId });
    await pause(archive.clock, lagPauseMs);
  }
}

/**
 * Returns the changes of an entry within a range.
 * @param living the keys of the range that exist: a large deletion names none of its keys
 */
function applyEntry(entry: Envelope, keys: NameRange, living: Set<string>): readonly KeyChange[] {
  const { record } = ChainRecord.decode(entry.payload);
  if (record === undefined) return [];
  const ranges = deletedRangesOf(record)
    .map(namesOf)
    .filter((range) => overlaps(range, keys));
  const deleted = ranges.flatMap((range) => [...living].filter((name) => isIn(range, name)).sort());
  const writes = [
    ...deleted.map(
      (name): Write => ({ key: fromMapKey(name), existed: true, replaced: undefined }),
    ),
    ...writesOf(record).filter((write) => changesKey(write) && isIn(keys, toMapKey(write.key))),
  ];
  if (writes.length === 0) return [];
  const origin = {
    revision: revisionOf(entry),
    time: wallOf(entry),
    author: authorOf(entry, record),
  };
  return writes.map(({ key, value, createRevision = 0, version = 0, lease }) => {
    if (value === undefined) living.delete(toMapKey(key));
    else living.add(toMapKey(key));
    const object = { value: value ?? noBytes, createRevision, version, lease };
    return { key, deleted: value === undefined, ...object, previous: undefined, ...origin };
  });
}
