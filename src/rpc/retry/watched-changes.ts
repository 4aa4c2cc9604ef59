import type { Cancel, Clock } from '../../base/clock.js';
import type { KeychainError } from '../../base/errors.js';
import { onAbort } from '../../base/signals.js';
import type { KeyChange, WatchStart } from '../../gen/keychaindb/v1/kv.js';
import { byRevision, bytesOfChange } from '../streams/watch-parts.js';
import type { Watching, WatchReader } from './watches.js';

/** Changes, and the newest revision that is whole with them. */
export interface WatchedChanges {
  readonly revision: number;
  readonly changes: readonly KeyChange[];
}

export interface WatchedChangesOptions {
  /** Ends the watch, without an error. */
  readonly signal?: AbortSignal | undefined;
  /** Also show revisions without a change. */
  readonly progress?: boolean;
}

/** Bytes of changes that a watch holds for a reader that is slow. */
export const unreadBytesMax = 4 << 20;

export interface OpenChanges extends AsyncGenerator<WatchedChanges, void> {
  /** As that of `OpenWatch`. With `progress`, the loop then reaches the revision. */
  askProgress(told: (revision: number) => void): void;
}

/**
 * Opens a watch at once, and closes it when its reader leaves the loop.
 * @param clock measures how far the reader is behind
 */
export function watchedChanges(
  watches: Watching,
  start: WatchStart,
  { signal, progress = false }: WatchedChangesOptions,
  clock?: Pick<Clock, 'monotonic'>,
): OpenChanges {
  const unread = new Unread(() => clock?.monotonic() ?? 0);
  const watch = watches.open(start, unread);
  let isClosed = false;
  let forgetSignal: Cancel | undefined;
  const close = (): void => {
    if (!isClosed) watch.close();
    isClosed = true;
    forgetSignal?.();
    unread.wake();
  };
  forgetSignal = onAbort(signal, close);
  async function* read(): AsyncGenerator<WatchedChanges, void> {
    try {
      while (!isClosed) {
        await unread.take(progress);
        for (let next = unread.next(); next !== undefined && !isClosed; next = unread.next())
          yield next;
        watch.resume();
      }
    } finally {
      close();
    }
  }
  const changes = read();
  const leave = changes.return.bind(changes);
  return Object.assign(changes, {
    // A generator that has not started, or that waits, would not reach its `finally`.
    return() {
      close();
      return leave();
    },
    askProgress: (told: (revision: number) => void) =>
      watch.askProgress((revision) => {
        told(revision);
        unread.tell([], revision);
      }),
  });
}

interface Timed extends WatchedChanges {
  /** Monotonic milliseconds at which they arrived. */
  readonly at: number;
}

class Unread implements WatchReader {
  wake = (): void => undefined;
  readonly #now: () => number;
  #told: Timed[] = [];
  /** What the reader works through, revision by revision, with the oldest last. */
  #taken: Timed[] = [];
  #bytes = 0;
  /** When changes were first turned away. They are that old when they come again. */
  #fullAt: number | undefined;
  #refusal: KeychainError | undefined;

  constructor(now: () => number) {
    this.#now = now;
  }

  isFull(changes: readonly KeyChange[] = []): boolean {
    if (this.#bytes <= unreadBytesMax) return false;
    if (changes.length > 0) this.#fullAt ??= this.#now();
    return true;
  }

  unreadMs(): number {
    const hasChanges = ({ changes }: Timed): boolean => changes.length > 0;
    const at =
      (this.#taken.findLast(hasChanges) ?? this.#told.find(hasChanges))?.at ?? this.#fullAt;
    return at === undefined ? 0 : this.#now() - at;
  }

  tell(changes: readonly KeyChange[], revision: number): void {
    // A mark of progress says nothing after the next one.
    if (this.#told.at(-1)?.changes.length === 0) this.#told.pop();
    this.#told.push({ changes, revision, at: this.#fullAt ?? this.#now() });
    if (changes.length > 0) this.#fullAt = undefined;
    for (const change of changes) this.#bytes += bytesOfChange(change);
    this.wake();
  }

  refuse(error: KeychainError): void {
    this.#refusal = error;
    this.wake();
  }

  /** Waits for changes, or for `wake`. Rejects with a refusal once all changes before it were taken. */
  async take(withMarks: boolean): Promise<void> {
    if (this.#told.length === 0) {
      if (this.#refusal !== undefined) throw this.#refusal;
      await new Promise<void>((resolve) => {
        this.wake = resolve;
      });
    }
    this.#bytes = 0;
    const split = (told: Timed): readonly Timed[] =>
      withMarks && told.changes.length === 0
        ? [told]
        : byRevision(told.changes).map((each) => ({ ...each, at: told.at }));
    this.#taken = this.#told.splice(0).flatMap(split).reverse();
  }

  next(): WatchedChanges | undefined {
    const taken = this.#taken.pop();
    return taken && { revision: taken.revision, changes: taken.changes };
  }
}
