import { type FileHandle, mkdtemp, open, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** A temporary file for reading and appending. It has no name, so its content does not outlive the process. */
export async function namelessFile(): Promise<FileHandle> {
  const folder = await mkdtemp(join(tmpdir(), 'keychaindb-'));
  return open(join(folder, 'file'), 'a+', 0o600).finally(() => rm(folder, { recursive: true }));
}
