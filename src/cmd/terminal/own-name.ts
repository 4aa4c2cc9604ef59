import { basename, delimiter, dirname, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { quoted } from '../../base/shell-command.js';

const root = fileURLToPath(new URL('../../../..', import.meta.url));

/** How a shell in `folder` calls this program: the script of a checkout, or the binary of a package. */
export function ownName(folder = process.cwd(), installed = root): string {
  if (isOnPath(process.argv[1] ?? '', process.env['PATH'] ?? '')) return 'keychaindb';
  const home = resolve(installed);
  if (/\/node_modules\/[^/]+$/.test(home)) return 'npx keychaindb';
  return resolve(folder) === home ? './keychaindb' : quoted(`${home}/keychaindb`);
}

/** npx and npm's scripts put `node_modules/.bin` on the PATH of their own command only. */
export function isOnPath(program: string, path: string): boolean {
  const folder = dirname(program);
  const isLasting = basename(program) === 'keychaindb' && basename(folder) !== '.bin';
  return isLasting && path.split(delimiter).includes(folder);
}
