import { toHex } from '../../base/bytes.js';
import { crc32 } from '../../base/crc32.js';
import { revisionOf } from '../../chain/ledger/fold.js';
import type { View } from '../../gen/keychaindb/v1/coordinator.js';
import type { EntryId, Envelope } from '../../gen/keychaindb/v1/log.js';

/* The names of objects, and all that follows from names alone: what can be restored, and what has expired. Pure. */

export const rootFolder = 'v1/';
/** Holds the name of the timeline that began last. */
export const newestName = `${rootFolder}newest`;

export function markerOf(timeline: string): string {
  return `${rootFolder}${timeline}/marker`;
}

/** Is the object part of a snapshot or of the log? */
export function isData(name: string): boolean {
  return /\/(log|snapshots)\//.test(name);
}

/** The state after one entry. */
export interface Point {
  readonly index: number;
  readonly revision: number;
  /** Log time (R40). */
  readonly time: number;
}

/** Consecutive entries. */
export interface Run {
  readonly first: number;
  readonly last: Point;
}

export interface Segment extends Run {
  readonly name: string;
}

export interface Snapshot extends Point {
  readonly folder: string;
  readonly pieces: number;
}

/** Every state from one point through another can be restored. */
export interface Span {
  readonly from: Point;
  readonly to: Point;
  /** Oldest first. */
  readonly snapshots: readonly Snapshot[];
}

/** Names the entry that an object follows or ends with. Clones of a cluster give the same ids to different entries. */
export interface Link extends EntryId {
  /** Undefined: the writer had compacted the entry. */
  readonly fingerprint: number | undefined;
}

export function linkOf({ generation, index, at, checksum }: Envelope): Link {
  return { generation, index, fingerprint: crc32(Buffer.from(`${at} ${checksum}`)) };
}

export function sameLink(a: Link, b: Link): boolean {
  if (a.index !== b.index || a.generation !== b.generation) return false;
  return (a.fingerprint ?? b.fingerprint) === (b.fingerprint ?? a.fingerprint);
}

export function pointOf(entry: Envelope): Point {
  return { index: entry.index, revision: revisionOf(entry), time: entry.at };
}

export function pointText({ revision, time }: Omit<Point, 'index'>): string {
  return `revision ${revision} (${new Date(time).toJSON()})`;
}

export function timelineOf({ clusterId, lineage }: Pick<View, 'clusterId' | 'lineage'>): string {
  return `${toHex(clusterId)}-${lineage}`;
}

function digits(...numbers: readonly number[]): string {
  return numbers.map((number) => String(Math.floor(number)).padStart(16, '0')).join('-');
}

/** The times of entries never go back, so segments sort by their first entries. */
export function segmentOf(timeline: string, first: Point, last: Point): Segment {
  const hour = new Date(first.time).toISOString().slice(0, 13);
  const file = digits(first.index, last.index, last.revision, last.time);
  return { name: `${rootFolder}${timeline}/log/${hour}/${file}`, first: first.index, last };
}

/** Undefined for any other file. */
export function parseSegment(name: string): Segment | undefined {
  const numbers = /\/(\d{16})-(\d{16})-(\d{16})-(\d{16})$/.exec(name)?.map(Number);
  const [, first = 0, index = 0, revision = 0, time = 0] = numbers ?? [];
  return numbers && { name, first, last: { index, revision, time } };
}

/** @param unique two shippers may save the same state in different pieces */
export function snapshotFolder(timeline: string, at: Point, unique: Uint8Array): string {
  const name = `${digits(at.index, at.revision, at.time)}-${toHex(unique)}`;
  return `${rootFolder}${timeline}/snapshots/${name}/`;
}

export function endMarkerOf({ folder, pieces }: Snapshot): string {
  return `${folder}end-${pieces}`;
}

/** Undefined for any other folder. Without an end marker the snapshot has 0 pieces. */
export function parseSnapshot(folder: string, names: readonly string[]): Snapshot | undefined {
  const numbers = /\/(\d{16})-(\d{16})-(\d{16})-[0-9a-f]+\/$/.exec(folder)?.map(Number);
  const [, index = 0, revision = 0, time = 0] = numbers ?? [];
  const [pieces = 0] = names.flatMap((name) => /\/end-(\d{1,6})$/.exec(name)?.[1] ?? []);
  return numbers && { folder, index, revision, time, pieces: Number(pieces) };
}

export function piecesOf({ folder, pieces }: Snapshot): string[] {
  return Array.from({ length: pieces }, (_, at) => `${folder}${at}`);
}

export function objectsOf(snapshot: Snapshot): string[] {
  return [endMarkerOf(snapshot), ...piecesOf(snapshot)];
}

/** Joins runs that touch or overlap. */
export function merged(runs: readonly Run[]): Run[] {
  const result: Run[] = [];
  for (const { first, last } of runs.toSorted((a, b) => a.first - b.first)) {
    const before = result.at(-1);
    if (before === undefined || first > before.last.index + 1) result.push({ first, last });
    else if (last.index > before.last.index) result.splice(-1, 1, { first: before.first, last });
  }
  return result;
}

/** Snapshots and merged runs come oldest first, and so do the spans. */
export function spansOf(snapshots: readonly Snapshot[], runs: readonly Run[]): Span[] {
  const spans: Span[] = [];
  for (const snapshot of snapshots) {
    const { index } = snapshot;
    const end = runs.find(({ first, last }) => first <= index + 1 && index < last.index)?.last;
    const before = index <= (spans.at(-1)?.to.index ?? -1) ? spans.pop() : undefined;
    const time = Math.max(snapshot.time, end?.time ?? 0, before?.to.time ?? 0);
    spans.push({
      from: before?.from ?? snapshot,
      to: { index: end?.index ?? index, revision: (end ?? snapshot).revision, time },
      snapshots: [...(before?.snapshots ?? []), snapshot],
    });
  }
  return spans;
}

/** The snapshots that no state from this time on needs. Two always stay, because one may be damaged. */
export function expired(snapshots: readonly Snapshot[], keptFrom: number): readonly Snapshot[] {
  const firstYoung = snapshots.findIndex(({ time }) => time > keptFrom);
  const old = firstYoung < 0 ? snapshots.length : firstYoung;
  return snapshots.slice(0, Math.max(0, Math.min(old - 1, snapshots.length - 2)));
}

/**
 * The log time from which states are kept. A lone server that starts with its clock far ahead seems to have been idle (R40), so the
 * longest pause between snapshots counts as two intervals at most.
 */
export function keptFrom(
  snapshots: readonly Snapshot[],
  { lastAt, keepMs, snapshotMs }: Record<'lastAt' | 'keepMs' | 'snapshotMs', number>,
): number {
  const pauses = snapshots.map(({ time }, at) => {
    const end = snapshots[at + 1]?.time ?? lastAt;
    return end > lastAt - keepMs ? end - time : 0;
  });
  return lastAt - keepMs - Math.max(0, Math.max(...pauses) - 2 * snapshotMs);
}
