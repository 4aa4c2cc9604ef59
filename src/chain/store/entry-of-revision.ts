import { KeychainError } from '../../base/errors.js';
import type { Envelope } from '../../gen/keychaindb/v1/log.js';
import type { EventLog } from '../../log/event-log.js';
import type { Records } from '../../log/records.js';
import { authorOf, type Origin } from '../../model/operations/author.js';
import { revisionBefore, revisionOf } from '../ledger/fold.js';
import { refuseDoubtfulTime, type StampedState, wallOf } from '../ledger/log-time.js';
import { entryOf, readBase, revisionOfBase } from './base.js';

/** A store that is only read. */
interface SearchedStore {
  readonly log: SearchedLog & Pick<EventLog, 'settled'>;
  readonly records: Pick<Records, 'get'>;
}

/** The part of a log that a search needs: an EventLog, or a folder that is only read. */
export type SearchedLog = Pick<EventLog, 'blockOf' | 'start'>;

/**
 * The entry that made this revision: the first one with it. Undefined if the log does not have it.
 * @param last log index of the newest entry that counts
 */
export async function entryOfRevision(
  log: SearchedLog,
  last: number,
  revision: number,
): Promise<Envelope | undefined> {
  const found = await firstEntryFrom(log, last, revision);
  return found !== undefined && revisionOf(found) === revision ? found : undefined;
}

/** The first entry with this revision or a later one. */
export function firstEntryFrom(
  log: SearchedLog,
  last: number,
  revision: number,
): Promise<Envelope | undefined> {
  return firstEntry(log, last, (entry) => revisionOf(entry) >= revision);
}

/**
 * The revision after the newest entry that was made at or before a wall-clock time. Rejects with COMPACTED if the log begins later,
 * and as `refuseDoubtfulTime`.
 * @param last log index of the newest entry that counts
 */
export async function revisionAtTime(
  store: SearchedStore,
  last: number,
  time: number,
): Promise<number> {
  // The search reads the disk, and a replica may have committed entries that it has not written yet.
  const { log } = store;
  await log.settled();
  const { start } = log;
  const { clockOffsetMs = 0 } = (await stampAt(store, last)) ?? {};
  const logTime = time - clockOffsetMs;
  const next = await firstEntry(log, last, ({ at }) => at > logTime);
  const found = await stampAt(store, next === undefined ? last : next.index - 1);
  // A compaction has dropped blocks under the search.
  if (log.start !== start) return revisionAtTime(store, last, time);
  const nearest = found ?? (next && { ...next, revision: revisionOf(next) });
  if (nearest !== undefined) refuseDoubtfulTime({ time, clockOffsetMs }, nearest, next);
  if (found !== undefined && found.at <= logTime) return found.revision;
  const begin = nearest && wallOf(nearest);
  const limit = begin ? `history begins at ${new Date(begin).toISOString()}` : 'the log is empty';
  throw new KeychainError('COMPACTED', `the state at that time can't be read: ${limit}`);
}

/** Of an entry, or of the checkpoint that stands for it. */
async function stampAt(
  { log, records }: SearchedStore,
  index: number,
): Promise<StampedState | undefined> {
  const entry = await entryAt(log, index);
  if (entry !== undefined) return { ...entry, revision: revisionOf(entry) };
  const base = await readBase(records);
  if (base === undefined || base.time === 0) return undefined;
  const { time: at, clockOffsetMs } = base;
  return { ...entryOf(base), at, clockOffsetMs, revision: revisionOfBase(base) };
}

async function entryAt(log: SearchedLog, index: number): Promise<Envelope | undefined> {
  const block = index > log.start.index ? await log.blockOf(index) : undefined;
  return block?.entries.find((each) => each.index === index);
}

/** When and by whom a revision was written; undefined if its entry is compacted. Its log index saves the search. */
export async function originOfRevision(
  log: SearchedLog & Pick<EventLog, 'settled'>,
  last: number,
  { revision, index }: { readonly revision: number; readonly index?: number | undefined },
  withAuthor = false,
): Promise<Origin | undefined> {
  await log.settled();
  const entry = await (index ? entryAt(log, index) : entryOfRevision(log, last, revision));
  // The first entry of a compacted log may only repeat the revision of a dropped one.
  if (entry === undefined || revisionBefore(entry) >= revision) return undefined;
  return { time: wallOf(entry), author: withAuthor ? authorOf(entry) : undefined };
}

/** Revisions and times never fall from one entry to the next, so the search halves the log with each block that it reads. */
async function firstEntry(
  log: SearchedLog,
  last: number,
  isReached: (entry: Envelope) => boolean,
): Promise<Envelope | undefined> {
  let [low, high] = [log.start.index + 1, last + 1];
  let found: Envelope | undefined;
  while (low < high) {
    const block = await log.blockOf(Math.floor((low + high) / 2));
    if (block === undefined) return undefined;
    const first = block.entries.find(isReached);
    if (first === undefined) low = block.end.index + 1;
    else {
      found = first;
      if (first !== block.entries[0]) break;
      high = first.index;
    }
  }
  return found !== undefined && found.index <= last ? found : undefined;
}
