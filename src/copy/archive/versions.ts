import { equalBytes, toMapKey } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { revisionBefore, revisionOf } from '../../chain/ledger/fold.js';
import type { KeyVersion } from '../../gen/keychaindb/v1/kv.js';
import { ChainRecord, type Envelope } from '../../gen/keychaindb/v1/log.js';
import { isIn, namesOf } from '../../model/operations/key-range.js';
import { changesKey, deletedRangesOf, writesOf } from '../../model/operations/records.js';
import { changesOf, deletionOf, revisionsText } from './changes.js';
import type { Leg } from './lineage.js';
import { readSegmentOrDamage } from './segments.js';
import { readSnapshotParts } from './snapshots.js';
import type { Timeline } from './timeline.js';

/*
 * The versions of one key from an archive, newest first. Each write names the version that it has replaced, so the reader skips the
 * segments in between. It has to read them all only for the times in which the key was absent.
 */

/** @param notice is told where versions may be missing */
export async function* versionsAlong(
  legs: readonly Leg[],
  { key, through }: { readonly key: Uint8Array; readonly through: number },
  notice: (text: string) => void,
): AsyncIterable<KeyVersion> {
  const reader = new VersionReader(key, through, notice);
  for (const [at, { timeline, fork }] of [...legs.entries()].reverse()) {
    if (fork?.isSeamless) reader.skipTo(fork.revision);
    else if (fork !== undefined) reader.passGap(fork.revision);
    yield* reader.inLog(timeline);
    if (legs[at - 1]?.fork?.isSeamless !== true) yield* reader.inOldestSnapshot(timeline);
  }
  const start = legs[0]?.timeline.spans[0]?.from.revision ?? 0;
  if (start > 1) notice(`the archived history begins at revision ${start}`);
}

class VersionReader {
  readonly #key: Uint8Array;
  readonly #notice: (text: string) => void;
  /** Every version after this revision was given. */
  #through: number;
  /** The oldest large deletion so far that covers the key. It has deleted the key if the version before it has a value. */
  #covering: KeyVersion | undefined;

  constructor(key: Uint8Array, through: number, notice: (text: string) => void) {
    this.#key = key;
    this.#through = through;
    this.#notice = notice;
  }

  skipTo(revision: number): void {
    this.#through = Math.min(this.#through, revision);
  }

  /** The archive lacks the revisions after this one. */
  passGap(revision: number): void {
    if (revision >= this.#through) return;
    const missing = revisionsText(revision + 1, this.#through);
    this.#notice(`the archive lacks ${missing}, so versions may be missing`);
    this.#covering = undefined;
    this.skipTo(revision);
  }

  async *inLog(timeline: Timeline): AsyncIterable<KeyVersion> {
    const { archive, runs } = timeline;
    const segments = timeline.segmentsBack(() => this.#through);
    let isDamaged = false;
    for await (const segment of archive.prefetch(segments, (it) =>
      readSegmentOrDamage(archive, it),
    )) {
      if (segment instanceof KeychainError) {
        this.#notice(segment.message);
        isDamaged = true;
        continue;
      }
      const { index, revision } = segment.last;
      // A longer segment of another shipper is still to come.
      const isInside = runs.some(({ first, last }) => first <= index && index < last.index);
      if (revision < this.#through && isInside && !isDamaged) continue;
      isDamaged = false;
      this.passGap(revision);
      const entries = segment.blocks.flatMap((block) => block.entries);
      for (const entry of entries.toReversed()) {
        if (revisionOf(entry) <= this.#through) yield* this.#inEntry(entry);
      }
      if (entries[0] !== undefined) this.skipTo(revisionBefore(entries[0]));
    }
  }

  /** A snapshot has no times and no authors. */
  async *inOldestSnapshot({ archive, snapshots: [snapshot] }: Timeline): AsyncIterable<KeyVersion> {
    if (snapshot === undefined) return;
    this.passGap(snapshot.revision);
    for await (const { $case, value } of readSnapshotParts(archive, snapshot)) {
      const entries = $case === 'keys' ? value.put : [];
      const entry = entries.find(({ key }) => equalBytes(key, this.#key));
      if (entry === undefined) continue;
      if (entry.revision <= this.#through) yield* this.#found({ ...entry, deleted: false });
      return;
    }
  }

  #inEntry(entry: Envelope): readonly KeyVersion[] {
    const { record } = ChainRecord.decode(entry.payload);
    if (record === undefined) return [];
    const key = this.#key;
    const write = writesOf(record).find((each) => changesKey(each) && equalBytes(each.key, key));
    const isCovered = deletedRangesOf(record).some((range) => isIn(namesOf(range), toMapKey(key)));
    if (write === undefined && !isCovered) return [];
    const [version] = changesOf(entry, record, [write ?? deletionOf(key)]);
    if (write === undefined || version === undefined) {
      this.#covering = version;
      return [];
    }
    if (write.replaced !== undefined) this.skipTo(write.replaced.revision);
    return this.#found(version);
  }

  #found(version: KeyVersion): readonly KeyVersion[] {
    const covering = this.#covering;
    this.#covering = undefined;
    this.skipTo(version.revision - 1);
    return covering === undefined || version.deleted ? [version] : [covering, version];
  }
}
