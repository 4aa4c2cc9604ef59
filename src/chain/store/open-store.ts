import { noBytes } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import type { DataFolder } from '../../log/data-folder.js';
import type { StorageEngine, WriteOp } from '../../log/engine.js';
import { type EventLog, isDamage } from '../../log/event-log.js';
import { metaKey } from '../../log/keys.js';
import { type Damage, openLog } from '../../log/open-log.js';
import { missingRecord, seal, unseal } from '../../log/record.js';
import { servingOf } from '../protocol/views.js';
import { incompleteKey } from './base.js';
import { remember, rememberSeen, seenKey } from './node-store.js';
import { convert, deleteConverted, deleteOldLayout, LayoutsDiffer } from './old-layout.js';

/** Milliseconds: no cluster runs with longer read leases. */
const readLeaseMsMax = 60_000;
/** R5 also counts the read leases that the store promised before it was emptied. */
const readLeaseMaxKey = metaKey('lease-max');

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
  const { folder, fatal, notice } = options;
  const { engine, dir } = folder;
  await mendReadLeaseLimit(engine, notice);
  const { log, damage: ofLog } = await openLog({ engine, fatal });
  // A part of a snapshot is no copy.
  if (await holdsPart(engine)) {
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

/** As emptyStore. Throws KeychainError CORRUPT if only the next start can empty the store. `what`: the damage, for people. */
export async function emptyDamaged(
  log: EventLog,
  what: string,
  { folder, id, fatal, emptyAtNextOpen }: Omit<OpenStoreOptions, 'notice'>,
): Promise<EventLog> {
  try {
    return await emptyStore(log, folder, fatal);
  } catch (error) {
    // The binding can't scan a damaged table, nor close a store that has one: the next start empties it.
    await emptyAtNextOpen(await readLeaseLimit(folder));
    throw new KeychainError(
      'CORRUPT',
      `${what}. It can't be emptied while it is open: start ${id} again; it then empties the store and resyncs from the chain`,
      {},
      error,
    );
  }
}

/** Was a snapshot interrupted, or the emptying of this store? Then nothing in the store counts (R17). */
async function holdsPart(engine: StorageEngine): Promise<boolean> {
  const stored = await engine.get(incompleteKey).catch(leaveDamage);
  return stored !== undefined;
}

/** Empties the store of a node: its content is no part of the chain any more. */
export async function emptyStore(
  log: EventLog,
  folder: DataFolder,
  fatal: (error: unknown) => void,
): Promise<EventLog> {
  await log.release();
  // A crash in the middle leaves objects without their log: because of this record the next start doesn't use them.
  const value = seal(incompleteKey, noBytes);
  await folder.engine.write([{ type: 'put', key: incompleteKey, value }], { sync: true });
  await folder.wipe([readLeaseMaxKey, incompleteKey]);
  await folder.switchToVersions();
  await folder.engine.write([{ type: 'del', key: incompleteKey }], { sync: true });
  return (await openLog({ engine: folder.engine, fatal })).log;
}

/**
 * If the record of the largest promised read lease can't be read, the longest possible read lease takes its place (R5). The node still has
 * its data, and serves after that time.
 */
async function mendReadLeaseLimit(
  engine: StorageEngine,
  notice: (text: string) => void,
): Promise<void> {
  const stored = await engine.get(readLeaseMaxKey).catch(leaveDamage);
  if (stored === undefined) return;
  try {
    unseal(readLeaseMaxKey, stored);
  } catch {
    await engine.write([longestReadLease], { sync: true });
    const seconds = readLeaseMsMax / 1_000;
    notice(`what this store has promised can't be read any more: it may serve after ${seconds} s`);
  }
}

/** Ignores damage, which opening the log reports. Any other error ends this start: the next one may succeed. */
function leaveDamage(error: unknown): undefined {
  if (!isDamage(error)) throw error;
}

const longestReadLease = {
  type: 'put' as const,
  key: readLeaseMaxKey,
  value: seal(readLeaseMaxKey, new TextEncoder().encode(String(readLeaseMsMax))),
};

/** The largest read lease that this store ever promised (R5); the longest possible one if the record can't be read. */
async function readLeaseLimit({ engine }: DataFolder): Promise<readonly WriteOp[]> {
  const stored = await engine.get(readLeaseMaxKey).catch(() => undefined);
  return [stored === undefined ? longestReadLease : { ...longestReadLease, value: stored }];
}

/** Looks for damage in the records that a node starts from besides its log: the view, the watermark, sessions. Converts an old store. */
async function damageOfState(
  log: EventLog,
  options: OpenStoreOptions,
): Promise<Damage | undefined> {
  const { folder, beforeConversion } = options;
  try {
    if (!folder.hasVersions) {
      if (log.last.index > 0) await beforeConversion?.();
      await convert(log);
    }
    const { seen } = await remember(log);
    // R1: a node stores a view before it takes an entry in it.
    if (seen === undefined && log.last.index > log.start.index) {
      throw missingRecord(seenKey, 'log entries');
    }
    return undefined;
  } catch (error) {
    if (error instanceof LayoutsDiffer) {
      await deleteConverted(log);
      const what = `the store in ${folder.dir} can't be converted: ${error.message}`;
      const way =
        'The older program still opens it. If other members serve, start this one with an empty data directory';
      throw new KeychainError('INTERNAL', `${what}. ${way}`);
    }
    if (!isDamage(error)) throw error;
    return { kind: 'checksum', message: KeychainError.from(error).message };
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
