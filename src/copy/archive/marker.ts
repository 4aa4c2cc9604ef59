import { noBytes } from '../../base/bytes.js';
import { leaveDamage } from '../../base/errors.js';
import { encoded } from '../../base/message-writer.js';
import { type ArchiveUse, TimelineMarker } from '../../gen/keychaindb/v1/archive.js';
import { type Archive, markerMissing } from './archive.js';
import type { ArchiveMemory } from './archive-memory.js';
import { markerOf, newestName, rootFolder } from './layout.js';
import { noKeys, Timeline } from './timeline.js';

/*
 * R37: the marker tells this cluster's archive from an empty mount point, and says where its timeline comes from.
 *
 * It also tells a successor from a drill. Both may begin at the very end of a quiet parent, but only the parent of a drill lives to
 * see it. So a new timeline puts its name into one small object, which every shipper polls, and a marker lists what its cluster has seen.
 */

const damagedMax = 100;

type Facts = Partial<
  Pick<
    TimelineMarker,
    'clockOffsetMs' | 'index' | 'completeAt' | 'keepMs' | 'keptFrom' | 'promisedFrom'
  >
>;

/** True: the archive was emptied, or its mount is missing. */
export async function hasNoTraceOf(archive: Archive, { timeline }: ArchiveUse): Promise<boolean> {
  return (await archive.list(`${rootFolder}${timeline}/`)).length === 0;
}

export class MarkerWriter {
  /** An operator has said that the archive was emptied on purpose. */
  mayInit = false;
  isMissing = false;
  readonly #timeline: Timeline;
  readonly #unguarded: Archive;
  readonly #memory: ArchiveMemory;
  /** The content of `newest` when it was last polled, and when the marker was last written. */
  #newest = { polled: '', noted: '' };

  /** @param unguarded the archive of the timeline, for calls that must work without the marker */
  constructor(timeline: Timeline, unguarded: Archive, memory: ArchiveMemory) {
    this.#timeline = timeline;
    this.#unguarded = unguarded;
    this.#memory = memory;
  }

  /** Has a timeline begun, or the archive gone, since the last `write`? */
  async hasNews(): Promise<boolean> {
    const bytes = await this.#unguarded.get(newestName, noKeys).catch(leaveDamage);
    this.#newest.polled = Buffer.from(bytes ?? noBytes).toString();
    return this.#newest.polled !== this.#newest.noted;
  }

  /** Undefined: there is no marker, and one may be made. Rejects if the cluster has archived here, and no trace of that is left. */
  async read(): Promise<TimelineMarker | undefined> {
    const archive = this.#unguarded;
    const stored = await new Timeline(archive, this.#timeline.name).readMarker();
    const use = stored || this.mayInit ? undefined : await this.#memory.recall();
    this.isMissing = use?.url === archive.url && (await hasNoTraceOf(archive, use));
    if (this.isMissing) throw markerMissing(archive.url);
    if (stored !== undefined && this.#timeline.marker === undefined) {
      for (const name of stored.damaged) this.#timeline.unreadable.set(name, undefined);
      this.#adopt(stored);
    }
    return stored;
  }

  /** Rejects as `read`. */
  async write(facts: Facts): Promise<void> {
    const timeline = this.#timeline;
    const { name, archive, unreadable } = timeline;
    const { polled } = this.#newest;
    const stored = await this.read();
    const origin = stored?.origin ?? (await this.#memory.originOf(name));
    const seen = (await Timeline.allIn(this.#unguarded)).map((each) => each.name);
    const damaged = [...unreadable]
      .flatMap(([object, key]) => (key ? [] : object))
      .slice(-damagedMax);
    const marker = {
      ...(timeline.marker ?? TimelineMarker.decode(noBytes)),
      ...facts,
      firstWriteAt: timeline.firstWriteAt,
      origin,
      seen,
      damaged,
    };
    const object = { name: markerOf(name), recordLevel: 0, body: encoded(TimelineMarker, marker) };
    await (stored ? archive : this.#unguarded).put(object, noKeys);
    // An earlier shipper may have died between the two objects.
    if (!stored?.seen.includes(name))
      await archive.put({ name: newestName, recordLevel: 0, body: Buffer.from(name) }, noKeys);
    this.#adopt(marker);
    this.#newest.noted = polled;
    this.mayInit = false;
  }

  #adopt(marker: TimelineMarker): void {
    const { name, archive } = this.#timeline;
    this.#memory.remember({ url: archive.url, timeline: name, origin: marker.origin });
    this.#timeline.marker = marker;
  }
}
