import { noBytes, toMapKey } from '../../base/bytes.js';
import { KeychainError, leaveDamage } from '../../base/errors.js';
import { encoded } from '../../base/message-writer.js';
import { AuthState } from '../../gen/keychaindb/v1/auth.js';
import { View } from '../../gen/keychaindb/v1/coordinator.js';
import {
  type EntryId,
  type EpochRange,
  EpochRanges,
  Outcome,
  ProlongedToken,
  SessionRecord,
  type SnapshotBase,
  StoredLease,
  StoredWatermark,
  Version,
} from '../../gen/keychaindb/v1/log.js';
import { StoredFindings } from '../../gen/keychaindb/v1/store.js';
import { put, type WriteOp } from '../../log/engine/engine.js';
import {
  leasePrefix,
  metaKey,
  parseLeaseKey,
  parseOutcomeKey,
  sessionPrefix,
  tokenPrefix,
  usersKey,
} from '../../log/engine/keys.js';
import { missingRecord } from '../../log/engine/record.js';
import type { EventLog } from '../../log/event-log.js';
import type { Store } from '../../log/open-log.js';
import type { RecordReader, Records } from '../../log/records.js';
import { fromState } from '../../model/auth/users.js';
import { extend, holds } from '../ledger/epoch-ranges.js';
import {
  emptyLedger,
  indexOf,
  revisionOf,
  sessionOf,
  sortExpired,
  stageBlock,
} from '../ledger/fold.js';
import { attachStored } from '../ledger/leases.js';
import type { Ledger } from '../ledger/ledger.js';
import { everythingKept, type Kept } from '../ledger/log-range.js';
import type { Remembered } from '../protocol/start.js';
import { entryOf, incompleteKey, readBase, revisionOfBase } from './base.js';
import { readProgress } from './kept-part.js';

/** The watermark of the store; written in one batch with the records of that state. */
export const watermarkKey = metaKey('watermark');
export const epochRangesKey = metaKey('epochRanges');
export const seenKey = metaKey('seen');
/** The largest read lease that the store has ever promised (R5). */
export const readLeaseMaxKey = metaKey('lease-max');
/** The newest epoch in which this store serves: it reveals an older copy of the folder (R10). */
export const servedKey = metaKey('served');
/** Damage and disputes, which a restart must not forget (R18). */
export const findingsKey = metaKey('findings');
/** The name of the epoch ranges in a data directory of format 2 or below. */
const spansKey = metaKey('spans');

/** Loads the state for a start: the ledger as it was at the stored watermark, with the log above it staged. */
export async function remember(store: Store): Promise<Remembered> {
  const { records } = store;
  const readLeaseMaxMs = await rememberNumber(records, readLeaseMaxKey);
  const servedEpoch = await rememberNumber(records, servedKey);
  const findings = await rememberFindings(records);
  const ofNode = { seen: await rememberSeen(records), readLeaseMaxMs, servedEpoch, findings };
  if ((await records.get(incompleteKey)) !== undefined) {
    const transferred = await readProgress(records);
    if (transferred === undefined)
      throw new KeychainError('CORRUPT', 'it holds a part of a snapshot');
    return { ...ofNode, transferred };
  }
  const ledger = await rememberLedger(store);
  const kept = await rememberKept(store, ledger);
  // The base was made after history had begun later, and perhaps before the store had the entry that says so.
  ledger.historyFrom = Math.max(ledger.historyFrom, kept.base.revision);
  return { ...ofNode, ledger, kept };
}

/** The data does not depend on this record, so its damage is a finding, and no reason to give the store up. */
async function rememberFindings(records: RecordReader): Promise<StoredFindings> {
  try {
    return StoredFindings.decode((await records.get(findingsKey)) ?? noBytes);
  } catch (error) {
    leaveDamage(error);
    return { ...StoredFindings.decode(noBytes), damage: KeychainError.from(error).message };
  }
}

/** 0 if there is no record. */
async function rememberNumber(records: RecordReader, key: Uint8Array): Promise<number> {
  return Number(toMapKey((await records.get(key)) ?? noBytes));
}

/** Blocks that are read to estimate the size of a log: reading the whole log would take too long. */
const samplesMax = 32;

/** The kept part of the log. Its bytes are estimated from a sample, and negative: the ledger counts from the watermark on. */
async function rememberKept({ log, records }: Store, ledger: Ledger): Promise<Kept> {
  const { start } = log;
  const base = await readBase(records);
  const at = base === undefined ? start : entryOf(base);
  const isLost = base === undefined && start.index > 0;
  if (isLost || at.index < start.index || at.index > ledger.watermark.index) {
    const what = `the log begins after entry ${start.index}, and the base is of ${at.index}`;
    throw new KeychainError('CORRUPT', what);
  }
  const perEntry = await sampleBytes(log, start.index, ledger.watermark.index);
  const bytes = ({ index }: EntryId): number =>
    -Math.round(perEntry * (ledger.watermark.index - index));
  const mark = { id: at, bytes: bytes(at), revision: revisionOfBase(base) };
  const before = { ...everythingKept.start, id: start, bytes: bytes(start) };
  return { start: start.index === at.index ? mark : before, base: mark };
}

/** Bytes of an entry in its block, on average. */
async function sampleBytes(log: EventLog, after: number, through: number): Promise<number> {
  const step = Math.max(1, Math.ceil((through - after) / samplesMax));
  let [bytes, entries] = [0, 0];
  for (let index = after + 1; index <= through; index += step) {
    // A reader that needs a damaged block reports the damage.
    const block = await log.blockOf(index).catch(leaveDamage);
    bytes += block?.bytes.byteLength ?? 0;
    entries += block?.entries.length ?? 0;
  }
  return entries === 0 ? 0 : bytes / entries;
}

/** Zeros if nothing is committed. */
export async function readWatermark(records: RecordReader): Promise<StoredWatermark> {
  return StoredWatermark.decode((await records.get(watermarkKey)) ?? noBytes);
}

/** The newest view that this store has seen. */
export async function rememberSeen(records: Pick<Records, 'get'>): Promise<View | undefined> {
  const bytes = await records.get(seenKey);
  return bytes === undefined ? undefined : View.decode(bytes);
}

/** The ledger as it was at the stored watermark, with the log above it staged. */
export async function rememberLedger(store: Store): Promise<Ledger> {
  const { log, records } = store;
  const { generation, index, compacted } = await readWatermark(records);
  if (index > log.last.index) {
    // The end of the log is gone, and the high-water file is too old to tell.
    const what = `the log ends at entry ${log.last.index}; entry ${index} was committed here`;
    throw new KeychainError('CORRUPT', what);
  }
  const ledger = emptyLedger();
  ledger.watermark = { generation, index };
  ledger.last = ledger.watermark;
  if (index > 0) ledger.epochRanges = await rememberEpochRanges(store, ledger.watermark);
  for await (const [key, value] of records.scan(usersKey, sessionPrefix)) {
    // These records are written in one batch with a watermark.
    if (index === 0) throw missingRecord(watermarkKey, 'committed state');
    rememberRecord(ledger, key, value);
  }
  sortExpired(ledger);
  // Times never go back, and perhaps no session has the time of the newest committed entry.
  const newest = (await log.blockEndingAt(index))?.entries.at(-1);
  const base = newest === undefined ? await readBase(records) : undefined;
  ledger.lastAt = Math.max(ledger.lastAt, newest?.at ?? base?.time ?? 0);
  ledger.clockOffsetMs = (newest ?? base)?.clockOffsetMs;
  ledger.revision = newest === undefined ? revisionOfBase(base) : revisionOf(newest);
  ledger.committedRevision = ledger.revision;
  ledger.historyFrom = compacted === 0 ? ledger.revision : compacted;
  for await (const block of log.read(ledger.watermark)) stageBlock(ledger, block);
  ledger.synced = ledger.last;
  return ledger;
}

/**
 * The epoch ranges through the watermark. The record only saves a walk over the log, so it is used only if it agrees with the log
 * at both ends. It doesn't in a store that began with `spansKey`: there the list is absent, or begins at the upgrade.
 */
async function rememberEpochRanges(store: Store, watermark: EntryId): Promise<EpochRange[]> {
  const { log, records } = store;
  const { start } = log;
  const stored = await readEpochRanges(records, epochRangesKey, watermark);
  const reachesBack = start.index === 0 ? stored[0]?.first === 1 : holds(stored, start);
  if (reachesBack && holds(stored, watermark)) return stored;
  const ranges = await rangesBeforeLog(store);
  for await (const { previous, end } of log.read(start)) {
    if (end.index > watermark.index) break;
    extend(ranges, end.generation, previous.index + 1, end.index);
  }
  return ranges;
}

/** The ranges of the entries that the log has dropped. A follower with a log that ends before them gives up its store. */
async function rangesBeforeLog({ log, records }: Store): Promise<EpochRange[]> {
  const { start } = log;
  if (start.index === 0) return [];
  for (const key of [spansKey, epochRangesKey]) {
    const ranges = await readEpochRanges(records, key, start);
    if (holds(ranges, start)) return ranges;
  }
  return [{ generation: start.generation, first: start.index, last: start.index }];
}

async function readEpochRanges(
  records: RecordReader,
  key: Uint8Array,
  through: EntryId,
): Promise<EpochRange[]> {
  const { epochRanges } = EpochRanges.decode((await records.get(key)) ?? noBytes);
  const begun = epochRanges.filter(({ first }) => first <= through.index);
  // The record isn't written again when `last` of the newest range moves.
  return begun.map((range, at) => ({
    ...range,
    last: (begun[at + 1]?.first ?? through.index + 1) - 1,
  }));
}

/** The ledger at a base, before `rememberRecord` has taken the records of the base. */
export function ledgerAt(base: SnapshotBase | undefined): Ledger {
  const [at, revision] = [entryOf(base), revisionOfBase(base)];
  return {
    ...emptyLedger(),
    last: at,
    synced: at,
    watermark: at,
    epochRanges: [...(base?.epochRanges ?? [])],
    revision,
    committedRevision: revision,
    lastAt: base?.time ?? 0,
    clockOffsetMs: base?.clockOffsetMs,
  };
}

/** Takes a stored record that is part of the ledger: of the users, a token, a lease or a session. */
export function rememberRecord(ledger: Ledger, key: Uint8Array, value: Uint8Array): void {
  if (key[0] === leasePrefix[0]) rememberLease(ledger, key, value);
  else if (key[0] === usersKey[0]) {
    ledger.committedUsers = fromState(AuthState.decode(value));
    ledger.users = ledger.committedUsers;
  } else if (key[0] === tokenPrefix[0]) {
    const { id, expiresAt } = ProlongedToken.decode(value);
    ledger.tokens.set(id, expiresAt);
  } else rememberSession(ledger, key, value);
}

function rememberLease({ leases }: Ledger, record: Uint8Array, value: Uint8Array): void {
  const { id, key } = parseLeaseKey(record);
  if (key !== undefined) {
    attachStored(leases, toMapKey(key), { ...Version.decode(value), lease: id });
    return;
  }
  const { ttlSeconds, checkpointMs } = StoredLease.decode(value);
  leases.granted.set(id, { ttlSeconds, checkpointMs, keys: new Set() });
}

/** Takes one stored record of a session, or of one of its outcomes. */
function rememberSession(ledger: Ledger, key: Uint8Array, value: Uint8Array): void {
  const { clientId, seq } = parseOutcomeKey(key);
  const client = toMapKey(clientId);
  if (seq !== undefined) {
    const session = sessionOf(ledger, client);
    const outcome = Outcome.decode(value);
    if (!session.outcomes.has(seq)) ledger.outcomeCount += 1;
    session.outcomes.set(seq, outcome);
    session.lastIndex = Math.max(session.lastIndex, indexOf(outcome));
    return;
  }
  const record = SessionRecord.decode(value);
  ledger.lastAt = Math.max(ledger.lastAt, record.lastAt);
  if (record.expired) {
    ledger.expired.set(client, record.expiredAt);
    return;
  }
  const session = sessionOf(ledger, client);
  session.answeredBelow = Math.max(1, record.answeredBelow);
  session.lastAt = record.lastAt;
}

/**
 * @param historyFrom the revision at which history begins (R20)
 * @param revision of the data; 0: it is not known
 */
export function recordWatermark(at: EntryId, historyFrom: number, revision = 0): WriteOp {
  return put(watermarkKey, encoded(StoredWatermark, { ...at, compacted: historyFrom, revision }));
}

export function recordSeen(view: View): readonly WriteOp[] {
  return [put(seenKey, encoded(View, view))];
}

export function recordEpochRanges({ epochRanges }: Pick<SnapshotBase, 'epochRanges'>): WriteOp {
  return put(epochRangesKey, encoded(EpochRanges, { epochRanges }));
}
