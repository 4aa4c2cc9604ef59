import { KeychainError } from '../../base/errors.js';
import { commandLine } from '../../base/shell-command.js';
import type { DataFolder } from '../../log/data-folder.js';
import { type EventLog, leaveDamage } from '../../log/event-log.js';
import { type Damage, damageOf, openLog } from '../../log/open-log.js';
import { getChecked, missingRecord, putSealed, unseal } from '../../log/record.js';
import { servingOf } from '../protocol/views.js';
import { incompleteKey } from './base.js';
import { convert, deleteOldLayout } from './legacy.js';
import { readLeaseMaxKey, remember, rememberSeen, seenKey } from './node-store.js';

/** Milliseconds: no cluster runs with longer read leases. A store that can't read what it has promised takes this (R5). */
const readLeaseMsMax = 60_000;
const longestReadLease = putSealed(readLeaseMaxKey, Buffer.from(String(readLeaseMsMax)));

/**
 * The best of the other serving members: one that is heard and knows of no damage, one that is silent or damaged, or none. Unknown:
 * the coordinators have no leader.
 */
export type Peer = 'healthy' | 'unwell' | 'none' | 'unknown';

export interface OpenStoreOptions {
  readonly folder: DataFolder;
  readonly id: string;
  readonly fatal: (error: unknown) => void;
  /** Called with messages for the operator. */
  readonly notice: (text: string) => void;
  /** Asks the coordinators about the other serving members. */
  readonly askForPeer?: () => Promise<Peer>;
  /** Called before a damaged store is emptied. Rejects if the store must stay. */
  readonly beforeGivingUp?: (what: string) => Promise<void>;
  /** Called before a store is converted (legacy.ts). Rejects if the disk lacks the space. */
  readonly beforeConversion?: () => Promise<void>;
}

/**
 * Opens a node's store. A damaged store is emptied and synced anew, unless it may be the last copy. If the store can't be read
 * for another reason, e.g. too many open files, the call rejects and changes nothing.
 */
export async function openStore(options: OpenStoreOptions): Promise<EventLog> {
  const { folder, fatal } = options;
  const { engine, dir } = folder;
  // Before any scan, which a damaged table may abort. Without a healthy peer the node starts, and serves what it can read (R18).
  if (engine.damage !== undefined && (await options.askForPeer?.()) === 'healthy') {
    return giveUp(engine.damage, options);
  }
  await repairReadLeaseLimit(options);
  const { log, damage: ofLog } = await openLog({ engine, fatal });
  // A state transfer or the emptying of this store was interrupted: nothing in it counts (R17).
  if ((await engine.get(incompleteKey).catch(leaveDamage)) !== undefined) {
    await log.release();
    return emptyAndSay(`the store in ${dir} holds a part of a snapshot only`, options);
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
  const { engine, dir } = folder;
  const what = engine.damage ?? `the store in ${dir} is damaged (${kind}): ${message}`;
  await log.release();
  if (await hasPeer(options)) return giveUp(what, options);
  await engine.close();
  throw lastCopyError(what, id, dir);
}

/** Says what is damaged, what can still be read, and the way out. */
export function lastCopyError(what: string, id: string, dir: string): KeychainError {
  const dump = commandLine(['log', 'dump', '--skip-damaged'], [dir]);
  return new KeychainError(
    'CORRUPT',
    `${what}. ${id} is the last that served this chain, so no other member can repair it: nothing was changed, and nothing is served. If its files still open, \`${dump}\` prints the writes that are left. To go on, start a member that has a whole store (\`keychaindb chain recover\` if it was not the last to serve), or move the data directory away and restore a backup (\`keychaindb snapshot restore\`)`,
    { dir },
  );
}

async function giveUp(what: string, options: OpenStoreOptions): Promise<EventLog> {
  await options.beforeGivingUp?.(what);
  return emptyAndSay(what, options);
}

async function emptyAndSay(what: string, options: OpenStoreOptions): Promise<EventLog> {
  const emptied = await emptyStore(options);
  options.notice(`${what}. It was emptied and resyncs from the chain`);
  return emptied;
}

/**
 * Empties the store of a node, but for the largest read lease that it has promised (R5). Its log must be released. Throws CORRUPT
 * if only the next start can empty the store.
 */
export async function emptyStore({ folder, fatal }: OpenStoreOptions): Promise<EventLog> {
  await folder.wipe([readLeaseMaxKey]);
  await folder.switchToVersions();
  return (await openLog({ engine: folder.engine, fatal })).log;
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
    if (!folder.hasVersions) await convert(log, folder.dir, beforeConversion);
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

/** Does another member serve, by the store's own view or else by the coordinators? */
async function hasPeer({ folder, id, askForPeer }: OpenStoreOptions): Promise<boolean> {
  const get = (key: Uint8Array): Promise<Uint8Array | undefined> => getChecked(folder.engine, key);
  const seen = await rememberSeen({ get }).catch(leaveDamage);
  if (seen !== undefined && servingOf(seen).some((member) => member.id !== id)) return true;
  const peer = await askForPeer?.();
  return peer === 'healthy' || peer === 'unwell';
}
