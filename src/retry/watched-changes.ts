import type { KeychainError } from '../base/errors.js';
import type { KeyChange, WatchStart } from '../gen/keychaindb/v1/kv.js';
import { byRevision, bytesOfChange } from '../wire/watch-parts.js';
import type { Watching } from './watches.js';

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

/** Opens a watch, and closes it when its reader leaves the loop. */
export async function* watchedChanges(
  watches: Watching,
  start: WatchStart,
  { signal, progress = false }: WatchedChangesOptions,
): AsyncGenerator<WatchedChanges, void> {
  let unread: WatchedChanges[] = [];
  let unreadBytes = 0;
  let refusal: KeychainError | undefined;
  let wake = (): void => undefined;
  const watch = watches.open(start, {
    isFull: () => unreadBytes > unreadBytesMax,
    tell(changes, revision) {
      // A mark of progress says nothing after the next one.
      if (unread.at(-1)?.changes.length === 0) unread.pop();
      unread.push({ changes, revision });
      for (const change of changes) unreadBytes += bytesOfChange(change);
      wake();
    },
    refuse(error) {
      refusal = error;
      wake();
    },
  });
  const aborted = (): void => wake();
  signal?.addEventListener('abort', aborted);
  try {
    while (signal?.aborted !== true) {
      if (unread.length === 0) {
        if (refusal !== undefined) throw refusal;
        await new Promise<void>((resolve) => {
          wake = resolve;
        });
        continue;
      }
      const taken = unread;
      unread = [];
      unreadBytes = 0;
      for (const told of taken) {
        yield* byRevision(told.changes);
        if (progress && told.changes.length === 0) yield told;
      }
      watch.resume();
    }
  } finally {
    signal?.removeEventListener('abort', aborted);
    watch.close();
  }
}
