import { toMapKey } from '../../base/bytes.js';
import { existedBefore, writesOf } from '../../data/records.js';
import type { KeyRange } from '../../data/state-read.js';
import { ChainRecord, EntryId } from '../../gen/keychaindb/v1/log.js';
import type { EventLog } from '../../log/event-log.js';
import { endOfPrefix, objectKey, objectPrefix } from '../../log/keys.js';
import { revisionOf } from '../ledger/fold.js';
import { watermarkKey } from './node-store.js';

/** Counts that are tried before a caller has to read the objects. Commits are stored some times a second. */
const attemptsMax = 4;

interface Changed {
  /** In the store. */
  readonly exists: boolean;
  /** At the revision that is asked for. */
  existed: boolean;
}

/**
 * The number of keys of a range at a stored revision, without their objects: the keys of the newest state, corrected by the writes
 * since then. Undefined if there were more writes than the range has keys: then it costs less to read the objects at the revision.
 * Throws KeychainError CORRUPT.
 * @param check called now and then; its error ends the count
 */
export async function keysAt(
  log: EventLog,
  range: KeyRange,
  revision: number,
  check: () => void = () => undefined,
): Promise<number | undefined> {
  for (let attempt = 0; attempt < attemptsMax; attempt += 1) {
    check();
    const before = await storedIndex(log);
    const { from, to } = range;
    const lt = to === undefined ? endOfPrefix(objectPrefix) : objectKey(to);
    const counting = log.count({ gte: objectKey(from), lt });
    // The keys are those at this watermark, if it is the same before and after the count began.
    const [after, count] = await Promise.all([storedIndex(log), counting]);
    if (before !== after) continue;
    const changes = await changesAfter(
      log,
      { revision, last: before, entriesMax: count, check },
      range,
    );
    if (changes === undefined) return undefined;
    const differences = [...changes.values()].map(
      ({ existed, exists }) => Number(existed) - Number(exists),
    );
    return differences.reduce((sum, each) => sum + each, count);
  }
  return undefined;
}

async function storedIndex(log: EventLog): Promise<number> {
  const stored = await log.get(watermarkKey);
  return stored === undefined ? 0 : EntryId.decode(stored).index;
}

/** Goes back from the last entry to the one of the revision. Undefined if there are too many between them. */
async function changesAfter(
  log: EventLog,
  asked: {
    readonly revision: number;
    readonly last: number;
    readonly entriesMax: number;
    readonly check: () => void;
  },
  { from, to }: KeyRange,
): Promise<ReadonlyMap<string, Changed> | undefined> {
  const changes = new Map<string, Changed>();
  let at = asked.last;
  // The log has every entry since the beginning of history (R17).
  while (at > log.start.index) {
    asked.check();
    const block = await log.blockOf(at);
    if (block === undefined) return undefined;
    for (const entry of block.entries.toReversed()) {
      if (entry.index > at) continue;
      if (revisionOf(entry) <= asked.revision) return changes;
      if (asked.last - entry.index > asked.entriesMax) return undefined;
      const { record } = ChainRecord.decode(entry.payload);
      for (const write of record === undefined ? [] : writesOf(record)) {
        const { key } = write;
        const isWithin =
          Buffer.compare(key, from) >= 0 && (to === undefined || Buffer.compare(key, to) < 0);
        if (!isWithin) continue;
        const existed = existedBefore(write);
        const newer = changes.get(toMapKey(key));
        if (newer !== undefined) newer.existed = existed;
        else changes.set(toMapKey(key), { exists: write.value !== undefined, existed });
      }
    }
    at = block.previous.index;
  }
  return changes;
}
