import { noBytes } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import type { DataFolder } from '../../log/data-folder.js';
import { del, put, type WriteOp } from '../../log/engine.js';
import { type EventLog, isDamage, leaveDamage } from '../../log/event-log.js';
import { type Damage, damageOf, openLog } from '../../log/open-log.js';
import { missingRecord, putSealed, unseal } from '../../log/record.js';
import { servingOf } from '../protocol/views.js';
import { incompleteKey } from './base.js';
import { readLeaseMaxKey, remember, rememberSeen, seenKey } from './node-store.js';
import { convert, deleteOldLayout } from './old-layout.js';

/** Milliseconds: no cluster runs with longer read leases. A store that can't read what it has promised takes this (R5). */
const readLeaseMsMax = 60_000;
const longestReadLease = putSealed(readLeaseMaxKey, Buffer.from(String(readLeaseMsMax)));

export interface OpenStoreOptions {
  readonly folder: DataFolder;
  readonly id: string;
  readonly fatal: (error: unknown) => void;
  /** Called with messages for the operator. */
  readonly notice: (text: string) => void;
  /** Marks a store that can't be emptied while it is open: the next opening empties it, and keeps these records. */
  readonly emptyAtNextOpen: (keep: readonly WriteOp[]) => Promise<void>;
  /** Called before a damaged store is emptied. Rejects if the store must stay. */
  readonly beforeGivingUp?: (what: string) => Promise<void>;
  /** Called before a store of an older program is converted. Rejects if the disk lacks the space. */
  readonly beforeConversion?: () => Promise<void>;
}

/**
 * Opens a node's store. A damaged store is emptied and synced anew, unless it may be the last copy. If the store can't be read
 * for another reason, e.g. too many open files, the call rejects and changes nothing.
 */
export async function openStore(options: OpenStoreOptions): Promise<EventLog> {
  const { folder, fatal } = options;
  const { engine, dir } = folder;
  await repairReadLeaseLimit(options);
  const { log, damage: ofLog } = await openLog({ engine, fatal });
  // A snapshot was interrupted, or the emptying of this store: nothing in it counts (R17).
  if ((await engine.get(incompleteKey).catch(leaveDamage)) !== undefined) {
    return emptyAndSay(log, `the store in ${dir} holds a part of a snapshot only`, options);
  }
  const damage = ofLog ?? (await damageOfState(log, options));
  if (damage !== undefined) return giveUpStore(log, damage, options);
  if (!folder.hasVersions) await folder.switchToVersions();
  await deleteOldLayout(log);
  return log;
}

/** Empties a damaged store. Throws KeychainError CORRUPT, and closes the store, if it may be the last copy. */
export async function giveUpStore(
  log: EventLog,
  { kind, message }: Damage,
  options: OpenStoreOptions,
): Promise<EventLog> {
  const { folder, id } = options;
  const what = `the store in ${folder.dir} is damaged (${kind}): ${message}`;
  if (!(await mayBeLastCopy(log, id))) {
    await options.beforeGivingUp?.(what);
    return emptyAndSay(log, what, options);
  }
  await folder.engine.close();
  throw new KeychainError(
    'CORRUPT',
    `${what}. ${id} is the last that served this chain, or its view can't be read: nothing was changed. Bring another member's store back; to give this one up, move the data directory away`,
  );
}

async function emptyAndSay(
  log: EventLog,
  what: string,
  options: OpenStoreOptions,
): Promise<EventLog> {
  const emptied = await emptyDamaged(log, what, options);
  options.notice(`${what}. It was emptied and resyncs from the chain`);
  return emptied;
}

/**
 * Empties the store of a node, but for the largest read lease that it has promised (R5). Throws CORRUPT if only the next start can
 * empty the store. `what`: the damage, for people.
 */
export async function emptyDamaged(
  log: EventLog,
  what: string,
  { folder, id, fatal, emptyAtNextOpen }: Omit<OpenStoreOptions, 'notice'>,
): Promise<EventLog> {
  const { engine } = folder;
  try {
    await log.release();
    // A crash in the middle leaves objects without their log: because of this record the next start doesn't use them.
    await engine.write([putSealed(incompleteKey, noBytes)], { sync: true });
    await folder.wipe([readLeaseMaxKey, incompleteKey]);
    await folder.switchToVersions();
    await engine.write([del(incompleteKey)], { sync: true });
    return (await openLog({ engine, fatal })).log;
  } catch (error) {
    // The binding can't scan a damaged table, nor close a store that has one: the next start empties it.
    const promised = await engine.get(readLeaseMaxKey).catch(() => undefined);
    await emptyAtNextOpen([promised ? put(readLeaseMaxKey, promised) : longestReadLease]);
    const message = `${what}. It can't be emptied while it is open: start ${id} again; it then empties the store and resyncs from the chain`;
    throw new KeychainError('CORRUPT', message, {}, error);
  }
}

/** A node that can't read the largest read lease that it has promised still has its data, and serves after the longest one. */
async function repairReadLeaseLimit({ folder, notice }: OpenStoreOptions): Promise<void> {
  const stored = await folder.engine.get(readLeaseMaxKey).catch(leaveDamage);
  try {
    if (stored !== undefined) unseal(readLeaseMaxKey, stored);
  } catch {
    await folder.engine.write([longestReadLease], { sync: true });
    const seconds = readLeaseMsMax / 1_000;
    notice(`what this store has promised can't be read any more: it may serve after ${seconds} s`);
  }
}

/** Looks for damage in the records that a node starts from besides its log: the view, the watermark, sessions. Converts an old store. */
async function damageOfState(
  log: EventLog,
  { folder, beforeConversion }: OpenStoreOptions,
): Promise<Damage | undefined> {
  try {
    if (!folder.hasVersions) {
      if (log.last.index > 0) await beforeConversion?.();
      await convert(log, folder.dir);
    }
    const { seen } = await remember(log);
    // R1: a node stores a view before it takes an entry in it.
    if (seen === undefined && log.last.index > log.start.index) {
      throw missingRecord(seenKey, 'log entries');
    }
    return undefined;
  } catch (error) {
    return damageOf(error);
  }
}

async function mayBeLastCopy(log: EventLog, id: string): Promise<boolean> {
  try {
    const seen = await rememberSeen(log);
    if (seen === undefined) return log.last.index > 0;
    const serving = servingOf(seen);
    return serving.length === 1 && serving[0]?.id === id;
  } catch (error) {
    if (!isDamage(error)) throw error;
    return true;
  }
}
