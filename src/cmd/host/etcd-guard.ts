import { closeSync, existsSync, fsyncSync, openSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { KeychainError } from '../../base/errors.js';
import { quoted } from '../../base/shell-command.js';
import { etcdGuardName } from '../../copy/backup/restore-mark.js';

/*
 * etcd keeps its data in the directory DATA-DIR/member, and a server puts a file there. It serves two ends:
 *
 * - An installer may start etcd on this data directory again. An empty store at the same address would tell its clients that all their
 *   keys were deleted. etcd exits at the file.
 * - etcd's recipes wipe or restore a member by removing or replacing `member`. Our stores lie beside it, so the server would go on with
 *   the data that the operator believes gone. It notices that the file is missing.
 *
 * A receipt beside the node's store says that the file was written. It goes with that store, and is written only after the file is on the
 * disk. So neither a crash nor a directory that never had the file locks a server out.
 */

/** Call this when the node has its store. A directory of etcd is left alone. */
export function keepEtcdOut(dataDir: string): void {
  const text =
    'This is a data directory of KeychainDB. This file keeps etcd from starting here, without the data.\n';
  unlessFull(() => writeFileSync(join(dataDir, etcdGuardName), text, { flag: 'wx' }));
  const receipt = receiptIn(dataDir);
  if (receipt === undefined || existsSync(receipt) || !hasGuard(dataDir)) return;
  unlessFull(() => {
    const directory = openSync(dataDir, 'r');
    try {
      fsyncSync(directory);
    } finally {
      closeSync(directory);
    }
    writeFileSync(receipt, '');
  });
}

/** Throws BAD_REQUEST if somebody has removed or replaced `member`, and left the store. */
export function checkEtcdGuard(dataDir: string): void {
  const receipt = receiptIn(dataDir);
  if (receipt === undefined || !existsSync(receipt) || hasGuard(dataDir)) return;
  const guard = join(dataDir, etcdGuardName);
  const [happened, first] = existsSync(guard)
    ? ['was replaced by a directory', 'move that directory away, and ']
    : ['was removed', ''];
  const message = `the file ${guard} ${happened}, as etcd's recipes do to wipe or restore a member. KeychainDB keeps its data beside it, and would serve the former keys. To wipe this server, empty all of ${dataDir}. To restore a snapshot, empty it and run \`keychaindb snapshot restore\` (docs/etcd-data.md). To keep the present data, ${first}run \`touch ${quoted(guard)}\`. Nothing was changed`;
  throw new KeychainError('BAD_REQUEST', message, { dir: dataDir });
}

/** Undefined: the node has no store. A server that has taken over the directory of a separate node has it at the top. */
function receiptIn(dataDir: string): string | undefined {
  const dir = [join(dataDir, 'node'), dataDir].find((each) => existsSync(join(each, 'store')));
  return dir && join(dir, 'member-written');
}

function hasGuard(dataDir: string): boolean {
  const guard = join(dataDir, etcdGuardName);
  return existsSync(guard) && statSync(guard).isFile();
}

function unlessFull(write: () => void): void {
  try {
    write();
  } catch (error) {
    // A server must be able to start on a full disk, to free it.
    if (!['EEXIST', 'ENOSPC', 'EDQUOT'].includes(`${(error as NodeJS.ErrnoException).code}`))
      throw error;
  }
}
