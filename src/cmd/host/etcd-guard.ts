import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { etcdGuardName } from '../../copy/backup/restore-mark.js';

/**
 * An installer may start etcd on this data directory again. An empty store at the same address would tell its clients that all their keys
 * were deleted. etcd needs a directory of this name, and exits at a file. Its own directory is left alone.
 */
export function keepEtcdOut(dataDir: string): void {
  const text =
    'This is a data directory of KeychainDB. This file keeps etcd from starting here, without the data.\n';
  try {
    writeFileSync(join(dataDir, etcdGuardName), text, { flag: 'wx' });
  } catch (error) {
    // A server must be able to start on a full disk, to free it.
    if (!['EEXIST', 'ENOSPC', 'EDQUOT'].includes(`${(error as NodeJS.ErrnoException).code}`))
      throw error;
  }
}
