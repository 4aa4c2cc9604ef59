import { toMapKey } from '../../base/bytes.js';
import { isDamage, KeychainError } from '../../base/errors.js';
import { isClockStep, refuseDoubtfulTime, type StampedState } from '../../chain/ledger/log-time.js';
import type { RangeEntry } from '../../gen/keychaindb/v1/kv.js';
import type { Envelope } from '../../gen/keychaindb/v1/log.js';
import { isIn, namesOf } from '../../model/operations/key-range.js';
import type { KeySelection } from '../../model/operations/key-selection.js';
import { followedBy } from '../backup/continuation.js';
import type { RestoredPart } from '../backup/restored-node.js';
import { type Point, pointOf, pointText } from './layout.js';
import { isAfter, type Located } from './locate.js';
import { readSegment, SegmentChain } from './segments.js';
import { readSnapshotLink, readSnapshotParts, type SnapshotLink } from './snapshots.js';

/* Reads a past state from an archive: the newest snapshot before it, then the log. */

export interface ReadProgress {
  readonly pieces?: (count: number, total: number) => void;
  readonly entries?: (count: number, total: number) => void;
  readonly notice?: (text: string) => void;
  /** Called with the state that was chosen and its wall time, before the last part. */
  readonly reached?: (point: Point) => void;
}

/** Unreadable segments after which a reader stops looking for another copy of their entries. */
const overlapsMax = 16;

/** Gives `use` the state at the target, as the parts of a backup. If a snapshot is damaged, `use` is called again with an older one. */
export async function readState<Result>(
  located: Located,
  use: (parts: AsyncIterable<RestoredPart>) => Promise<Result>,
  progress: ReadProgress = {},
): Promise<Result> {
  const { archive } = located.timeline;
  const [snapshot, next, ...older] = located.snapshots;
  try {
    const link = await readSnapshotLink(archive, snapshot);
    const parts = readSnapshotParts(archive, snapshot, progress.pieces);
    return await use(dated(followedBy(parts, entriesAfter(link, located, progress)), located));
  } catch (error) {
    const { message, metadata } = KeychainError.from(error);
    if (!isDamage(error) || !metadata['object']?.startsWith(snapshot.folder)) throw error;
    if (next === undefined) {
      const remedy = 'no older snapshot leads to the target: `archive verify` shows what is whole';
      throw new KeychainError('CORRUPT', `${message}, and ${remedy}`);
    }
    progress.notice?.(`${message}: beginning with an older snapshot`);
    return readState({ ...located, snapshots: [next, ...older] }, use, progress);
  }
}

/** A backup ends with a wall time, and an archive has log times (R40). */
async function* dated(
  parts: AsyncIterable<RestoredPart>,
  { timeline }: Located,
): AsyncIterable<RestoredPart> {
  for await (const part of parts) {
    if (part.$case !== 'end') yield part;
    else
      yield {
        ...part,
        value: { ...part.value, at: Math.max(0, part.value.at + timeline.clockOffsetMs) },
      };
  }
}

/** The selected keys at a target, sorted. */
export async function readKeys(
  located: Located,
  keys: KeySelection,
): Promise<{
  readonly revision: number;
  readonly time: number;
  readonly entries: readonly RangeEntry[];
}> {
  // A view would keep its whole object in memory.
  const { found, ...state } = await readSelected(located, keys, (entry) => ({
    ...entry,
    key: Buffer.from(entry.key),
    value: Buffer.from(entry.value),
  }));
  return { ...state, entries: [...found.values()].sort((a, b) => Buffer.compare(a.key, b.key)) };
}

/** The selected keys at a target, by their names. @param keep gives what stays in memory of each */
export function readSelected<Kept>(
  located: Located,
  keys: KeySelection,
  keep: (entry: RangeEntry) => Kept,
): Promise<{
  readonly revision: number;
  readonly time: number;
  readonly users: number;
  readonly found: Map<string, Kept>;
}> {
  return readState(located, async (parts) => {
    const found = new Map<string, Kept>();
    let [revision, time, users] = [0, 0, 0];
    for await (const { $case, value } of parts) {
      if ($case === 'end') [revision, time, users] = [value.revision, value.at, value.users];
      if ($case === 'deletedRange') {
        const range = namesOf(value);
        for (const name of found.keys()) if (isIn(range, name)) found.delete(name);
      }
      if ($case !== 'keys') continue;
      for (const entry of value.put) {
        const name = toMapKey(entry.key);
        if (keys.hasName(name)) found.set(name, keep(entry));
      }
      for (const key of value.deleted) found.delete(toMapKey(key));
    }
    return { revision, time, users, found };
  });
}

/** The revision at the time of a target. It reads only the log. Rejects as `entriesAfter`. */
export async function revisionAtTime(located: Located): Promise<number> {
  const [snapshot] = located.snapshots;
  const link = await readSnapshotLink(located.timeline.archive, snapshot);
  let { revision } = snapshot;
  for await (const entry of entriesAfter(link, located, {})) revision = pointOf(entry).revision;
  return revision;
}

/** The entries from the first snapshot to the target. Throws CORRUPT at a hole, and BAD_REQUEST for a doubtful time. */
async function* entriesAfter(
  link: SnapshotLink,
  located: Located,
  progress: ReadProgress,
): AsyncIterable<Envelope> {
  const { timeline, target, snapshots } = located;
  let reached = timeline.dated(snapshots[0]);
  let last: Omit<StampedState, 'revision'> = { ...link, at: snapshots[0].time };
  let next: Envelope | undefined;
  try {
    for await (const entries of segmentsAfter(link, located, progress)) {
      for (const entry of entries) {
        const point = timeline.dated(pointOf(entry));
        next = isAfter(point, target) ? entry : undefined;
        if (next !== undefined) break;
        [reached, last] = [point, entry];
        yield entry;
      }
      if (next !== undefined) break;
    }
  } catch (error) {
    const { message, metadata } = KeychainError.from(error);
    const isReached = reached.revision === target.revision || reached.index === target.index;
    if (!isDamage(error) && !(isReached && metadata['key'])) throw error;
    const remedy = `The log is whole through ${pointText(reached)}: accept the loss with --to-revision ${reached.revision}`;
    if (!isReached) throw new KeychainError('CORRUPT', `${message}. ${remedy}`);
  }
  if (target.time !== undefined) {
    refuseDoubtfulTime(
      { time: target.time, clockOffsetMs: timeline.clockOffsetMs },
      { ...last, revision: reached.revision },
      next,
    );
    if (next !== undefined)
      refuseFuture({ reached, next: timeline.dated(pointOf(next)) }, timeline.archive.clock.wall());
  }
  progress.reached?.(reached);
}

/** Such a clock was never corrected, or its step was not logged. */
function refuseFuture({ reached, next }: Record<'reached' | 'next', Point>, now: number): void {
  if (next.time < now || !isClockStep(next.time - now)) return;
  const message = `that time is in a doubtful stretch: ${pointText(reached)} is followed by ${pointText(next)}, which is in the future. Find the revision with \`log dump\`, and name it with --to-revision`;
  throw new KeychainError('BAD_REQUEST', message);
}

/** The new entries of each segment, to the end of the span. Throws CORRUPT unless each one follows the one before. */
async function* segmentsAfter(
  link: SnapshotLink,
  { timeline, span }: Located,
  progress: ReadProgress,
): AsyncIterable<readonly Envelope[]> {
  const { archive } = timeline;
  const chain = new SegmentChain(link);
  const read = archive.prefetch(timeline.segments(link.index + 1), async (it) =>
    it.first > span.to.index ? undefined : readSegment(archive, it).catch(KeychainError.from),
  );
  let skipped = 0;
  let unreadable: KeychainError | undefined;
  for await (const segment of read) {
    if (segment instanceof KeychainError) {
      if (segment.metadata['object'] === undefined || ++skipped > overlapsMax)
        throw unreadable ?? segment;
      // Another shipper may have written the same entries.
      unreadable ??= segment;
      continue;
    }
    if (segment === undefined || segment.first > chain.index + 1) break;
    yield chain.add(segment).flatMap(({ entries }) => entries);
    progress.entries?.(chain.index - link.index, span.to.index - link.index);
  }
  if (chain.index < span.to.index)
    throw (
      unreadable ?? new KeychainError('CORRUPT', `the archive has lost entry ${chain.index + 1}`)
    );
}
