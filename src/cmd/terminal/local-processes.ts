import { existsSync, realpathSync } from 'node:fs';
import { readdir, readFile, readlink, realpath } from 'node:fs/promises';
import { basename, delimiter, dirname, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { quoted } from '../../base/shell-command.js';

/*
 * Reads /proc to find the processes of this machine. For a process of another user /proc shows the command line, but not
 * the files. Without /proc nothing is found.
 */

export interface LocalProcess {
  readonly pid: number;
  readonly argv: readonly string[];
}

/** All running processes, including this one. */
export async function localProcesses(): Promise<readonly LocalProcess[]> {
  const names = await readdir('/proc').catch(() => []);
  const pids = names.filter((name) => /^\d+$/.test(name)).map(Number);
  const found = await Promise.all(pids.map(processOf));
  return found.filter(({ argv }) => argv.length > 0);
}

/** `argv` is empty if the process is gone. */
async function processOf(pid: number): Promise<LocalProcess> {
  const line = await readFile(`/proc/${pid}/cmdline`, 'utf8').catch(() => '');
  return { pid, argv: line.split('\0').slice(0, -1) };
}

/** The first word behind this program's name, e.g. `node`; undefined for another program. */
export function verbOf({ argv }: LocalProcess): string | undefined {
  const at = argv.findIndex((word) => /(^|\/)(cmd\/main\.js|cmd\/bin\.cjs|keychaindb)$/.test(word));
  return at < 0 ? undefined : argv[at + 1];
}

/** The process that started process `pid`; undefined if it is gone. */
export async function parentOf(pid: number): Promise<LocalProcess | undefined> {
  const stat = await readFile(`/proc/${pid}/stat`, 'utf8').catch(() => '');
  // The process name in brackets may contain spaces. The state and the parent follow it.
  const parent = Number(stat.slice(stat.lastIndexOf(')') + 2).split(' ')[1]);
  if (!(parent > 0)) return undefined;
  const found = await processOf(parent);
  return found.argv.length === 0 ? undefined : found;
}

/** The process that listens on a TCP port, at any address. */
export async function portHolder(port: number): Promise<LocalProcess | undefined> {
  const tables = await Promise.all(
    ['/proc/net/tcp', '/proc/net/tcp6'].map((file) => readFile(file, 'utf8').catch(() => '')),
  );
  const hex = port.toString(16).toUpperCase().padStart(4, '0');
  const sockets = new Set<string>();
  for (const line of tables.join('\n').split('\n')) {
    const [, local = '', , state, , , , , , inode] = line.trim().split(/\s+/);
    if (state === listening && local.endsWith(`:${hex}`)) sockets.add(`socket:[${inode}]`);
  }
  return sockets.size === 0 ? undefined : holderOf((link) => sockets.has(link));
}

/** The state LISTEN in /proc/net/tcp. */
const listening = '0A';

/** The process that has the store of a data folder open. */
export async function folderHolder(dir: string): Promise<LocalProcess | undefined> {
  const lock = await realpath(join(dir, 'store', 'LOCK')).catch(() => undefined);
  return lock === undefined ? undefined : holderOf((link) => link === lock);
}

async function holderOf(isHeld: (link: string) => boolean): Promise<LocalProcess | undefined> {
  for (const process_ of await localProcesses()) {
    const files = `/proc/${process_.pid}/fd`;
    const names = await readdir(files).catch(() => []);
    const links = await Promise.all(names.map((n) => readlink(join(files, n)).catch(() => '')));
    if (links.some(isHeld)) return process_;
  }
  return undefined;
}

const root = fileURLToPath(new URL('../../../..', import.meta.url));

/** How a shell in the working directory calls this program: the script of a checkout, or the binary of a package. */
export function ownName(): string {
  if (isOnPath(process.argv[1] ?? '', process.env['PATH'] ?? '')) return 'keychaindb';
  const home = resolve(root);
  if (/\/node_modules\/[^/]+$/.test(home)) return 'npx keychaindb';
  if (isLauncherOnPath(home)) return 'keychaindb';
  return process.cwd() === home ? './keychaindb' : quoted(`${home}/keychaindb`);
}

function isLauncherOnPath(home: string): boolean {
  const folders = (process.env['PATH'] ?? '').split(delimiter);
  const first = folders.map((folder) => resolve(folder, 'keychaindb')).find(existsSync);
  return first !== undefined && realpathSync(first) === join(home, 'keychaindb');
}

/** npx and npm's scripts put `node_modules/.bin` on the PATH of their own command only. */
export function isOnPath(program: string, path: string): boolean {
  const folder = dirname(program);
  const isLasting = basename(program) === 'keychaindb' && basename(folder) !== '.bin';
  return isLasting && path.split(delimiter).includes(folder);
}
