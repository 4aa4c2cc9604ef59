import { leaveDamage } from '../../base/errors.js';
import type { DataFolder } from '../../log/directory/data-folder.js';
import { missingRecord, putSealed, unseal } from '../../log/engine/record.js';
import type { Store } from '../../log/open-log.js';
import { type Damage, damageOf, openLog } from '../../log/open-log.js';
import { mayKeepPart } from '../protocol/writes/space.js';
import { incompleteKey } from './base.js';
import { readLeaseMaxKey, remember, seenKey } from './node-store.js';

/** Milliseconds: no cluster runs with longer read leases. A store that can't read what it has promised takes this (R5). */
const readLeaseMsMax = 60_000;
const longestReadLease = putSealed(readLeaseMaxKey, Buffer.from(String(readLeaseMsMax)));

/** Brings a store of an earlier format into the present one (src/migrate). */
export interface StoreMigration {
  /** Adds the present records, and deletes nothing. Throws CORRUPT. */
  prepare(store: Store): Promise<void>;
  /** Called when the store has passed its checks. */
  commit(store: Store): Promise<void>;
}

export interface OpenStoreOptions {
  readonly folder: DataFolder;
  readonly fatal: (error: unknown) => void;
  /** Called with messages for the operator. */
  readonly notice: (text: string) => void;
  readonly migration: StoreMigration;
}

/** Why a node can't start on its store. */
export interface StoreFault {
  readonly fault: 'damaged' | 'incomplete';
  readonly why: string;
}

/** Opens a node's store, or says what is wrong with it. Rejects if it can't be read for another reason, e.g. too many open files. */
export async function openStore(options: OpenStoreOptions): Promise<Store | StoreFault> {
  const { folder, fatal, migration } = options;
  const { engine, dir } = folder;
  await repairReadLeaseLimit(options);
  const { damage: ofLog, ...store } = await openLog({ engine, fatal });
  const { log } = store;
  // A state transfer or the emptying of this store was interrupted: nothing in it counts (R17).
  if ((await engine.get(incompleteKey).catch(leaveDamage)) !== undefined) {
    if (ofLog === undefined && (await canResume(store))) return store;
    await log.release();
    return { fault: 'incomplete', why: `the store in ${dir} holds a part of a snapshot only` };
  }
  const damage = ofLog ?? (await damageOfState(store, migration));
  if (damage !== undefined) {
    await log.release();
    return faultOfDamage(folder, damage);
  }
  await migration.commit(store);
  return store;
}

async function canResume(store: Store): Promise<boolean> {
  const { records } = store;
  const { transferred, findings } = (await remember(store).catch(leaveDamage)) ?? {};
  if (records.damage !== undefined || findings?.damage !== '') return false;
  return (
    transferred !== undefined &&
    mayKeepPart({ disk: records.space(), dataBytes: transferred.bytes })
  );
}

export function faultOfDamage({ engine, dir }: DataFolder, { kind, message }: Damage): StoreFault {
  const why = engine.damage ?? `the store in ${dir} is damaged (${kind}): ${message}`;
  return { fault: 'damaged', why };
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

/** Looks for damage in the records that a node starts from besides its log: the view, the watermark, sessions. */
async function damageOfState(store: Store, migration: StoreMigration): Promise<Damage | undefined> {
  const { log } = store;
  try {
    await migration.prepare(store);
    const { seen } = await remember(store);
    // R1: a node stores a view before it takes an entry in it.
    if (seen === undefined && log.last.index > log.start.index) {
      throw missingRecord(seenKey, 'log entries');
    }
    return undefined;
  } catch (error) {
    return damageOf(error);
  }
}
