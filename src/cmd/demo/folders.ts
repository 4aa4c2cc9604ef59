import { access, mkdir, rename } from 'node:fs/promises';
import { join } from 'node:path';
import { refuseHeldFolder } from './leftovers.js';

/**
 * A demo of separate roles has a folder for each coordinator and each node. A demo of servers moves these folders into those
 * of its servers. The coordinators and nodes keep their names in the cluster.
 */
export async function adoptFolders(servers: number, dir: string): Promise<void> {
  for (let number = 1; number <= servers; number += 1) {
    for (const role of ['coordinator', 'node']) {
      await adopt(join(dir, `${role}-${number}`), join(dir, `server-${number}`), role);
    }
  }
}

async function adopt(old: string, server: string, role: string): Promise<void> {
  if (!(await exists(join(old, 'store'))) || (await exists(join(server, role)))) return;
  await refuseHeldFolder(old);
  await mkdir(server, { recursive: true, mode: 0o700 });
  await rename(old, join(server, role));
}

function exists(path: string): Promise<boolean> {
  return access(path).then(
    () => true,
    () => false,
  );
}
