import { rmdir } from 'node:fs/promises';
import { join } from 'node:path';
import { type Restored, type RestoreOptions, restoreSnapshot } from '../backup/restore.js';
import type { Archive } from './archive.js';
import { listTimelines, locate, type ReadProgress, readState, type Target } from './reader.js';

export type ArchiveRestoreOptions = Omit<RestoreOptions, 'file'> & ReadProgress;

/** Makes the data directory of the first server of a new cluster. The new cluster id gives it a timeline of its own. */
export async function restoreArchive(
  archive: Archive,
  target: Target,
  options: ArchiveRestoreOptions,
): Promise<Restored> {
  // A server that has waited there may have left this folder. Only an empty one can be removed.
  await rmdir(join(options.dataDir, 'coordinator')).catch(() => undefined);
  const all = await listTimelines(archive);
  // Clients may know the revisions of any timeline.
  const lastRevision = Math.max(...all.map(({ end }) => end?.revision ?? 0));
  const located = locate(all, target);
  // The target may lie after the last write of the wanted timeline, and within that of a drill.
  if (all.length > 1)
    options.notice?.(`of ${all.length} timelines, ${located.timeline.name} is restored`);
  return readState(located, (file) => restoreSnapshot({ ...options, file, lastRevision }), options);
}
