import { existsSync, writeFileSync } from 'node:fs';
import { mkdtemp, open, readdir, readFile, rename, rm, symlink, writeFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import type { RocksDatabase, RocksOptions } from 'rocksdb';
import { asBuffer, fromHex, noBytes, toHex } from '../../base/bytes.js';
import { memoryBounds } from '../../base/memory-bounds.js';
import { descriptorReserve, descriptorsMax } from '../../base/process-usage.js';
import { storeBytes } from './disk-space.js';
import { everything, type Put, put } from './engine.js';
import { metaPrefix } from './keys.js';
import { engineFile } from './level-files.js';
import { databaseAt, lacksEngine } from './rocks-binding.js';
import { damageError, isInUse, isLoss, openError, writeError } from './rocks-status.js';
import { checkCatalogue, checkTables } from './store-files.js';

/* Opens the database in a data directory: checks its files first, and finishes emptying it if that was begun. */

/** Bytes of RocksDB's block cache, which holds little that is read twice: a node caches its values itself. */
const cacheBytes = 1 << 20;
/** One buffer fills while the other is flushed. */
export const writeBufferBytes = memoryBounds.writeBuffers.all / 2;
/**
 * A reader beside the process that writes a store opens all tables at once and keeps them open: the writer removes tables that it
 * has merged, and only an open table can still be read. The binding takes -1, all, as an unsigned number.
 */
const allFiles = 0xff_ff_ff_ff;
/** A read opens any further table, and loads its index. */
const openTablesMax = Math.max(1_000, Math.floor(0.3 * descriptorReserve(descriptorsMax())));
/** Every table of a store up to this size is checked before it is opened. That takes about 0.1 s. */
const smallStoreBytes = 64 << 20;
/** The records that are overwritten in place. Nothing but the engine's checksums shows that a newer value of one is lost. */
const overwritten = { gte: metaPrefix, lt: everything.lt };

/** The file that marks a store to be emptied, and holds the records that the new store keeps. */
const emptyMark = 'empty-at-open';
/** A quarantined copy under this name replaces the store at the next opening. */
const restoreMark = 'restore-at-open';
/** The file that makes the next opening check every table. */
const damageMark = 'check-at-open';

export interface Opened {
  readonly db: RocksDatabase;
  /** Names a damaged table. The damage lies in versions or in the log, where readers notice it. */
  readonly damage: string | undefined;
}

/** Rejects as `openError` says. After CORRUPT from the check of the files, the engine has not touched them. */
export async function openDatabase(dir: string, readOnly: boolean): Promise<Opened> {
  const location = join(dir, 'store');
  const refuse = (error: unknown): never => {
    throw openError(dir, error as Error);
  };
  // This comes first, because an emptied store may get another engine.
  const kept = readOnly
    ? undefined
    : await restoreIfMarked(dir)
        .then(() => emptyIfMarked(dir))
        .catch(refuse);
  if (!readOnly && lacksEngine(location)) await refuseIfLockIsHeld(location).catch(refuse);
  const db = databaseAt(location);
  const tuning = { compression: true, cacheSize: cacheBytes, writeBufferSize: writeBufferBytes };
  try {
    if (readOnly) {
      await openWith(db, { ...tuning, readOnly, createIfMissing: false, maxOpenFiles: allFiles });
      return { db, damage: undefined };
    }
    const damage = await checkFiles(dir).catch(async (error: unknown) => {
      await refuseIfInUse(location);
      throw error;
    });
    await openWith(db, { ...tuning, readOnly, createIfMissing: true, maxOpenFiles: openTablesMax });
    if (kept !== undefined) await finishEmptying(dir, db, kept);
    return { db, damage };
  } catch (error) {
    return refuse(error);
  }
}

function openWith(db: RocksDatabase, options: RocksOptions): Promise<void> {
  return new Promise((resolve, reject) => {
    db.open(options, (error) => (error ? reject(error) : resolve()));
  });
}

/** The engine takes the lock, and then fails on these options whether the store exists or not. So it changes nothing. */
async function refuseIfInUse(location: string): Promise<void> {
  if (lacksEngine(location)) return refuseIfLockIsHeld(location);
  const options = { createIfMissing: false, errorIfExists: true };
  await openWith(databaseAt(location), options).catch((error: Error) => {
    if (isInUse(error)) throw error;
  });
}

/** For a store whose engine is missing. Both engines lock alike, so the other one tries the lock through a link, in a folder of its own. */
async function refuseIfLockIsHeld(location: string): Promise<void> {
  const probe = await mkdtemp(`${location}-lock-`);
  try {
    await symlink(join('..', basename(location), 'LOCK'), join(probe, 'LOCK'));
    await refuseIfInUse(probe);
  } finally {
    await rm(probe, { recursive: true });
  }
}

/** Rejects if the store must not be opened. Returns the damage with which it may. */
async function checkFiles(dir: string): Promise<string | undefined> {
  const location = join(dir, 'store');
  if (!(await checkCatalogue(location))) return undefined;
  await checkTables(location, overwritten);
  const isMarked = (await readIfThere(join(dir, damageMark))) !== undefined;
  if (!isMarked && storeBytes(dir) > smallStoreBytes) return undefined;
  try {
    await checkTables(location, { gte: everything.gte, lt: overwritten.gte });
  } catch (error) {
    if (!isLoss((error as Error).message)) throw error;
    return damageError(dir, error as Error).message;
  }
  await rm(join(dir, damageMark), { force: true });
  return undefined;
}

/** Makes the next opening check every table, also of a large store. */
export function markDamaged(dir: string): void {
  try {
    writeFileSync(join(dir, damageMark), '');
  } catch {
    // Without the mark the damage is found later.
  }
}

/** From now on the store counts as emptied: the next opening removes it, and writes the records in `keep` to the new store. */
export async function markToEmpty(dir: string, keep: readonly Put[]): Promise<void> {
  const lines = keep.map(({ key, value }) => `${toHex(key)} ${toHex(value)}\n`);
  const draft = join(dir, `${emptyMark}.new`);
  try {
    await writeFile(draft, lines.join(''), { flush: true });
    await rename(draft, join(dir, emptyMark));
    await syncFolder(dir);
  } catch (error) {
    throw writeError(dir, error as Error);
  }
}

/** From now on the copy counts as the store of its data directory: the next opening moves it into place. */
export async function markToRestore(dir: string, copy: string): Promise<void> {
  await rename(copy, join(dir, restoreMark));
  await syncFolder(dir);
}

/** Each step can be repeated after a crash. The directory `store` never vanishes, or a start would take the node for new. */
async function restoreIfMarked(dir: string): Promise<void> {
  const [copy, location] = [join(dir, restoreMark), join(dir, 'store')];
  if (!existsSync(copy)) return;
  if (existsSync(join(copy, 'store'))) {
    await refuseIfInUse(location);
    for (const name of await readdir(location)) await rm(join(location, name), { recursive: true });
    await rm(join(dir, 'high-water'), { force: true });
    await rename(join(copy, 'store'), location);
  }
  if (existsSync(join(copy, 'high-water')))
    await rename(join(copy, 'high-water'), join(dir, 'high-water'));
  await syncFolder(dir);
  await rm(copy, { recursive: true });
}

/** Are the files of the store missing on purpose, or back again? */
export function isBeingEmptied(dir: string): boolean {
  return existsSync(join(dir, emptyMark)) || existsSync(join(dir, 'store', 'CURRENT'));
}

/** Removes the files of a store that was marked. Returns the records to keep; undefined if the store isn't marked. */
async function emptyIfMarked(dir: string): Promise<readonly Put[] | undefined> {
  const text = (await readIfThere(join(dir, emptyMark)))?.toString();
  if (text === undefined) return undefined;
  const location = join(dir, 'store');
  await refuseIfInUse(location);
  // After a crash in the middle, the remaining files must not pass for a store of the other engine.
  const names = ['CURRENT', ...(await readdir(location).catch(() => []))];
  for (const name of names.filter((each) => each !== engineFile)) {
    await rm(join(location, name), { recursive: true, force: true });
  }
  for (const name of ['high-water', damageMark]) await rm(join(dir, name), { force: true });
  const lines = text.split('\n').filter((line) => line !== '');
  return lines.map((line) => {
    const [key = '', value = ''] = line.split(' ');
    return put(fromHex(key) ?? noBytes, fromHex(value) ?? noBytes);
  });
}

async function finishEmptying(dir: string, db: RocksDatabase, kept: readonly Put[]): Promise<void> {
  const ops = kept.map(({ type, key, value }) => ({
    type,
    key: asBuffer(key),
    value: asBuffer(value),
  }));
  await new Promise<void>((resolve, reject) => {
    db.batch(ops, { sync: true }, (error) => (error ? reject(error) : resolve()));
  });
  await rm(join(dir, emptyMark));
  // A mark that a power cut brought back would empty the store again.
  await syncFolder(dir);
}

/** A new or removed name survives a power cut only when its directory is synced. */
export function syncFolder(dir: string): Promise<void> {
  return syncFile(dir);
}

/** Fsyncs a file of any kind by its path. */
export async function syncFile(path: string): Promise<void> {
  const file = await open(path);
  await file.sync().finally(() => file.close());
}

export function readIfThere(file: string): Promise<Buffer | undefined> {
  return readFile(file).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'ENOENT') throw error;
    return undefined;
  });
}
