import type { Cancel } from '../../base/clock.js';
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

/** Opens a watch at once, and closes it when its reader leaves the loop. */
export function watchedChanges(
  watches: Watching,
  start: WatchStart,
  { signal, progress = false }: WatchedChangesOptions,
): OpenChanges {
  const unread = new Unread();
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
        for (const told of await unread.take()) {
          const isMark = progress && told.changes.length === 0;
          for (const each of isMark ? [told] : byRevision(told.changes)) {
            if (isClosed) return;
            yield each;
          }
        }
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

class Unread implements WatchReader {
  wake = (): void => undefined;
  #told: WatchedChanges[] = [];
  #bytes = 0;
  #refusal: KeychainError | undefined;

  isFull(): boolean {
    return this.#bytes > unreadBytesMax;
  }

  tell(changes: readonly KeyChange[], revision: number): void {
    // A mark of progress says nothing after the next one.
    if (this.#told.at(-1)?.changes.length === 0) this.#told.pop();
    this.#told.push({ changes, revision });
    for (const change of changes) this.#bytes += bytesOfChange(change);
    this.wake();
  }

  refuse(error: KeychainError): void {
    this.#refusal = error;
    this.wake();
  }

  /** Waits for changes, or for `wake`. Rejects with a refusal once all changes before it were taken. */
  async take(): Promise<readonly WatchedChanges[]> {
    if (this.#told.length === 0) {
      if (this.#refusal !== undefined) throw this.#refusal;
      await new Promise<void>((resolve) => {
        this.wake = resolve;
      });
    }
    this.#bytes = 0;
    return this.#told.splice(0);
  }
}
