import { leaveDamage } from '../../base/errors.js';
import {
  type ArchivePeriod,
  TimelineMarker,
  type TimelineSummary,
} from '../../gen/keychaindb/v1/archive.js';
import { withOrderedTimes } from '../../migrate/archive-timelines.js';
import type { Archive } from './archive.js';
import {
  markerOf,
  merged,
  objectsOf,
  type Point,
  parseSegment,
  parseSnapshot,
  piecesOf,
  pointText,
  type Run,
  rootFolder,
  type Segment,
  type Snapshot,
  type Span,
  spansOf,
} from './layout.js';
import type { ArchiveKeys } from './object-format.js';

/** Markers hold no data, and must outlast every key. */
export const noKeys: ArchiveKeys = new Map();

/** How a shipper lists its own timeline again. */
interface Relisting {
  /** Gets the version of each listed object. */
  readonly versions?: Map<string, string>;
  /** These are taken for complete without a listing. */
  readonly trusted?: readonly Snapshot[];
}

/**
 * What an archive holds of one lineage of one cluster, by its listings. A busy week has 600,000 segments, so only the runs of each
 * hour stay in memory.
 */
export class Timeline {
  readonly archive: Archive;
  readonly name: string;
  /** Undefined: the timeline has no marker. */
  marker: TimelineMarker | undefined;
  /** These objects count as absent. The value is the id of the missing key, or undefined for damage. */
  readonly unreadable = new Map<string, string | undefined>();
  /** The snapshots that have all their objects, oldest first; and those of them that are readable. */
  complete: readonly Snapshot[] = [];
  snapshots: readonly Snapshot[] = [];
  /** Being written, abandoned, or damaged. */
  incomplete: readonly Snapshot[] = [];
  runs: readonly Run[] = [];
  spans: readonly Span[] = [];
  /** By folder, oldest first. Undefined: the hour was not listed yet. */
  #hours = new Map<string, readonly Run[] | undefined>();
  /** Written by this process, and not yet looked for in a listing. */
  #added: readonly Run[] = [];
  #relisted = 0;
  #firstWriteAt = Infinity;

  constructor(archive: Archive, name: string) {
    this.archive = archive;
    this.name = name;
  }

  /** None of them is listed yet. */
  static async allIn(archive: Archive): Promise<Timeline[]> {
    const folders = await archive.list(rootFolder);
    const names = folders.flatMap((folder) => /\/([0-9a-f]+-\d+)\/$/.exec(folder)?.[1] ?? []);
    return names.map((name) => new Timeline(archive, name));
  }

  /** The newest state that is named, whether it can be restored or not. */
  get end(): Point | undefined {
    const [logged, restorable] = [this.runs.at(-1)?.last, this.spans.at(-1)?.to];
    return (logged?.index ?? -1) > (restorable?.index ?? -1) ? logged : restorable;
  }

  /** The states between these points can't be restored. */
  get gaps(): readonly { readonly after: Point; readonly before: Point }[] {
    if ([...this.#hours.values()].includes(undefined)) return [];
    const ends = [this.marker?.promisedFrom, ...this.spans.map(({ to }) => to)];
    return ends.flatMap((after, at) => {
      if (after === undefined) return [];
      const before = this.spans[at]?.from ?? this.end ?? after;
      // The retention leaves behind what it may not delete.
      return before.index > Math.max(after.index, this.marker?.keptFrom ?? 0)
        ? { after, before }
        : [];
    });
  }

  /** The folders of the log, oldest first. */
  get hours(): readonly string[] {
    return [...this.#hours.keys()];
  }

  get clockOffsetMs(): number {
    return this.marker?.clockOffsetMs ?? 0;
  }

  /** The log time of the oldest entry that is known. */
  get firstWriteAt(): number | undefined {
    const time = Math.min(this.#firstWriteAt, this.marker?.firstWriteAt ?? Infinity);
    return time < Infinity ? time : undefined;
  }

  /** A wall time; 0: no restore made this cluster. The restoring machine's clock may have been ahead, so the first write limits it. */
  get restoredAt(): number {
    // After a step of the cluster's clock that write has two dates, and either may be true.
    const written = (this.firstWriteAt ?? Infinity) + Math.min(0, this.clockOffsetMs);
    return Math.min(this.marker?.origin?.restoredAt ?? 0, written);
  }

  get summary(): TimelineSummary {
    const period = (from: Point, to: Point): ArchivePeriod => ({
      from: this.dated(from),
      to: this.dated(to),
    });
    return {
      name: this.name,
      origin: this.marker?.origin,
      spans: this.spans.map(({ from, to }) => period(from, to)),
      gaps: this.gaps.map(({ after, before }) => period(after, before)),
      snapshots: this.snapshots.map((snapshot) => this.dated(snapshot)),
    };
  }

  /** With its wall time, counted back from the cluster's newest clock (R40). */
  dated({ index, revision, time }: Point): Point {
    return { index, revision, time: Math.max(0, time + this.clockOffsetMs) };
  }

  textOf(point: Point): string {
    return pointText(this.dated(point));
  }

  async readMarker(): Promise<TimelineMarker | undefined> {
    const bytes = await this.archive.get(markerOf(this.name), noKeys).catch(leaveDamage);
    return bytes && TimelineMarker.decode(bytes);
  }

  /** @param skipsDamaged leave out the objects that the marker calls damaged */
  async listAll({ skipsDamaged = false } = {}): Promise<void> {
    // The marker comes first: it names entries that the listing must then have.
    this.marker = await this.readMarker();
    for (const name of (skipsDamaged && this.marker?.damaged) || [])
      this.unreadable.set(name, undefined);
    await this.listRecent();
    await this.listOlder();
  }

  /** @param firstAt the log time of its first entry */
  addSegment(segment: Segment, firstAt: number): void {
    this.#firstWriteAt = Math.min(this.#firstWriteAt, firstAt);
    this.#added = merged([...this.#added, segment]);
    this.#update();
  }

  addSnapshot(snapshot: Snapshot): void {
    this.removeSnapshot(snapshot);
    this.#setComplete([...this.complete, snapshot]);
  }

  removeSnapshot({ folder }: Snapshot): void {
    this.incomplete = this.incomplete.filter((each) => each.folder !== folder);
    this.#setComplete(this.complete.filter((each) => each.folder !== folder));
  }

  /** Lists the snapshots, and the log back to the newest of them: all that a restore to the end needs. */
  async listRecent(relisting: Relisting = {}): Promise<void> {
    const added = this.#added;
    const { complete, incomplete } = await this.listSnapshots(relisting);
    const newest = complete.findLast(this.#isReadable);
    const from = Math.min((newest?.index ?? Infinity) + 1, added[0]?.first ?? Infinity);
    const folders = await this.#folders('log');
    const hours = new Map(folders.map((hour) => [hour, this.#hours.get(hour)]));
    for (const hour of folders.toReversed()) {
      const runs = merged(await this.#segmentsIn(hour, relisting.versions));
      hours.set(hour, runs);
      if (runs[0] !== undefined && runs[0].first <= from) break;
    }
    const listed = added.at(-1)?.last.index ?? 0;
    this.#added = this.#added.flatMap(({ first, last }) =>
      last.index > listed ? { first: Math.max(first, listed + 1), last } : [],
    );
    [this.incomplete, this.#hours] = [incomplete, hours];
    this.#setComplete(complete);
  }

  /** Lists one past hour again, and with each call the next one. */
  async relistOne(): Promise<void> {
    const past = this.hours.slice(0, -1);
    const hour = past[this.#relisted++ % past.length];
    if (hour === undefined) return;
    this.#hours.set(hour, merged(await this.#segmentsIn(hour)));
    this.#update();
  }

  /** Lists the hours that `listRecent` has left out. */
  async listOlder(goesOn: () => boolean = () => true): Promise<void> {
    const unlisted = [...this.#hours].flatMap(([hour, runs]) => (runs === undefined ? hour : []));
    const list = async (hour: string): Promise<void> => {
      this.#hours.set(hour, merged(await this.#segmentsIn(hour)));
    };
    for await (const _ of this.archive.prefetch(unlisted, list)) if (!goesOn()) break;
    this.#update();
  }

  async listSnapshots({
    versions,
    trusted = [],
  }: Relisting = {}): Promise<Record<'complete' | 'incomplete', Snapshot[]>> {
    const [complete, incomplete]: [Snapshot[], Snapshot[]] = [[], []];
    const known = new Map(trusted.map((snapshot) => [snapshot.folder, objectsOf(snapshot)]));
    const list = async (folder: string) => {
      return { folder, names: known.get(folder) ?? (await this.archive.list(folder, versions)) };
    };
    const folders = await this.#folders('snapshots');
    for await (const { folder, names } of this.archive.prefetch(folders, list)) {
      const snapshot = parseSnapshot(folder, names);
      if (snapshot === undefined) continue;
      const present = new Set(names);
      const isComplete = snapshot.pieces > 0 && piecesOf(snapshot).every((it) => present.has(it));
      (isComplete ? complete : incomplete).push(snapshot);
    }
    return { complete, incomplete };
  }

  /** Needs no earlier listing, and usually two calls. */
  async lastSegment(): Promise<Segment | undefined> {
    for (const hour of (await this.#folders('log')).reverse()) {
      const [last] = (await this.#segmentsIn(hour)).sort((a, b) => b.last.index - a.last.index);
      if (last !== undefined) return last;
    }
    return undefined;
  }

  /** The segments that end at or after an entry and a time, in the order of their first entries. They may overlap. */
  segments(index: number, time = 0): AsyncIterable<Segment> {
    return this.#segmentsWith(({ last }) => last.index >= index && last.time >= time);
  }

  /** As `segments`: those with changes after a revision. */
  segmentsAfter(revision: number): AsyncIterable<Segment> {
    return this.#segmentsWith(({ last }) => last.revision > revision);
  }

  /** The segments that may have changes through a revision, newest first. @param through is asked for each one, and may fall */
  async *segmentsBack(through: () => number): AsyncIterable<Segment> {
    const hours = [...this.#hours].filter(([, runs]) => runs?.length);
    const isNeeded = (before: Run | undefined): boolean => (before?.last.revision ?? 0) < through();
    for (const [at, [hour]] of [...hours.entries()].reverse()) {
      if (!isNeeded(hours[at - 1]?.[1]?.at(-1))) continue;
      const segments = await this.#segmentsIn(hour);
      for (const [place, segment] of [...segments.entries()].reverse())
        if (isNeeded(segments[place - 1])) yield segment;
    }
  }

  async *#segmentsWith(isWanted: (run: Run) => boolean): AsyncIterable<Segment> {
    for (const [hour, runs] of this.#hours) {
      if (runs?.some(isWanted)) yield* (await this.#segmentsIn(hour)).filter(isWanted);
    }
  }

  async #folders(kind: 'log' | 'snapshots'): Promise<string[]> {
    const names = await this.archive.list(`${rootFolder}${this.name}/${kind}/`);
    return names.filter((name) => /\/\d{4}[\dTa-f-]+\/$/.test(name));
  }

  async #segmentsIn(hour: string, versions?: Map<string, string>): Promise<Segment[]> {
    const names = await this.archive.list(hour, versions);
    const segments = names.flatMap((name) => parseSegment(name) ?? []);
    this.#firstWriteAt = Math.min(this.#firstWriteAt, segments[0]?.last.time ?? Infinity);
    return segments.filter(({ name }) => !this.unreadable.has(name));
  }

  readonly #isReadable = (snapshot: Snapshot): boolean =>
    this.unreadable.size === 0 || !objectsOf(snapshot).some((name) => this.unreadable.has(name));

  #setComplete(complete: readonly Snapshot[]): void {
    this.complete = withOrderedTimes(complete);
    this.snapshots = this.complete.filter(this.#isReadable);
    this.#update();
  }

  #update(): void {
    this.runs = merged([...this.#hours.values(), this.#added].flatMap((runs) => runs ?? []));
    this.spans = spansOf(this.snapshots, this.runs);
  }
}
