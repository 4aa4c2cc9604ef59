import { mkdtempDisposable, open } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { SnapshotResponse } from '../../gen/etcdserverpb/maintenance.js';
import { fromBcrypt } from '../../model/auth/password.js';
import { BboltFile } from '../backup/bbolt.js';
import { accountsIn } from '../backup/etcd-snapshot.js';
import { readerOf } from '../backup/snapshot-file.js';
import type { PasswordSalt } from './stores.js';

/** The salts of etcd's passwords, by user. No call shows them, so they are read from a snapshot. */
export async function saltsIn(
  snapshot: AsyncIterable<SnapshotResponse>,
): Promise<ReadonlyMap<string, PasswordSalt>> {
  await using folder = await mkdtempDisposable(join(tmpdir(), 'keychaindb-'));
  await using file = await open(join(folder.path, 'snapshot'), 'w+');
  // The file has all of etcd's data. Without a name, it does not outlast a killed process.
  await folder.remove();
  for await (const { blob } of snapshot) await file.writeFile(blob);
  const { size } = await file.stat();
  const users = accountsIn(new BboltFile({ name: "etcd's snapshot", size, read: readerOf(file) }));
  return new Map(
    users.map(({ name, password }) => [
      name,
      { bcrypt: fromBcrypt(password)?.salt?.bcrypt ?? '', isReplaced: false },
    ]),
  );
}
