import type { KeyWatches } from './key-watches.js';
import type { Watch } from './shares.js';

/** Bytes that an event takes in memory besides its key and its previous value, about. */
export const eventBytes = 256;

/** The events for the watches of the same keys. */
interface Size<W> {
  /** Those that want the revision, and those among them that want previous values. */
  readonly watches: readonly W[];
  readonly withPrevious: readonly W[];
  bytes: number;
  previousBytes: number;
}

/** A watch whose events do not fit. */
export interface Oversized<W> {
  readonly watch: W;
  readonly bytes: number;
  /** They would fit without their previous values. */
  readonly fitsWithoutValues: boolean;
}

/**
 * The memory that the events of one revision would take. A client gets a revision whole (R24), and one small entry can delete any
 * amount of data. So the events are measured by the index before any of them is made.
 */
export class RevisionSize<W extends Watch> {
  readonly #watches: Pick<KeyWatches<W>, 'of'>;
  readonly #revision: number;
  readonly #sizes = new Map<ReadonlySet<W>, Size<W>>();
  /** Each event counts once, however many watches share it. */
  #bytes = 0;

  constructor(watches: Pick<KeyWatches<W>, 'of'>, revision: number) {
    this.#watches = watches;
    this.#revision = revision;
  }

  /** @param previousBytes of the value that the change has replaced */
  add(name: string, previousBytes: number): void {
    let most = 0;
    for (const same of this.#watches.of(name)) {
      const size = this.#sizeOf(same);
      const own = size.watches.length > 0 ? eventBytes + name.length : 0;
      const previous = size.withPrevious.length > 0 ? previousBytes : 0;
      size.bytes += own;
      size.previousBytes += previous;
      most = Math.max(most, own + previous);
    }
    this.#bytes += most;
  }

  /** The watches that must give way, so that the events of the others fit. Those with the most bytes go first. */
  beyond(bytesMax: number): readonly Oversized<W>[] {
    if (this.#bytes <= bytesMax) return [];
    const parts = [...this.#sizes.values()].flatMap((size) => [
      {
        watches: size.withPrevious,
        saved: size.previousBytes,
        bytes: size.bytes + size.previousBytes,
        fitsWithoutValues: true,
      },
      { watches: size.watches, saved: size.bytes, bytes: size.bytes, fitsWithoutValues: false },
    ]);
    let left = parts.reduce((sum, { saved }) => sum + saved, 0);
    const found = new Map<W, Oversized<W>>();
    for (const { watches, saved, bytes, fitsWithoutValues } of parts.sort(
      (a, b) => b.bytes - a.bytes,
    )) {
      if (left <= bytesMax) break;
      left -= saved;
      for (const watch of watches)
        found.set(watch, { watch, bytes: found.get(watch)?.bytes ?? bytes, fitsWithoutValues });
    }
    return [...found.values()];
  }

  #sizeOf(same: ReadonlySet<W>): Size<W> {
    let size = this.#sizes.get(same);
    if (size === undefined) {
      // A watch without deletions gets only puts, and the limits of a transaction bound those.
      const watches = [...same].filter((each) => each.next <= this.#revision && !each.noDeletions);
      const withPrevious = watches.filter(({ previous }) => previous);
      size = { watches, withPrevious, bytes: 0, previousBytes: 0 };
      this.#sizes.set(same, size);
    }
    return size;
  }
}
