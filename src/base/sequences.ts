import type { Cancel, Clock } from './clock.js';
import { compareKeys } from './key-order.js';
import { onAbort } from './signals.js';

/* The steps from which commands build a copy of keys. The console runs them too, so they use nothing of Node. */

export type Sequence<Item> = AsyncIterable<Item> | Iterable<Item>;

interface Keyed {
  readonly key: Uint8Array;
}

/** One key of two stores. One of them may lack it. */
export interface Merged<Left, Right> extends Keyed {
  readonly left: Left | undefined;
  readonly right: Right | undefined;
}

/** Walks two sequences side by side. Each must be in the order of its keys. */
export async function* mergeByKey<Left extends Keyed, Right extends Keyed>(
  lefts: Sequence<Left>,
  rights: Sequence<Right>,
): AsyncIterable<Merged<Left, Right>> {
  const [first, second] = [cursorOf(lefts), cursorOf(rights)];
  try {
    let [left, right] = await Promise.all([first.next(), second.next()]);
    while (!left.done || !right.done) {
      const order = compareKeys(left.value?.key, right.value?.key);
      yield {
        key: (order <= 0 ? left : right).value.key,
        left: order <= 0 ? left.value : undefined,
        right: order >= 0 ? right.value : undefined,
      };
      if (order === 0) [left, right] = await Promise.all([first.next(), second.next()]);
      else if (order < 0) left = await first.next();
      else right = await second.next();
    }
  } finally {
    // After a failure of one side, the other may still wait for a page. Its outcome no longer matters.
    for (const cursor of [first, second]) Promise.resolve(cursor.return?.()).catch(() => undefined);
  }
}

function cursorOf<Item>(items: Sequence<Item>): AsyncIterator<Item> | Iterator<Item> {
  return Symbol.asyncIterator in items ? items[Symbol.asyncIterator]() : items[Symbol.iterator]();
}

export interface BatchRules<Item> {
  bytesOf(item: Item): number;
  /** Must this item begin a new batch, though it would fit? */
  conflicts?(item: Item, batch: readonly Item[]): boolean;
}

/** A transaction of this size fits the default limits of both KeychainDB and etcd. */
export function fitsOneBatch(items: number, bytes: number): boolean {
  return items <= 128 && bytes <= 1 << 20;
}

/** Cuts writes into transactions. A larger item comes alone. If the source fails, the items before the failure still come. */
export async function* batches<Item>(
  items: Sequence<Item>,
  { bytesOf, conflicts }: BatchRules<Item>,
): AsyncIterable<readonly Item[]> {
  let batch: Item[] = [];
  let bytes = 0;
  try {
    for await (const item of items) {
      const size = bytesOf(item);
      const isFull = !fitsOneBatch(batch.length + 1, bytes + size);
      if (batch.length > 0 && (isFull || conflicts?.(item, batch))) {
        yield batch;
        [batch, bytes] = [[], 0];
      }
      batch.push(item);
      bytes += size;
    }
  } catch (thrown) {
    if (batch.length > 0) yield batch;
    throw thrown;
  }
  if (batch.length > 0) yield batch;
}

/** Works on so many items at a time. Rejects with the first error, but only when no work is in progress any more. */
export async function atOnce<Item>(
  items: Sequence<Item>,
  most: number,
  work: (item: Item) => Promise<void>,
): Promise<void> {
  const running = new Set<Promise<unknown>>();
  const errors: unknown[] = [];
  try {
    for await (const item of items) {
      if (errors.length > 0) break;
      const one: Promise<unknown> = work(item)
        .catch((error: unknown) => errors.push(error))
        .finally(() => running.delete(one));
      running.add(one);
      if (running.size >= most) await Promise.race(running);
      if (errors.length > 0) break;
    }
  } catch (error) {
    errors.push(error);
  }
  await Promise.all(running);
  if (errors.length > 0) throw errors[0];
}

/**
 * Counts the rounds of a loop from 1, and pauses between two of them. The signal ends the loop, also during a pause.
 * @param pauseMs a function gets the number of the round that has ended
 */
export async function* repeat(
  clock: Pick<Clock, 'after'>,
  pauseMs: number | ((round: number) => number),
  signal?: AbortSignal,
): AsyncIterable<number> {
  for (let round = 1; !signal?.aborted; round += 1) {
    yield round;
    let cancels: readonly Cancel[] = [];
    await new Promise<void>((resolve) => {
      const milliseconds = typeof pauseMs === 'number' ? pauseMs : pauseMs(round);
      cancels = [clock.after(milliseconds, resolve), onAbort(signal, resolve)];
    });
    for (const cancel of cancels) cancel();
  }
}

export interface ReadAheadBound<Item> {
  /** The source is not read on while this much waits. */
  readonly bytesMax: number;
  bytesOf(item: Item): number;
}

/** Items that were read while their one consumer did something else. */
export interface ReadAhead<Item> {
  readonly waiting: readonly Item[];
  /**
   * Resolves with true when enough waits: by default one item. If the source stops before that, it resolves with false, or rejects with
   * the error of the source.
   */
  arrived(isEnough?: () => boolean): Promise<boolean>;
  /** For a consumer that should not go on with the items that came before an error of the source. */
  throwIfFailed(): void;
  /** Removes the first items; by default all. */
  take(count?: number): readonly Item[];
  /** Resolves when the source has stopped. The caller must end a source that waits, for example by its signal. */
  close(): Promise<void>;
}

export function readAhead<Item>(
  source: AsyncIterable<Item>,
  { bytesMax, bytesOf }: ReadAheadBound<Item>,
): ReadAhead<Item> {
  const waiting: Item[] = [];
  let bytes = 0;
  let state: 'reading' | 'closed' | 'ended' | { readonly error: unknown } = 'reading';
  let wakeReader = (): void => undefined;
  let wakeConsumer = (): void => undefined;
  const read = async (): Promise<void> => {
    try {
      for await (const item of source) {
        waiting.push(item);
        bytes += bytesOf(item);
        wakeConsumer();
        while (bytes >= bytesMax && state === 'reading')
          await new Promise<void>((resolve) => (wakeReader = resolve));
        if (state === 'closed') break;
      }
      state = 'ended';
    } catch (error) {
      state = { error };
    }
    wakeConsumer();
  };
  const stopped = read();
  const throwIfFailed = (): void => {
    if (typeof state === 'object') throw state.error;
  };
  return {
    waiting,
    throwIfFailed,
    async arrived(isEnough = () => waiting.length > 0) {
      while (!isEnough()) {
        throwIfFailed();
        if (state !== 'reading') return false;
        await new Promise<void>((resolve) => (wakeConsumer = resolve));
      }
      return true;
    },
    take(count = waiting.length) {
      const taken = waiting.splice(0, count);
      for (const item of taken) bytes -= bytesOf(item);
      wakeReader();
      return taken;
    },
    close() {
      state = 'closed';
      wakeReader();
      return stopped;
    },
  };
}
