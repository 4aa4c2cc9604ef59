import { join } from 'node:path';
import { toMapKey } from '../../src/base/bytes.js';
import { pause, systemClock } from '../../src/base/clock.js';
import type { EntryId } from '../../src/gen/keychaindb/v1/log.js';
import { blockPrefix } from '../../src/log/engine/keys.js';
import { unseal } from '../../src/log/engine/record.js';
import { type LogBlock, origin, sameEntry } from '../../src/log/event-log.js';
import { decodeStoredBlock } from '../../src/log/stored-block.js';
import { type LogDamage, LogFolder } from './folder.js';
import { logNumbers, UnknownContent, WriteAheadLog } from './write-ahead-log.js';

/** Milliseconds between two looks at the file: seldom enough that a node on a busy machine does not notice. */
const lookMs = 500;
/** Between two openings of a store lies this many times as long as the first one took. */
const restFactor = 20;

export interface FollowOptions {
  readonly from: number;
  readonly skipped: ((damage: LogDamage) => void) | undefined;
  readonly say: (text: string) => void;
}

/**
 * Yields the log, and then new blocks as they come, for ever. Opening a store reads its whole write-ahead log, so the store is
 * opened once; then the end of that log is read as it grows. If a new block doesn't fit the last one shown (a cut, a file that
 * was removed, a store that was emptied), the store is opened anew.
 */
export async function* follow(
  dir: string,
  { from, skipped, say }: FollowOptions,
): AsyncIterable<readonly LogBlock[]> {
  const store = join(dir, 'store');
  let last: EntryId | undefined;
  for (;;) {
    const began = performance.now();
    // Before the store is opened: blocks that are written meanwhile are met twice, and skipped the second time.
    const tail = await endOf(store);
    let open: LogFolder | undefined;
    let restMs: number | undefined;
    try {
      open = await LogFolder.open(dir);
      const openingMs = performance.now() - began;
      if (last !== undefined) last = await common(open, last, say);
      for await (const block of open.blocks(last === undefined ? from : last.index + 1, skipped)) {
        yield [block];
        last = block.end;
      }
      // If no block was wanted yet, the tail goes on from the end of the log.
      last ??= (await open.blockOf(await open.lastIndex()))?.end ?? origin;
      restMs = openingMs * restFactor;
    } finally {
      await open?.close();
      if (restMs === undefined) await tail?.close();
    }
    if (tail !== undefined) last = yield* tailed(store, tail, last);
    await pause(systemClock, Math.max(0, began + restMs - performance.now()));
  }
}

/** The newest write-ahead log, at its end. */
async function endOf(store: string): Promise<WriteAheadLog | undefined> {
  const number = (await logNumbers(store)).at(-1);
  if (number === undefined) return undefined;
  let log: WriteAheadLog | undefined;
  try {
    log = await WriteAheadLog.open(store, number);
    await log.skip();
    return log;
  } catch {
    await log?.close();
    return undefined;
  }
}

/** Yields new blocks as the log grows, until one doesn't fit. Returns the end of the last block that was shown. */
async function* tailed(
  store: string,
  first: WriteAheadLog,
  from: EntryId,
): AsyncGenerator<readonly LogBlock[], EntryId> {
  let log = first;
  let last = from;
  try {
    for (;;) {
      // List the files before the end of this one is read: if there is a next file, this one is complete.
      const numbers = await logNumbers(store);
      const next = numbers.find((number) => number > log.number);
      const isGone = next === undefined && !numbers.includes(log.number);
      const blocks: LogBlock[] = [];
      let fits = true;
      for await (const changes of log.added()) {
        // The batch of a block has its values, too.
        const batch = new Map(changes.map(({ key, value }) => [toMapKey(key), value]));
        const get = (key: Uint8Array) => Promise.resolve(batch.get(toMapKey(key)));
        for (const { key, value } of changes) {
          // Deletes are ignored: a cut shows when another block comes in the place of the deleted one.
          if (!fits || key[0] !== blockPrefix[0] || value === undefined) continue;
          const block = await decodeStoredBlock({ get }, unseal(key, value));
          if (sameEntry(block.previous, last)) {
            blocks.push(block);
            last = block.end;
          } else {
            fits = block.end.index <= last.index && block.end.generation <= last.generation;
          }
        }
      }
      if (blocks.length > 0) yield blocks;
      if (!fits || isGone) return last;
      if (next === undefined) await pause(systemClock, lookMs);
      else {
        await log.close();
        log = await WriteAheadLog.open(store, next);
      }
    }
  } catch (error) {
    const code = (error as NodeJS.ErrnoException).code;
    const isKnown = error instanceof UnknownContent || code === 'ENOENT';
    const isTorn = (error as { reason?: string }).reason === 'CORRUPT';
    if (!isKnown && !isTorn) throw error;
    return last;
  } finally {
    await log.close();
  }
}

/** The last entry that the present log has in common with the blocks that were shown. */
async function common(
  folder: LogFolder,
  last: EntryId,
  say: (text: string) => void,
): Promise<EntryId> {
  if (last.index === 0) return last;
  const block = await folder.blockOf(last.index);
  const isThere = block?.entries.some((entry) => sameEntry(entry, last)) === true;
  if (isThere) return last;
  let found: EntryId = origin;
  for await (const { end } of folder.blocks(1)) {
    if (end.index > last.index || end.generation > last.generation) break;
    found = end;
  }
  say(`the log was cut after entry ${found.index} of generation ${found.generation}`);
  return found;
}
