import { followedBy } from '../backup/continuation.js';
import type { RestoredPart } from '../backup/restored-node.js';
import { toMapKey } from '../base/bytes.js';
import { KeychainError } from '../base/errors.js';
import { isIn, namesOf } from '../data/key-range.js';
import type { RangeEntry } from '../gen/keychaindb/v1/kv.js';
import type { Envelope } from '../gen/keychaindb/v1/log.js';
import { isDamage } from '../log/event-log.js';
import type { Archive } from './archive.js';
import { type Link, type Point, pointOf, pointText, type Snapshot, type Span } from './layout.js';
import { readSegment, SegmentChain } from './segments.js';
import { readSnapshotLink, readSnapshotParts } from './snapshots.js';
import { Timeline } from './timeline.js';

/* Finds a past state in an archive, and reads it: the newest snapshot before it, then the log. */

/** The state after the last entry at or before a revision, a wall time or a log index. With none of them: the end. */
export interface Target {
  readonly revision?: number | undefined;
  readonly time?: number | undefined;
  readonly index?: number | undefined;
  /** Its name, or the beginning of that. */
  readonly timeline?: string | undefined;
  /** Hex. The timeline of another cluster counts only if it is named. */
  readonly clusterId?: string | undefined;
}

export interface Located {
  readonly timeline: Timeline;
  readonly span: Span;
  readonly target: Target;
  /** Each of them leads to the target. Newest first. */
  readonly snapshots: readonly [Snapshot, ...Snapshot[]];
}

export interface ReadProgress {
  readonly pieces?: (count: number, total: number) => void;
  readonly entries?: (count: number, total: number) => void;
  readonly notice?: (text: string) => void;
}

const measures = ['revision', 'time', 'index'] as const;

/** All timelines, listed; the one that was written last comes last. Rejects with BAD_REQUEST if there is none. */
export async function listTimelines(archive: Archive): Promise<readonly Timeline[]> {
  const all = await Timeline.allIn(archive);
  for (const timeline of all) {
    await timeline.listRecent();
    await timeline.listOlder();
  }
  const used = all.filter(({ end }) => end !== undefined);
  if (used.length > 0) return used.sort((a, b) => (a.end?.time ?? 0) - (b.end?.time ?? 0));
  const message = `${archive.url} holds no archive: name the folder or URL that the servers have as --archive`;
  throw new KeychainError('BAD_REQUEST', message);
}

/** All timelines if no name is given. Throws BAD_REQUEST if none has the name. */
export function timelinesNamed(all: readonly Timeline[], name = ''): readonly Timeline[] {
  const exact = all.filter((each) => each.name === name);
  const found = exact.length > 0 ? exact : all.filter((each) => each.name.startsWith(name));
  if (found.length > 0) return found;
  throw new KeychainError('BAD_REQUEST', `there is no timeline ${name}. ${contentsText(all)}`);
}

/** Throws BAD_REQUEST if there are several: the newest one may be that of a drill. */
export function onlyTimeline(fitting: readonly Timeline[]): Timeline {
  const written = fitting.filter(({ end }) => end?.index !== 0);
  const [first = fitting[0], second] = written;
  if (first !== undefined && second === undefined) return first;
  const message = `${written.length} timelines fit: choose one with --timeline. ${contentsText(written)}`;
  throw new KeychainError('BAD_REQUEST', message);
}

/** Throws REVISION_NOT_FOUND, naming what can be restored, and as `onlyTimeline`. */
export function locate(all: readonly Timeline[], target: Target): Located {
  const named = timelinesNamed(all, target.timeline);
  const isEnd = measures.every((measure) => target[measure] === undefined);
  const covers = ({ from, to }: Pick<Span, 'from' | 'to'>): boolean =>
    !isAfter(from, target) && measures.every((measure) => to[measure] >= (target[measure] ?? 0));
  // A timeline with a gap at the target fits, too: the one that could fill the gap may be that of a drill.
  const surrounds = ({ spans: [first], end }: Timeline): boolean =>
    first !== undefined && end !== undefined && covers({ from: first.from, to: end });
  const fitting = named.filter((each) => isEnd || each.spans.some(covers) || surrounds(each));
  const own = fitting.filter(({ name }) => name.startsWith(`${target.clusterId}-`));
  const wantsOwn = target.clusterId !== undefined && target.timeline === undefined;
  if (wantsOwn && own.length === 0 && fitting.length > 0) {
    const message = `only the timeline of another cluster has ${targetText(target)}: if this cluster was restored or recovered from it, name it with --timeline. ${contentsText(fitting)}`;
    throw new KeychainError('BAD_REQUEST', message);
  }
  const timeline = fitting.length > 0 ? onlyTimeline(own.length > 0 ? own : fitting) : undefined;
  const span = timeline?.spans.findLast(covers);
  const [newest, ...older] = span?.snapshots.filter((it) => !isAfter(it, target)).reverse() ?? [];
  if (timeline === undefined || span === undefined || newest === undefined) {
    const message = `${targetText(target)} ${whyAbsent(named, target)}. ${contentsText(named)}`;
    throw new KeychainError('REVISION_NOT_FOUND', message);
  }
  const { end = span.to } = timeline;
  if (isEnd && end.index > span.to.index) {
    const message = `the archive goes on to ${pointText(end)}, but has a gap after ${pointText(span.to)}: accept the loss with --to-revision ${span.to.revision}`;
    throw new KeychainError('CORRUPT', message);
  }
  return { timeline, span, target, snapshots: [newest, ...older] };
}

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
    return await use(followedBy(parts, entriesAfter(link, located, progress)));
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

/** The keys with a prefix, sorted, as they were at a target. Rejects as `locate`. */
export async function readKeys(
  archive: Archive,
  { prefix, ...target }: Target & { readonly prefix: Uint8Array },
): Promise<{ readonly revision: number; readonly entries: readonly RangeEntry[] }> {
  const start = toMapKey(prefix);
  return readState(locate(await listTimelines(archive), target), async (parts) => {
    const found = new Map<string, RangeEntry>();
    let revision = 0;
    for await (const { $case, value } of parts) {
      if ($case === 'end') revision = value.revision;
      if ($case === 'deletedRange') {
        const range = namesOf(value);
        for (const name of found.keys()) if (isIn(range, name)) found.delete(name);
      }
      if ($case !== 'keys') continue;
      for (const entry of value.put.filter(({ key }) => toMapKey(key).startsWith(start))) {
        // A view would keep its whole object in memory.
        const copy = { ...entry, key: Buffer.from(entry.key), value: Buffer.from(entry.value) };
        found.set(toMapKey(entry.key), copy);
      }
      for (const key of value.deleted) found.delete(toMapKey(key));
    }
    const entries = [...found.values()].sort((a, b) => Buffer.compare(a.key, b.key));
    return { revision, entries };
  });
}

/** The entries from the first snapshot to the target. Throws CORRUPT unless each one follows the one before. */
async function* entriesAfter(
  link: Link,
  { timeline, span, target, snapshots }: Located,
  progress: ReadProgress,
): AsyncIterable<Envelope> {
  const { archive } = timeline;
  const chain = new SegmentChain(link);
  let reached: Point = snapshots[0];
  const segments = timeline.segments(link.index + 1);
  const read = archive.prefetch(segments, (it) => {
    return it.first > span.to.index ? Promise.resolve(undefined) : readSegment(archive, it);
  });
  try {
    for await (const segment of read) {
      if (segment === undefined || segment.first > chain.index + 1) break;
      for (const entry of chain.add(segment).flatMap(({ entries }) => entries)) {
        if (isAfter(pointOf(entry), target)) return;
        reached = pointOf(entry);
        yield entry;
      }
      progress.entries?.(chain.index - link.index, span.to.index - link.index);
    }
    if (chain.index < span.to.index)
      throw new KeychainError('CORRUPT', `the archive has lost entry ${chain.index + 1}`);
  } catch (error) {
    if (!isDamage(error)) throw error;
    if (reached.revision === target.revision || reached.index === target.index) return;
    const remedy = `The log is whole through ${pointText(reached)}: accept the loss with --to-revision ${reached.revision}`;
    throw new KeychainError('CORRUPT', `${KeychainError.from(error).message}. ${remedy}`);
  }
}

function isAfter(point: Point, target: Target): boolean {
  return measures.some((measure) => point[measure] > (target[measure] ?? Infinity));
}

function targetText({ revision, time, index }: Target): string {
  if (revision !== undefined) return `revision ${revision}`;
  if (time !== undefined) return new Date(time).toJSON();
  return index === undefined ? 'the end of the archive' : `entry ${index}`;
}

function whyAbsent(timelines: readonly Timeline[], target: Target): string {
  const spans = timelines.flatMap((each) => each.spans);
  if (spans.length === 0) return "can't be restored without a snapshot";
  if (spans.every(({ from }) => isAfter(from, target)))
    return 'is before the beginning of the archive: choose a later target';
  if (timelines.some(({ end }) => end !== undefined && isAfter(end, target)))
    return 'is in a gap of the archive: choose a target before or after the gap';
  return 'is after the last restorable change: choose an earlier target, or none for the end';
}

function contentsText(timelines: readonly Timeline[]): string {
  const texts = timelines.map(({ name, spans }) => {
    const ranges = spans.map(({ from, to }) => `${pointText(from)} to ${pointText(to)}`);
    return `Timeline ${name} has ${ranges.join(', and ') || 'no complete snapshot'}`;
  });
  return texts.join('. ');
}
