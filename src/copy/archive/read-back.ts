import { KeychainError } from '../../base/errors.js';
import { endMarkerOf, objectsOf, type Point, parseSegment, type Snapshot } from './layout.js';
import type { Timeline } from './timeline.js';

/*
 * R37: "restorable" is what this node can read back with the keys that it has now. A restore to the end needs the newest snapshot and
 * up to six hours of log, which is too much to download twice a minute. So each pass lists these objects, and reads those that are
 * new or whose size, ETag or change time has moved. It also reads a few others, for damage that no listing shows.
 */

/** Objects that a pass reads again without a cause. */
const sampleObjects = 4;
/** Older snapshots are listed only in a thorough pass. */
const listedSnapshots = 4;

interface Seen {
  readonly version: string;
  /** Undefined: this version was not read yet. '': it can't be read. */
  readonly keyId?: string;
}

export class ReadBack {
  /** The newest snapshot or a later segment is lost, unreadable, or has another key. The next snapshot resets this. */
  needsSnapshot = false;
  /** The end of the archive at the last pass that left nothing unread on the way there; undefined if damage was found since. */
  checked: Point | undefined;
  /** Was the last pass such a one? */
  isCaughtUp = false;
  readonly #timeline: Timeline;
  /** The objects of the last listing; the one that was read last comes last. */
  readonly #seen = new Map<string, Seen>();
  /** A refusal may end without a new version, so each pass tries one of these again. */
  readonly #refused = new Set<string>();

  constructor(timeline: Timeline) {
    this.#timeline = timeline;
  }

  /** Returns false if `goesOn` has ended the pass early. Rejects if the archive is unavailable. */
  async pass(isThorough: boolean, goesOn: () => boolean): Promise<boolean> {
    const timeline = this.#timeline;
    const before = timeline.complete.at(-1);
    const trusted = isThorough ? [] : timeline.complete.slice(0, -listedSnapshots);
    const versions = new Map<string, string>();
    await timeline.listRecent({ versions, trusted });
    if (before && !timeline.complete.some(({ folder }) => folder === before.folder))
      this.needsSnapshot = true;
    const end = timeline.spans.at(-1)?.to;
    const needed = this.#neededOf(versions);
    const due = this.#dueOf(versions, needed);
    let [done, hasNews] = [0, false];
    const read = (name: string): Promise<boolean> => this.#read(name, versions.get(name) ?? '');
    const whileWanted = function* (): Iterable<string> {
      for (const name of due) if (!hasNews && goesOn()) yield name;
    };
    for await (const isNews of timeline.archive.prefetch(whileWanted(), read)) {
      hasNews ||= isNews;
      done += 1;
    }
    const [keyId] = timeline.archive.keyIds;
    this.needsSnapshot ||= needed.some((name) => (this.#seen.get(name)?.keyId ?? keyId) !== keyId);
    await (hasNews ? timeline.listRecent({ trusted }) : timeline.relistOne());
    const isRead = (name: string): boolean => {
      const { keyId, version } = this.#seen.get(name) ?? {};
      return keyId !== undefined && version === versions.get(name);
    };
    this.isCaughtUp = needed.every(isRead);
    if (hasNews || (end?.index ?? -1) < (this.checked?.index ?? 0)) this.checked = undefined;
    else if (this.isCaughtUp) this.checked = end;
    return done === due.size;
  }

  hasRead(snapshot: Snapshot): boolean {
    return objectsOf(snapshot).every((name) => this.#seen.get(name)?.keyId !== undefined);
  }

  /** What a restore to the end reads. */
  #neededOf(versions: ReadonlyMap<string, string>): readonly string[] {
    const newest = this.#timeline.complete.at(-1);
    if (newest === undefined) return [];
    const isLater = (name: string): boolean => (parseSegment(name)?.last.index ?? 0) > newest.index;
    return [...objectsOf(newest), ...[...versions.keys()].filter(isLater)];
  }

  /** The objects to read, the most urgent first. */
  #dueOf(versions: ReadonlyMap<string, string>, needed: readonly string[]): ReadonlySet<string> {
    const { complete, unreadable } = this.#timeline;
    const seen = this.#seen;
    const ofSnapshots = new Set(complete.flatMap(objectsOf));
    for (const name of seen.keys()) if (!versions.has(name)) seen.delete(name);
    for (const [name, version] of versions)
      if (!seen.has(name) && (ofSnapshots.has(name) || parseSegment(name)))
        seen.set(name, { version });
    for (const name of this.#refused) if (!unreadable.has(name)) this.#refused.delete(name);
    const names = [...seen.keys()];
    const changed = names.filter((name) => seen.get(name)?.version !== versions.get(name));
    const wanted = [...needed, ...complete.map(endMarkerOf), ...unreadable.keys()];
    const unread = wanted.filter((name) => seen.has(name) && seen.get(name)?.keyId === undefined);
    // The key file may have changed.
    const { keyIds } = this.#timeline.archive;
    const hasKey = (id: string | undefined): boolean => keyIds.includes(id ?? '');
    const rekeyed = names.filter((name) => {
      const { keyId } = seen.get(name) ?? {};
      return keyId ? !hasKey(keyId) : hasKey(unreadable.get(name));
    });
    return new Set([
      ...changed,
      ...rekeyed,
      ...unread,
      ...[...this.#refused].slice(0, 1),
      ...names.slice(0, sampleObjects),
    ]);
  }

  /** Returns whether the object has become unreadable, or readable again. */
  async #read(name: string, version: string): Promise<boolean> {
    const { archive, unreadable } = this.#timeline;
    const wasUnreadable = unreadable.has(name);
    let keyId = '';
    try {
      keyId = (await archive.check(name)) ?? '';
      unreadable.delete(name);
    } catch (error) {
      const { metadata } = KeychainError.from(error);
      if (metadata['object'] === undefined) throw error;
      this.#refused.delete(name);
      if (metadata['refused'] !== undefined) {
        this.#refused.add(name);
        // This rejects if the store refuses every object.
        await this.#timeline.readMarker();
      }
      unreadable.set(name, metadata['key']);
    }
    this.#seen.delete(name);
    this.#seen.set(name, { version, keyId });
    return unreadable.has(name) !== wasUnreadable;
  }
}
