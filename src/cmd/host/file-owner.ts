import { existsSync } from 'node:fs';
import { access, constants, readdir } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { KeychainError } from '../../base/errors.js';
import { quoted } from '../../base/shell-command.js';
import { say } from '../../base/terminal-text.js';

/** The entries of a data directory that lead to a store. A mount point has others, such as `lost+found`. */
const ownEntries: ReadonlySet<string> = new Set(['node', 'coordinator', 'store', 'high-water']);

/** Throws BAD_REQUEST if this user may not use the files of a data directory: a restore, or one start, may have run as root. */
export async function checkOwner(dir: string, mayUse = isUsable): Promise<void> {
  const user = `${process.getuid?.()}:${process.getgid?.()}`;
  const chown = `chown -R ${user} ${quoted(dir)}`;
  let nearest = resolve(dir);
  while (!existsSync(nearest)) nearest = dirname(nearest);
  if (nearest !== resolve(dir) && !(await mayUse(nearest))) {
    const message = `this process runs as user ${user}, and may not make ${dir} in ${nearest}. As root, run: mkdir -p ${quoted(dir)} && ${chown}`;
    throw new KeychainError('BAD_REQUEST', message, { dir });
  }
  const check = async (path: string, isInStore: boolean): Promise<void> => {
    if (!(await mayUse(path))) {
      const message = `this process runs as user ${user}, and may not use ${path}. As root, run: ${chown}`;
      throw new KeychainError('BAD_REQUEST', message, { dir });
    }
    for (const name of await readdir(path).catch(() => []))
      if (isInStore || ownEntries.has(name)) await check(join(path, name), name === 'store');
  };
  await check(dir, false);
}

/** After a restore: a server seldom runs as root. */
export function sayOwner(dir: string, id: string): void {
  if (process.getuid?.() === 0)
    say(`the files belong to root; if ${id} runs as another user: chown -R USER: ${quoted(dir)}`);
}

/** A server never writes into the directory above `node` and `coordinator` once they exist. Other errors are left to the store. */
async function isUsable(path: string): Promise<boolean> {
  const hasRoles = existsSync(join(path, 'node'));
  return access(path, hasRoles ? constants.X_OK : constants.R_OK | constants.W_OK).then(
    () => true,
    ({ code }: NodeJS.ErrnoException) => code !== 'EACCES',
  );
}
