/* The outside programs of the benchmarks, and the end of everything that a run has started. */
import { execFile, execFileSync } from 'node:child_process';
import { existsSync, mkdirSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { homedir, tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { etcdVersion as versionOf } from '../lab/processes/command-lines.js';
import { attempt, say } from './report.js';

const etcdPackage = 'go.etcd.io/etcd/server/v3';
const etcdModule = `${etcdPackage}@v3.7.4`;
const cacheDir = join(
  process.env['XDG_CACHE_HOME'] || join(homedir(), '.cache'),
  'keychaindb-bench',
);
/** A report of perf has megabytes. */
const outputBytesMax = 256 << 20;
let etcd: string | undefined;
let load: string | undefined;

/** $ETCD; else the one on the PATH if it is 3.7 or newer; else one that is built once from its Go module, which takes minutes. */
export function etcdProgram(): string {
  etcd ??=
    process.env['ETCD'] || (Number(versionOf('etcd')?.split('.')[1]) >= 7 ? 'etcd' : built());
  return etcd;
}

export function etcdVersion(): string {
  return versionOf(etcdProgram()) ?? '';
}

function built(): string {
  const cwd = join(cacheDir, etcdModule.replaceAll('/', '-'));
  const program = join(cwd, 'etcd');
  if (existsSync(program)) return program;
  say(`building ${etcdModule} in ${cwd}`);
  mkdirSync(cwd, { recursive: true });
  if (!existsSync(join(cwd, 'go.mod'))) execFileSync('go', ['mod', 'init', 'bench'], { cwd });
  execFileSync('go', ['get', etcdModule], { cwd });
  execFileSync('go', ['build', '-o', program, etcdPackage], { cwd });
  return program;
}

/** The program of load/main.go. It lies in dist, so that each checkout runs its own. */
export function loadProgram(): string {
  if (load === undefined) {
    const program = fileURLToPath(new URL('go-load', import.meta.url));
    const cwd = fileURLToPath(new URL('../../../tools/bench/load', import.meta.url));
    execFileSync('go', ['build', '-buildvcs=false', '-o', program, '.'], { cwd });
    load = program;
  }
  return load;
}

/** The arguments with which `setpriv` runs a command that the kernel kills when this process is gone. */
export function tied(command: readonly string[]): readonly string[] {
  return ['--pdeathsig', 'KILL', ...command];
}

/** Runs a command to its end, and returns its output. */
export async function run(command: readonly string[]): Promise<string> {
  return (await promisify(execFile)('setpriv', tied(command), { maxBuffer: outputBytesMax }))
    .stdout;
}

export function flagsOf(flags: Readonly<Record<string, string | number>>): readonly string[] {
  return Object.entries(flags).map(([name, value]) => `--${name}=${value}`);
}

const cleanups: (() => unknown)[] = [];
let cleaning = Promise.resolve();

export function atCleanup(cleanup: () => unknown): void {
  cleanups.push(cleanup);
}

/** Stops and removes everything that was started, the newest first. A second caller, such as a signal, waits for the first. */
export function cleanUp(): Promise<void> {
  cleaning = cleaning.then(async () => {
    for (let cleanup = cleanups.pop(); cleanup !== undefined; cleanup = cleanups.pop()) {
      await attempt('a cleanup', async () => cleanup());
    }
  });
  return cleaning;
}

export async function tempDir(): Promise<string> {
  const dir = await mkdtemp(join(tmpdir(), 'keychaindb-bench-'));
  atCleanup(() => rm(dir, { recursive: true, force: true }));
  return dir;
}
