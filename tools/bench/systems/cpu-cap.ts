import { existsSync } from 'node:fs';
import { mkdir, rmdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';

/**
 * A capped process stands still for the rest of each period, so the period is far below a read lease. A shorter one gains
 * nothing: the kernel stops a busy process at its next tick, often after 4 ms, and the process then pays for the excess.
 */
const periodMicros = 25_000;

/** Functions that release the caps in force. */
const releases = new Set<() => Promise<void>>();

export async function endCaps(): Promise<void> {
  await Promise.all([...releases].map((release) => release()));
}

/**
 * Gives each process the same share of one CPU, by a cgroup (version 2, or the cpu controller of version 1). Returns the
 * function that lifts the caps. Rejects if this process may make no cgroups.
 */
export async function capEach(
  pids: readonly number[],
  share: number,
): Promise<() => Promise<void>> {
  const root = ['/sys/fs/cgroup/cpu', '/sys/fs/cgroup'].find(
    (dir) =>
      existsSync(join(dir, 'cpu.cfs_quota_us')) || existsSync(join(dir, 'cgroup.controllers')),
  );
  if (root === undefined) throw new Error('the cap needs cgroups, and this machine has none');
  const made: { readonly dir: string; readonly pid: number }[] = [];
  const release = async (): Promise<void> => {
    releases.delete(release);
    for (const { dir, pid } of made) {
      // The process may be gone; a folder without processes can be removed.
      await writeFile(join(root, 'cgroup.procs'), `${pid}`).catch(() => undefined);
      await rmdir(dir).catch(() => undefined);
    }
  };
  releases.add(release);
  try {
    for (const pid of pids) {
      const dir = join(root, `keychaindb-bench-${process.pid}-${pid}`);
      await mkdir(dir);
      made.push({ dir, pid });
      const quota = Math.round(share * periodMicros);
      if (root.endsWith('/cpu')) {
        await writeFile(join(dir, 'cpu.cfs_period_us'), `${periodMicros}`);
        await writeFile(join(dir, 'cpu.cfs_quota_us'), `${quota}`);
      } else await writeFile(join(dir, 'cpu.max'), `${quota} ${periodMicros}`);
      await writeFile(join(dir, 'cgroup.procs'), `${pid}`);
    }
    return release;
  } catch (error) {
    await release();
    throw new Error(`the cap needs the right to make cgroups in ${root}: ${error}`);
  }
}
