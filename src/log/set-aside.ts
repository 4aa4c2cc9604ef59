import { copyFile, link, mkdir, readdir, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { KeychainError } from '../base/errors.js';

/** Tries to copy the store between two changes that RocksDB makes in the background. */
const triesMax = 20;
/** The engine never changes these files: a second name for them takes no room. */
const table = /\.(sst|ldb)$/;

/**
 * Keeps what an open store holds, before the store is emptied; nobody may write to the store meanwhile. Takes the place of an earlier
 * copy. Returns its folder, which `keychaindb log` can read.
 * @param dir the data folder
 */
export async function setAside(dir: string): Promise<string> {
  const kept = join(dir, 'set-aside');
  for (let tries = 0; tries < triesMax; tries += 1) {
    await rm(kept, { recursive: true, force: true });
    await mkdir(join(kept, 'store'), { recursive: true });
    if (await copyStore(dir, kept)) return kept;
  }
  const message = `the store in ${dir} could not be set aside, so it was not emptied: start the node again`;
  throw new KeychainError('INTERNAL', message);
}

/** False: the store changed meanwhile, and the copy may lack a file. */
async function copyStore(dir: string, kept: string): Promise<boolean> {
  const before = await filesOf(dir);
  try {
    for (const file of before.keys()) {
      const from = join(dir, file);
      if (table.test(file)) await link(from, join(kept, file));
      else await copyFile(from, join(kept, file));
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

/** The size of each file of the store, and of those beside it. */
async function filesOf(dir: string): Promise<ReadonlyMap<string, number>> {
  const sizes = new Map<string, number>();
  for (const folder of ['', 'store']) {
    for (const entry of await readdir(join(dir, folder), { withFileTypes: true })) {
      // RocksDB's own messages say nothing about the data, and may grow at any time.
      if (!entry.isFile() || entry.name.startsWith('LOG')) continue;
      // A process loses its lock when it closes any handle of the locked file.
      if (entry.name === 'LOCK') continue;
      const file = join(folder, entry.name);
      const found = await stat(join(dir, file)).catch(() => undefined);
      if (found !== undefined) sizes.set(file, found.size);
    }
  }
  return sizes;
}
