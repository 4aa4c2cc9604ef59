import { toMapKey } from '../../base/bytes.js';
import {
  ChainRecord,
  type DeletedRange,
  type EntryId,
  type Envelope,
} from '../../gen/keychaindb/v1/log.js';
import {
  changesKey,
  deletedRangesOf,
  type Write,
  writesOf,
} from '../../model/operations/records.js';
import type { WatchedKeys } from '../../model/operations/watch.js';
import { revisionOf } from '../ledger/fold.js';
import type { KeyWatches } from './key-watches.js';

/** What a client watches at this node. */
export interface Watch<Reader = object> {
  readonly id: number;
  readonly reader: Reader;
  readonly keys: WatchedKeys;
  readonly previous: boolean;
  /** As in WatchStart. */
  readonly deferPrevious?: boolean | undefined;
  readonly withAuthor?: boolean | undefined;
  readonly noPuts: boolean;
  readonly noDeletions: boolean;
  /** Names the user; absent: nobody has logged in. */
  readonly token?: string | undefined;
  /** A proxy says that it began at a node before. */
  readonly isResumed?: boolean;
  /** The first revision that the client may lack. */
  next: number;
  /** Where it left its feed: the block after this entry has that revision. A search would read many blocks. */
  postponed?: { readonly revision: number; readonly after: EntryId };
  /** The client was told where the watch begins. */
  hasBegun: boolean;
}

/** A write that gave its key another state. */
export interface Change {
  readonly revision: number;
  /** The key as `toMapKey` gives it. */
  readonly name: string;
  readonly write: Write;
  /** The entry that made the change. */
  readonly entry: Envelope;
}

/** Watches of one reader that get the same changes: one message serves them all. */
export interface Share<Reader = object> {
  readonly reader: Reader;
  readonly watches: Watch<Reader>[];
  readonly changes: readonly Change[];
  /** They get the replaced objects, too. */
  readonly previous: boolean;
  /** Of those they get all but the values. */
  readonly isDeferred: boolean;
  readonly origin: ShownOrigin;
}

/** What a watch gets of the origin of each change; '': nothing. */
export type ShownOrigin = '' | 'time' | 'author';

/** The changes that an entry made, in order. The keys of its large deletions are only in the index. */
export function changesIn(entry: Envelope): {
  readonly changes: readonly Change[];
  readonly deletedRanges: readonly DeletedRange[];
} {
  const { record } = ChainRecord.decode(entry.payload);
  if (record === undefined) return { changes: [], deletedRanges: [] };
  const revision = revisionOf(entry);
  const changes = writesOf(record)
    .filter(changesKey)
    .map((write) => ({ revision, name: toMapKey(write.key), write, entry }));
  return { changes, deletedRanges: deletedRangesOf(record) };
}

/** The changes that a watch wants, and their places. */
interface Wanted {
  readonly places: string;
  readonly changes: readonly Change[];
}

/**
 * Which watches get which changes. Watches of the same keys are looked at once for each change together, and once for all changes one
 * by one: thousands of clients may watch a key that is written all the time.
 */
export class Shares<Reader extends object> {
  readonly #watches: Pick<KeyWatches<Watch<Reader>>, 'of'>;
  readonly #changes: Change[] = [];
  /** The places of the changes that watches of the same keys may want. */
  readonly #places = new Map<ReadonlySet<Watch<Reader>>, number[]>();
  #matches = 0;

  constructor(watches: Pick<KeyWatches<Watch<Reader>>, 'of'>) {
    this.#watches = watches;
  }

  /** How much work the changes have made. */
  get matches(): number {
    return this.#matches;
  }

  add(change: Change): void {
    const place = this.#changes.push(change) - 1;
    for (const same of this.#watches.of(change.name)) {
      const places = this.#places.get(same);
      if (places === undefined) this.#places.set(same, [place]);
      else places.push(place);
      this.#matches += 1;
    }
  }

  /**
   * A watch that came after a change was added must not want that change.
   * @param deferred the watches that get no previous values now
   * @param seesAuthors asked for each watch that wants authors (A4)
   */
  all(
    deferred?: ReadonlySet<Watch<Reader>>,
    seesAuthors?: (watch: Watch<Reader>) => boolean,
  ): readonly Share<Reader>[] {
    const readers = new Map<Reader, Map<string, Share<Reader>>>();
    for (const [same, places] of this.#places) {
      const known = new Map<number, Wanted>();
      for (const watch of same) {
        const { reader, previous } = watch;
        const wanted = this.#wanted(watch, places, known);
        if (wanted.changes.length === 0) continue;
        let shares = readers.get(reader);
        if (shares === undefined) {
          shares = new Map();
          readers.set(reader, shares);
        }
        const isDeferred = deferred?.has(watch) === true;
        const origin = !watch.withAuthor ? '' : seesAuthors?.(watch) ? 'author' : 'time';
        const name = previous
          ? `${origin}${isDeferred ? 'deferred' : 'previous'} ${wanted.places}`
          : origin + wanted.places;
        const share = shares.get(name);
        if (share !== undefined) share.watches.push(watch);
        else
          shares.set(name, {
            reader,
            watches: [watch],
            changes: wanted.changes,
            previous,
            isDeferred,
            origin,
          });
      }
    }
    return [...readers.values()].flatMap((shares) => [...shares.values()]);
  }

  /** @param known by the kinds of changes that watches want, for watches that lack all of the changes */
  #wanted(watch: Watch<Reader>, places: readonly number[], known: Map<number, Wanted>): Wanted {
    const { next, noPuts, noDeletions } = watch;
    const kind = (noPuts ? 1 : 0) + (noDeletions ? 2 : 0);
    const lacksAll = next <= (this.#changes[places[0] ?? 0]?.revision ?? 0);
    const found = lacksAll ? known.get(kind) : undefined;
    if (found !== undefined) return found;
    const changeAt = (place: number): Change => this.#changes[place] as Change;
    const own = places.filter((place) => wants(watch, changeAt(place)));
    const wanted = { places: own.join(), changes: own.map(changeAt) };
    if (lacksAll) known.set(kind, wanted);
    return wanted;
  }
}

function wants({ next, noPuts, noDeletions }: Watch, { revision, write }: Change): boolean {
  return revision >= next && !(write.value === undefined ? noDeletions : noPuts);
}
