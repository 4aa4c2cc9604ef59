import type { Archive } from './archive.js';
import {
  endMarkerOf,
  expired,
  merged,
  type Point,
  parseSegment,
  parseSnapshot,
  piecesOf,
  type Run,
  rootFolder,
  type Segment,
  type Snapshot,
  type Span,
  spansOf,
} from './layout.js';

/**
 * What an archive holds of one lineage of one cluster, by its listings. A busy week has 600,000 segments, so only the runs of each
 * hour stay in memory.
 */
export class Timeline {
  readonly archive: Archive;
  readonly name: string;
  /** Complete ones, oldest first. */
  snapshots: readonly Snapshot[] = [];
  /** Being written, abandoned, or damaged. */
  incomplete: readonly Snapshot[] = [];
  runs: readonly Run[] = [];
  spans: readonly Span[] = [];
  /** By folder, oldest first. Undefined: the hour was not listed yet. */
  #hours = new Map<string, readonly Run[] | undefined>();
  /** Written by this process, and not yet looked for in a listing. */
  #added: readonly Run[] = [];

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
    return this.spans.flatMap(({ to: after }, at) => {
      const before = this.spans[at + 1]?.from ?? this.end ?? after;
      return before.index > after.index ? { after, before } : [];
    });
  }

  addSegment(segment: Segment): void {
    this.#added = merged([...this.#added, segment]);
    this.#update();
  }

  addSnapshot(snapshot: Snapshot): void {
    this.snapshots = [...this.snapshots, snapshot].sort((a, b) => a.index - b.index);
    this.#update();
  }

  /** Lists the snapshots, and the log back to the newest of them: all that a restore to the end needs. */
  async listRecent(): Promise<void> {
    const added = this.#added;
    const { complete, incomplete } = await this.listSnapshots();
    const from = Math.min((complete.at(-1)?.index ?? Infinity) + 1, added[0]?.first ?? Infinity);
    const folders = await this.#folders('log');
    const hours = new Map(folders.map((hour) => [hour, this.#hours.get(hour)]));
    for (const hour of folders.toReversed()) {
      const runs = merged(await this.#segmentsIn(hour));
      hours.set(hour, runs);
      if (runs[0] !== undefined && runs[0].first <= from) break;
    }
    const listed = added.at(-1)?.last.index ?? 0;
    this.#added = this.#added.flatMap(({ first, last }) =>
      last.index > listed ? { first: Math.max(first, listed + 1), last } : [],
    );
    [this.snapshots, this.incomplete, this.#hours] = [complete, incomplete, hours];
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

  async listSnapshots(): Promise<Record<'complete' | 'incomplete', Snapshot[]>> {
    const [complete, incomplete]: [Snapshot[], Snapshot[]] = [[], []];
    const list = async (folder: string) => ({ folder, names: await this.archive.list(folder) });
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
  async *segments(index: number, time = 0): AsyncIterable<Segment> {
    const isWanted = ({ last }: Run): boolean => last.index >= index && last.time >= time;
    for (const [hour, runs] of this.#hours) {
      if (runs?.some(isWanted)) yield* (await this.#segmentsIn(hour)).filter(isWanted);
    }
  }

  /**
   * Deletes abandoned snapshots, and all that no state from this wall time on needs. Snapshots go before their log, so that an
   * interrupted run leaves no gap.
   */
  async expire(keptFrom: number, goesOn: () => boolean): Promise<void> {
    const deleteAll = async (names: readonly string[]): Promise<boolean> => {
      for (const name of names) {
        if (!goesOn()) return false;
        await this.archive.delete(name);
      }
      return true;
    };
    for (const snapshot of [...this.incomplete, ...expired(this.snapshots, keptFrom)]) {
      if (!(await deleteAll([endMarkerOf(snapshot)]))) return;
      this.snapshots = this.snapshots.filter((each) => each !== snapshot);
      this.#update();
      await deleteAll([...(await this.archive.list(snapshot.folder)), snapshot.folder]);
    }
    const through = this.snapshots[0]?.index ?? 0;
    for (const hour of this.#hours.keys()) {
      const names = await this.archive.list(hour);
      const segments = names.flatMap((name) => parseSegment(name) ?? []);
      const old = segments.filter(({ last }) => last.index <= through).map(({ name }) => name);
      // A shipper may be writing into the newest hour. In older ones, the files of interrupted writes go, too.
      const isPast = old.length === segments.length && hour !== [...this.#hours.keys()].at(-1);
      if (!(await deleteAll(isPast ? [...names, hour] : old)) || !isPast) return;
    }
  }

  async #folders(kind: 'log' | 'snapshots'): Promise<string[]> {
    const names = await this.archive.list(`${rootFolder}${this.name}/${kind}/`);
    return names.filter((name) => /\/\d{4}[\dTa-f-]+\/$/.test(name));
  }

  async #segmentsIn(hour: string): Promise<Segment[]> {
    return (await this.archive.list(hour)).flatMap((name) => parseSegment(name) ?? []);
  }

  #update(): void {
    this.runs = merged([...this.#hours.values(), this.#added].flatMap((runs) => runs ?? []));
    this.spans = spansOf(this.snapshots, this.runs);
  }
}
