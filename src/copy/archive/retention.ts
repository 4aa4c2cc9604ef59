import { endMarkerOf, parseSegment, type Snapshot } from './layout.js';
import type { Timeline } from './timeline.js';

/** After this many refusals in a row, the rest of a folder waits for the next pass: the bucket may refuse all deletions. */
const refusalsMax = 10;

/**
 * Deletes what has expired. A pass over days of locked objects is interrupted many times, so it remembers the folders that it has
 * been through.
 */
export class Retention {
  readonly #timeline: Timeline;
  #pass: { readonly visited: Set<string>; failure?: unknown } = { visited: new Set() };

  constructor(timeline: Timeline) {
    this.#timeline = timeline;
  }

  /**
   * Deletes these snapshots, the abandoned ones, and the log that no other snapshot needs. Snapshots go before their log, so that an
   * interrupted pass leaves no gap. It goes on past objects that it can't delete, and then rejects with the first error.
   * @param promised the log after this entry stays even without its snapshot, which an operator may bring back
   */
  async expire(old: readonly Snapshot[], promised: number, goesOn: () => boolean): Promise<void> {
    const timeline = this.#timeline;
    const pass = this.#pass;
    for (const snapshot of [...timeline.incomplete, ...old]) {
      const { folder } = snapshot;
      if (!goesOn()) break;
      timeline.removeSnapshot(snapshot);
      if (pass.visited.has(folder)) continue;
      const names = new Set([
        endMarkerOf(snapshot),
        ...(await timeline.archive.list(folder)),
        folder,
      ]);
      if (await this.#deleteAll(names, goesOn)) pass.visited.add(folder);
    }
    await this.#expireLog(Math.min(timeline.complete[0]?.index ?? 0, promised), goesOn);
    if (goesOn()) this.#pass = { visited: new Set() };
    if (pass.failure !== undefined) throw pass.failure;
  }

  async #expireLog(through: number, goesOn: () => boolean): Promise<void> {
    const { archive, hours } = this.#timeline;
    const { visited } = this.#pass;
    for (const hour of hours.filter((each) => !visited.has(each))) {
      if (!goesOn()) break;
      const names = await archive.list(hour);
      const segments = names.flatMap((name) => parseSegment(name) ?? []);
      const needless = segments.filter(({ last }) => last.index <= through).map(({ name }) => name);
      // A shipper may be writing into the newest hour. In older ones, the files of interrupted writes go, too.
      const isPast = needless.length === segments.length && hour !== hours.at(-1);
      const isDone = await this.#deleteAll(isPast ? [...names, hour] : needless, goesOn);
      if (!isPast) break;
      if (isDone) visited.add(hour);
    }
  }

  /** Returns false if it was interrupted while the store took deletions. */
  async #deleteAll(names: Iterable<string>, goesOn: () => boolean): Promise<boolean> {
    let refusals = 0;
    for (const name of names) {
      if (!goesOn() || refusals === refusalsMax) return refusals > 0;
      try {
        await this.#timeline.archive.delete(name);
        this.#timeline.unreadable.delete(name);
        refusals = 0;
      } catch (error) {
        this.#pass.failure ??= error;
        refusals += 1;
      }
    }
    return true;
  }
}
