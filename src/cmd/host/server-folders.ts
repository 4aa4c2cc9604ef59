import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { type FolderKind, type Identity, readIdentity } from '../../log/data-folder.js';
import { openLog } from '../../log/open-log.js';
import { RocksEngine } from '../../log/rocks-engine.js';
import { isBlank, readDurable } from '../../raft/durable-record.js';
import { hasStore } from './role-folder.js';

/**
 * The folder of each role of a server: `coordinator` and `node` in the server's folder. A folder that a separate node or
 * coordinator has written may be the server's folder: that role goes on in it, and the other role gets a folder inside.
 */
export async function roleFolders(dataDir: string): Promise<Readonly<Record<FolderKind, string>>> {
  const kind = (await ownerOf(dataDir))?.kind;
  const dirOf = (role: FolderKind): string => (kind === role ? dataDir : join(dataDir, role));
  return { coordinator: dirOf('coordinator'), node: dirOf('node') };
}

/** The node or coordinator that a folder belongs to; undefined if there is no store in it. */
export async function ownerOf(dir: string): Promise<Identity | undefined> {
  if (!(await hasStore(dir))) return undefined;
  const engine = await RocksEngine.open(dir, { readOnly: true });
  try {
    return await readIdentity(engine);
  } finally {
    await engine.close();
  }
}

/** Removes the store of a coordinator that has never taken part: it holds a name, and nothing else. */
export async function dropBlank(dir: string): Promise<void> {
  const engine = await RocksEngine.open(dir);
  let isEmpty = false;
  try {
    const { log, damage } = await openLog({ engine, fatal: () => undefined });
    isEmpty = damage === undefined && isBlank(await readDurable(log));
  } finally {
    await engine.close();
  }
  if (!isEmpty) return;
  for (const name of ['store', 'high-water']) {
    await rm(join(dir, name), { recursive: true, force: true });
  }
}
