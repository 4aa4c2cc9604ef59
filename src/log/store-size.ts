import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';

/** The size of the files of the store in a data directory. Files that a compaction deletes meanwhile count as empty. */
export function storeBytes(dataDir: string): number {
  const store = join(dataDir, 'store');
  if (statSync(store, { throwIfNoEntry: false }) === undefined) return 0;
  return readdirSync(store)
    .map((name) => statSync(join(store, name), { throwIfNoEntry: false })?.size ?? 0)
    .reduce((sum, bytes) => sum + bytes, 0);
}
