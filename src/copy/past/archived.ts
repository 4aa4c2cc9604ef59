import { type Clock, pause } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import type { KeyVersion } from '../../gen/keychaindb/v1/kv.js';
import type { KeySelection } from '../../model/operations/key-selection.js';
import { type Archive, readerOutageMs } from '../archive/archive.js';
import { type ArchivedRevision, changesAlong, type WantedChanges } from '../archive/changes.js';
import { timelineOf } from '../archive/layout.js';
import { type Leg, lineageOf } from '../archive/lineage.js';
import { listTimelines, locate, onlyTimeline, timelinesNamed } from '../archive/locate.js';
import { type ArchivePlace, openArchive } from '../archive/open.js';
import { readKeys, revisionAtTime } from '../archive/reader.js';
import type { Timeline } from '../archive/timeline.js';
import { versionsAlong } from '../archive/versions.js';
import type { Moment, StateAt } from './cluster.js';

/* The past of one cluster in its archive. The archive follows the cluster by about a second, so a reader may have to wait for it. */

export interface ArchivedPastOptions {
  readonly clock: Clock;
  readonly notice: (text: string) => void;
  /** The cluster, as it was when the archive was opened. */
  readonly view: Parameters<typeof timelineOf>[0];
}

/** Listings, a second apart, after which a command gives up on an archive that is behind. A feed begins again after the long pause. */
const lagTries = 10;
const pauseMs = { short: 1_000, long: 10_000 };
/** A listing may miss a segment that is being written. A snapshot may also arrive before its log: that gap gets `lagTries`. */
const gapTries = 2;

export class ArchivedPast {
  readonly #archive: Archive;
  readonly #options: ArchivedPastOptions;
  readonly #own: string;

  constructor(archive: Archive, options: ArchivedPastOptions) {
    this.#archive = archive;
    this.#options = options;
    this.#own = timelineOf(options.view);
  }

  /** The caller closes it. Makes no call to the archive. */
  static async open(place: ArchivePlace, options: ArchivedPastOptions): Promise<ArchivedPast> {
    const archive = await openArchive(place);
    const patience = { outageMs: readerOutageMs, notice: options.notice };
    return new ArchivedPast(archive.with(patience), options);
  }

  async stateAt(keys: KeySelection, moment: Moment, timeline?: string): Promise<StateAt> {
    const through = 'revision' in moment && timeline === undefined ? moment.revision : 0;
    const target = { ...moment, timeline, clusterId: this.#clusterId };
    return readKeys(locate(await this.#reaching(through), target), keys);
  }

  /** 0: the archive begins later. */
  async revisionAt(time: number, timeline?: string): Promise<number> {
    const all = await this.#reaching(0);
    const [oldest] = this.#lineage(all, timeline);
    const start = oldest?.timeline.spans[0]?.from;
    if (start !== undefined && time < (oldest?.timeline.dated(start).time ?? 0)) return 0;
    return revisionAtTime(locate(all, { time, timeline, clusterId: this.#clusterId }));
  }

  /**
   * Oldest first. If the archive stays behind, an audit ends early, and its reader asks the cluster again: a recovery may have begun
   * another timeline. Throws as `changesAlong`, and REVISION_NOT_FOUND.
   */
  async *changes(wanted: WantedChanges): AsyncIterable<ArchivedRevision> {
    const { clock, notice } = this.#options;
    let { after } = wanted;
    for (let tries = 1; ; tries += 1) {
      try {
        const legs = this.#lineage(await listTimelines(this.#archive));
        for await (const told of changesAlong(legs, { ...wanted, after })) {
          if (told.revision > after) [after, tries] = [told.revision, 1];
          yield told;
        }
        if (after >= wanted.through) return;
        if (tries === 3) notice(`waiting until the archive has revision ${after + 1}`);
        if (tries >= lagTries) {
          if (!wanted.isAudit || legs.length === 0) throw this.#behind(after + 1);
          return await pause(clock, pauseMs.long);
        }
      } catch (thrown) {
        const { reason, metadata } = KeychainError.from(thrown);
        if (reason !== 'COMPACTED' || tries >= (metadata['atEnd'] ? lagTries : gapTries))
          throw thrown;
      }
      await pause(clock, pauseMs.short);
    }
  }

  /** All changes of a timeline and its ancestors after a revision. */
  async *changesOfTimeline(
    timeline: string,
    wanted: Pick<WantedChanges, 'keys' | 'after'>,
  ): AsyncIterable<ArchivedRevision> {
    const legs = this.#lineage(await this.#reaching(0), timeline);
    const through = legs.at(-1)?.timeline.end?.revision ?? 0;
    yield* changesAlong(legs, { ...wanted, through });
  }

  /** Newest first. */
  async *versions(key: Uint8Array, through: number, timeline?: string): AsyncIterable<KeyVersion> {
    const legs = this.#lineage(
      await this.#reaching(timeline === undefined ? through : 0),
      timeline,
    );
    const end = legs.at(-1)?.timeline.end?.revision;
    if (end === undefined) throw this.#behind(through);
    // Another timeline ends before the revisions of this cluster.
    const wanted = { key, through: timeline === undefined ? through : Math.min(through, end) };
    yield* versionsAlong(legs, wanted, this.#options.notice);
  }

  close(): void {
    this.#archive.close();
  }

  get #clusterId(): string {
    return this.#own.slice(0, this.#own.indexOf('-'));
  }

  /** Empty: the archive has no timeline of this cluster, or none yet. */
  #lineage(all: readonly Timeline[], named?: string): readonly Leg[] {
    const last =
      named === undefined
        ? all.find(({ name }) => name === this.#own)
        : onlyTimeline(timelinesNamed(all, named));
    return last === undefined ? [] : lineageOf(last, all);
  }

  /** All timelines, as soon as one has this revision, or after the last try. */
  async #reaching(revision: number): Promise<readonly Timeline[]> {
    for (let tries = 1; ; tries += 1) {
      const all = await listTimelines(this.#archive);
      if (tries === lagTries || all.some(({ end }) => (end?.revision ?? 0) >= revision)) return all;
      await pause(this.#options.clock, pauseMs.short);
    }
  }

  #behind(revision: number): KeychainError {
    const message = `${this.#archive.url} lacks revision ${revision} of this cluster's timeline ${this.#own}: \`archive status\` shows what it has, and \`status\` whether it is behind`;
    return new KeychainError('REVISION_NOT_FOUND', message);
  }
}
