import { existsSync, readdirSync } from 'node:fs';
import { type FileHandle, mkdir, open, readdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';

/* The files of a store of LevelDB. Errors begin with a status of the engine, which rocks-status.ts reads. */

/** This empty file tells the store from one of RocksDB: the other files have similar names. */
export const engineFile = 'LEVELDB';
/** Tables and write-ahead logs. */
const dataFile = /^\d+\.(ldb|log)$/;
/** Tries to open all files between two changes of the manifest. */
const triesMax = 20;

/** If that file is lost, the ending of the tables tells. */
export function isLevelStore(location: string): boolean {
  if (existsSync(join(location, engineFile))) return true;
  if (!existsSync(join(location, 'CURRENT')) || existsSync(join(location, 'IDENTITY')))
    return false;
  return readdirSync(location).some((name) => name.endsWith('.ldb'));
}

/** Marks the folder as a store of LevelDB. Rejects in two cases in which LevelDB would open the store and delete data. */
export async function prepareLevelStore(location: string): Promise<void> {
  await mkdir(location, { recursive: true });
  const names = await readdir(location);
  // LevelDB would begin a new store, and remove the tables.
  if (!names.includes('CURRENT') && names.some((name) => dataFile.test(name))) {
    throw new Error(`Corruption: ${join(location, 'CURRENT')} is gone`);
  }
  // LevelDB would skip a write-ahead log that it can't open, and remove it.
  for (const name of names.filter((each) => each.endsWith('.log'))) {
    await (await open(join(location, name))).close();
  }
  // LevelDB syncs the folder with its first manifest.
  if (!names.includes(engineFile)) await writeFile(join(location, engineFile), '');
}

/**
 * Copies a store, also beside its writer. Links would not do: LevelDB may give a new table of the copy the number of a table that
 * the writer is making, and would write through the link.
 */
export async function copyLevelStore(location: string, copy: string): Promise<void> {
  for (let tries = 1; tries <= triesMax; tries += 1) {
    try {
      if (await copyIfStill(location, copy)) return;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT' || tries === triesMax) throw error;
    }
  }
  throw new Error(`the writer of ${location} replaces its files too fast for a copy`);
}

/** False: the manifest changed while the files were opened. An open file can be read after the writer has removed it. */
async function copyIfStill(location: string, copy: string): Promise<boolean> {
  const current = await readFile(join(location, 'CURRENT'), 'utf8');
  if (!/^MANIFEST-\d+\n$/.test(current)) throw new Error('Corruption: CURRENT names no manifest');
  const readManifest = (): Promise<Buffer> => readFile(join(location, current.trim()));
  const manifest = await readManifest();
  const files = new Map<string, FileHandle>();
  try {
    for (const name of await readdir(location)) {
      if (dataFile.test(name)) files.set(name, await open(join(location, name)));
    }
    if (!manifest.equals(await readManifest())) return false;
    for (const [name, file] of files) await writeFile(join(copy, name), file.createReadStream());
    await writeFile(join(copy, current.trim()), manifest);
    await writeFile(join(copy, 'CURRENT'), current);
    return true;
  } finally {
    for (const file of files.values()) await file.close();
  }
}
