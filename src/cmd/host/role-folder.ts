import { access, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { systemRandom } from '../../base/random.js';
import { DataFolder, type FolderKind, makeFolder } from '../../log/data-folder.js';
import { RocksEngine } from '../../log/rocks-engine.js';
import type { Logger } from '../../telemetry/log.js';

/** Opens the data folder of a coordinator or a node. Makes the folder if it is missing. */
export async function openFolder(
  kind: FolderKind,
  {
    id,
    dataDir,
    keepsId = false,
  }: { readonly id: string; readonly dataDir: string; readonly keepsId?: boolean },
): Promise<DataFolder> {
  await makeFolder(dataDir);
  return DataFolder.open({
    dir: dataDir,
    kind,
    id,
    keepsId,
    random: systemRandom,
    openEngine: (dir) => RocksEngine.open(dir),
  });
}

export async function hasStore(dir: string): Promise<boolean> {
  return access(join(dir, 'store')).then(
    () => true,
    () => false,
  );
}

/** New data directories are private. One that exists keeps its mode: a group may need it, such as that of a backup agent. */
export async function warnIfReadable(dir: string, log: Logger): Promise<void> {
  const mode = ((await stat(dir).catch(() => undefined))?.mode ?? 0) & 0o777;
  if ((mode & 0o055) === 0) return;
  log.warn(
    { dir },
    `other users of this machine can read the data directory ${dir} (mode ${mode.toString(8)}): make it private with chmod 700`,
  );
}
