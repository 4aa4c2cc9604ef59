import { fromMapKey, noBytes, toMapKey } from '../../base/bytes.js';
import { isDamage, KeychainError } from '../../base/errors.js';
import { revisionBefore, revisionOf } from '../../chain/ledger/fold.js';
import { wallOf } from '../../chain/ledger/log-time.js';
import type { KeyChange } from '../../gen/keychaindb/v1/kv.js';
import { ChainRecord, type Envelope } from '../../gen/keychaindb/v1/log.js';
import { authorOf } from '../../model/operations/author.js';
import { isIn, namesOf } from '../../model/operations/key-range.js';
import type { KeySelection } from '../../model/operations/key-selection.js';
import {
  changesKey,
  deletedRangesOf,
  type LogRecord,
  type Write,
  writesOf,
} from '../../model/operations/records.js';
import type { Fork, Leg } from './lineage.js';
import { locate } from './locate.js';
import { readSelected } from './reader.js';
import { readSegmentOrDamage, SegmentChain } from './segments.js';
import type { Timeline } from './timeline.js';

/*
 * The changes of some keys from an archive, with their times and authors, as a watch gets them from a cluster. The names of the segments
 * say where a revision is, so no snapshot is read unless a large deletion comes. Each segment must begin at the revision that was reached.
 */

export interface WantedChanges {
  readonly keys: KeySelection;
  /** The changes after this revision are wanted, and those through that one. */
  readonly after: number;
  readonly through: number;
  /** Fail at a restore or a recovery that has given up revisions. Otherwise only the changes that led to the present state count. */
  readonly isAudit?: boolean | undefined;
}

/** With these changes, the reader has all through the revision. Their bytes are views of a whole segment. */
export interface ArchivedRevision {
  readonly revision: number;
  readonly changes: readonly KeyChange[];
}

/** Revisions that can't be given. As with a cluster, the reason is COMPACTED, and `historyFrom` says where a reader can go on. */
export function missingRevisions(message: string, next: number, isAtEnd = false): KeychainError {
  const metadata = { historyFrom: `${next}`, ...(isAtEnd && { atEnd: 'true' }) };
  return new KeychainError('COMPACTED', message, metadata);
}

export function revisionsText(first: number, last: number): string {
  return first === last ? `revision ${first}` : `the revisions ${first} to ${last}`;
}

/** Oldest first. It ends early if the last timeline has not come that far yet. Throws `missingRevisions`. */
export async function* changesAlong(
  legs: readonly Leg[],
  wanted: WantedChanges,
): AsyncIterable<ArchivedRevision> {
  let { after } = wanted;
  for (const [at, { timeline, fork }] of legs.entries()) {
    const isPast =
      fork !== undefined && after >= Math.max(fork.revision + 1, fork.resumesAfter - 1);
    const through = Math.min(wanted.through, lastRevisionOf({ timeline, fork }));
    if (after < through) {
      const reader = new LogReader(timeline, { ...wanted, after, through }, at === 0);
      yield* reader.read();
      after = reader.reached;
      if (after < through) reader.refuseLostEnd(fork);
    }
    if (fork === undefined || after >= wanted.through) return;
    if (wanted.isAudit && !isPast) refuseAbandoned(timeline, fork, after);
    if (fork.isSeamless && fork.childStart > after) {
      after = Math.min(fork.childStart, wanted.through);
      yield { revision: after, changes: [] };
    }
  }
}

/** The last revision that is read from a timeline. A recovered child may have the last ones before its fork, which the parent lacks. */
function lastRevisionOf({ timeline, fork }: Leg): number {
  if (fork === undefined) return Infinity;
  return Math.min(fork.revision, Math.max(fork.childStart, timeline.end?.revision ?? 0));
}

/** @param reached beyond the fork, it is a revision that the reader had from the lost cluster */
function refuseAbandoned({ name, end }: Timeline, fork: Fork, reached: number): void {
  const archived = end?.revision ?? 0;
  const last = Math.max(archived, reached);
  // A standby's restore bumps no revision, so its cluster makes the same ones again.
  if (last <= fork.revision || fork.resumesAfter <= fork.revision) return;
  // The child's beginning is missing, too. Its reader names that gap.
  if (!fork.isSeamless && reached >= archived) return;
  const lost = revisionsText(fork.revision + 1, last);
  const where = archived > reached ? `, which --timeline ${name} reads` : '';
  const message = `a restore or a recovery went back to revision ${fork.revision}, and gave up ${lost}${where}`;
  throw missingRevisions(message, (fork.isSeamless ? fork.resumesAfter : archived) + 1);
}

/** Reads the log of one timeline. */
class LogReader {
  /** Every change through this revision was given. */
  reached: number;
  readonly #timeline: Timeline;
  readonly #wanted: WantedChanges;
  readonly #isOldest: boolean;
  /** The names of the selected keys that exist. They are read at the first large deletion, which names none of its keys. */
  #living: Set<string> | undefined;
  /** Of a segment since the last readable one. */
  #damage: KeychainError | undefined;

  constructor(timeline: Timeline, wanted: WantedChanges, isOldest: boolean) {
    this.reached = wanted.after;
    this.#timeline = timeline;
    this.#wanted = wanted;
    this.#isOldest = isOldest;
  }

  async *read(): AsyncIterable<ArchivedRevision> {
    const { archive } = this.#timeline;
    const { after, through } = this.#wanted;
    const chain = new SegmentChain();
    const read = archive.prefetch(this.#timeline.segmentsAfter(after), (segment) =>
      readSegmentOrDamage(archive, segment),
    );
    for await (const segment of read) {
      // Another shipper may have written the same entries.
      if (segment instanceof KeychainError) {
        this.#damage ??= segment;
        continue;
      }
      const entries = chain.add(segment).flatMap((block) => block.entries);
      const before = entries[0] === undefined ? 0 : revisionBefore(entries[0]);
      // Revision 1 is the empty store.
      if (before > Math.max(this.reached, 1)) throw this.#gap(before);
      this.#damage = undefined;
      for (const entry of entries) {
        const revision = revisionOf(entry);
        if (revision <= this.reached || revision > through) continue;
        const changes = await this.#changesOf(entry);
        this.reached = revision;
        if (changes.length > 0) yield { revision, changes };
      }
      this.reached = Math.max(this.reached, Math.min(segment.last.revision, through));
      yield { revision: this.reached, changes: [] };
      if (this.reached >= through) return;
    }
  }

  /** Call this if the log has ended early. It returns if the rest may still come. */
  refuseLostEnd(fork: Fork | undefined): void {
    const { end, marker, snapshots } = this.#timeline;
    const { through } = this.#wanted;
    if (fork !== undefined) throw this.#gap(through);
    const isPassed =
      (end?.revision ?? 0) > this.reached || (marker?.index ?? 0) > (end?.index ?? 0);
    const next = snapshots.find(({ revision }) => revision > this.reached);
    if (isPassed) throw this.#gap(next?.revision ?? through, true);
  }

  #gap(missing: number, isAtEnd = false): KeychainError {
    const last = Math.min(missing, this.#wanted.through);
    const start = this.#timeline.spans[0]?.from;
    if (this.#isOldest && !this.#damage && start !== undefined && this.reached < start.revision) {
      const since = new Date(this.#timeline.dated(start).time).toJSON();
      const message = `the archive lacks ${revisionsText(this.reached + 1, last)}: it begins at ${since}, as --archive-keep allows`;
      return missingRevisions(message, last + 1);
    }
    const cause = this.#damage === undefined ? '' : `: ${this.#damage.message}`;
    const message = `the archive has a gap, and lacks ${revisionsText(this.reached + 1, last)}${cause}`;
    return missingRevisions(message, last + 1, isAtEnd);
  }

  async #changesOf(entry: Envelope): Promise<readonly KeyChange[]> {
    const { record } = ChainRecord.decode(entry.payload);
    if (record === undefined) return [];
    const { keys } = this.#wanted;
    const deleted: Write[] = [];
    for (const range of deletedRangesOf(record).map(namesOf)) {
      if (!keys.overlaps(range)) continue;
      this.#living ??= await this.#namesBefore(entry);
      const names = [...this.#living].filter((name) => isIn(range, name));
      for (const name of names.sort()) deleted.push(deletionOf(fromMapKey(name)));
    }
    const named = writesOf(record).filter((write) => changesKey(write) && keys.has(write.key));
    const writes = deleted.concat(named);
    for (const { key, value } of this.#living === undefined ? [] : writes) {
      if (value === undefined) this.#living?.delete(toMapKey(key));
      else this.#living?.add(toMapKey(key));
    }
    return changesOf(entry, record, writes);
  }

  async #namesBefore(entry: Envelope): Promise<Set<string>> {
    try {
      const located = locate([this.#timeline], { index: entry.index - 1 });
      const { found } = await readSelected(located, this.#wanted.keys, () => true);
      return new Set(found.keys());
    } catch (thrown) {
      const { reason, message } = KeychainError.from(thrown);
      if (reason !== 'REVISION_NOT_FOUND' && !isDamage(thrown)) throw thrown;
      const revision = revisionOf(entry);
      const what = `revision ${revision} deletes a range, and the archive lacks the state that names its keys: ${message}`;
      throw missingRevisions(what, revision + 1);
    }
  }
}

export function deletionOf(key: Uint8Array): Write {
  return { key, existed: true, replaced: undefined };
}

/** Some writes of an entry, with its time and its author. */
export function changesOf(
  entry: Envelope,
  record: LogRecord,
  writes: readonly Write[],
): readonly KeyChange[] {
  if (writes.length === 0) return [];
  const [revision, time, author] = [revisionOf(entry), wallOf(entry), authorOf(entry, record)];
  return writes.map(({ key, value, createRevision = 0, version = 0, lease }) => ({
    key,
    revision,
    deleted: value === undefined,
    value: value ?? noBytes,
    createRevision,
    version,
    lease,
    previous: undefined,
    time,
    author,
  }));
}
