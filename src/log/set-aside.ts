import { existsSync } from 'node:fs';
import { copyFile, link, mkdir, readdir, rename, rm, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { KeychainError } from '../base/errors.js';
import { releaseReserve } from './disk-space.js';
import { syncFile, syncFolder } from './open-database.js';
import { writeError } from './rocks-status.js';

/** Tries to copy the store between two changes that RocksDB makes in the background. */
const triesMax = 20;
/** The engine never changes these files: a second name for them takes no room. */
const table = /\.(sst|ldb)$/;
/** An empty file in a copy that may be deleted without an operator. Other copies may hold writes that no member has. */
const damageMark = 'damaged';
/** In so many places no later copy replaces an unmarked one. Further places are reused, or a crash loop would fill the disk. */
const lastingPlaces = 3;

/**
 * Copies a store before it is emptied; nobody may write to the store meanwhile. The copy goes to `set-aside`, `set-aside-2`, and so
 * on. It replaces only a copy of its kind that is not larger. Returns its directory, which `keychaindb log` can read.
 * @param dir the data directory
 * @param isDamaged the store is given up for its own damage, and another member has all of its data
 */
export function setAside(dir: string, isDamaged = false): Promise<string> {
  releaseReserve(dir);
  return copyAside(dir, isDamaged).catch((error: Error) => {
    throw writeError(dir, error);
  });
}

async function copyAside(dir: string, isDamaged: boolean): Promise<string> {
  const copy = join(dir, 'set-aside.new');
  for (let tries = 0; tries < triesMax; tries += 1) {
    await rm(copy, { recursive: true, force: true });
    await mkdir(join(copy, 'store'), { recursive: true, mode: 0o700 });
    if (!(await copyStore(dir, copy))) continue;
    if (isDamaged) await writeFile(join(copy, damageMark), '');
    const place = await placeFor(dir, await bytesOf(copy), isDamaged);
    await rm(place, { recursive: true, force: true });
    await rename(copy, place);
    for (const folder of [join(place, 'store'), place, dir]) await syncFolder(folder);
    return place;
  }
  const message = `the store in ${dir} could not be set aside, so it was not emptied: start the node again`;
  throw new KeychainError('INTERNAL', message);
}

/** The directories of the copies that were set aside in a data directory. */
export async function copiesIn(dir: string): Promise<readonly string[]> {
  const names = (await readdir(dir)).filter((name) => /^set-aside(-\d+)?$/.test(name));
  return names.map((name) => join(dir, name));
}

/** Deletes the copies of damaged stores, and returns their directories. */
export async function dropDamagedCopies(dir: string): Promise<readonly string[]> {
  const copies = (await copiesIn(dir)).filter(isDamagedCopy);
  for (const copy of copies) {
    // The mark goes last, so that the next call finishes an interrupted deletion.
    await rm(join(copy, 'store'), { recursive: true, force: true });
    await rm(copy, { recursive: true });
  }
  return copies;
}

function isDamagedCopy(copy: string): boolean {
  return existsSync(join(copy, damageMark));
}

async function placeFor(dir: string, bytes: number, isDamaged: boolean): Promise<string> {
  const taken = await copiesIn(dir);
  for (let number = 1; ; number += 1) {
    const place = join(dir, number === 1 ? 'set-aside' : `set-aside-${number}`);
    if (!taken.includes(place)) return place;
    if (!isDamaged && number <= lastingPlaces) continue;
    if (isDamagedCopy(place) === isDamaged && (await bytesOf(place)) <= bytes) return place;
  }
}

async function bytesOf(copy: string): Promise<number> {
  const files = await readdir(copy, { recursive: true });
  const found = await Promise.all(files.map((file) => stat(join(copy, file))));
  return found.reduce((sum, it) => sum + (it.isFile() ? it.size : 0), 0);
}

/** False: the store changed meanwhile, and the copy may lack a file. */
async function copyStore(dir: string, kept: string): Promise<boolean> {
  const before = await filesOf(dir);
  try {
    for (const file of before.keys()) {
      const from = join(dir, file);
      const to = join(kept, file);
      if (table.test(file)) await link(from, to);
      else await copyOrLink(from, to);
    }
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
    return false;
  }
  const after = await filesOf(dir);
  return (
    before.size === after.size && [...before].every(([file, size]) => after.get(file) === size)
  );
}

/** The original is deleted next, so the copy must survive a power cut. */
async function copyOrLink(from: string, to: string): Promise<void> {
  try {
    await copyFile(from, to);
    await syncFile(to);
  } catch {
    // A second name needs neither room nor a file that can be read.
    await rm(to, { force: true });
    await link(from, to);
  }
}

/** The size of each file of the store, and of those beside it. */
async function filesOf(dir: string): Promise<ReadonlyMap<string, number>> {
  const sizes = new Map<string, number>();
  for (const folder of ['', 'store']) {
    for (const entry of await readdir(join(dir, folder), { withFileTypes: true })) {
      // RocksDB's own messages say nothing about the data, and may grow at any time.
      if (!entry.isFile() || entry.name.startsWith('LOG')) continue;
      // A process loses its lock when it closes any handle of the locked file.
      if (entry.name === 'LOCK' || entry.name === 'reserve') continue;
      const file = join(folder, entry.name);
      const found = await stat(join(dir, file)).catch(() => undefined);
      if (found !== undefined) sizes.set(file, found.size);
    }
  }
  return sizes;
}
