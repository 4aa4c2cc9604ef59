import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';

const module = 'go.etcd.io/etcd/server/v3@v3.7.4';
/** For the programs that benchmarks build. */
export const cacheDir = join(
  process.env['XDG_CACHE_HOME'] || join(homedir(), '.cache'),
  'keychaindb-bench',
);
let found: string | undefined;

/**
 * The etcd to compare with: $ETCD; else the one on the PATH if it is 3.7 or newer; else one that is built once from its Go module,
 * which takes some minutes.
 */
export function etcdProgram(say: (text: string) => void = () => {}): string {
  found ??= process.env['ETCD'] || (isCurrent('etcd') ? undefined : built(say)) || 'etcd';
  return found;
}

function isCurrent(program: string): boolean {
  const { stdout } = spawnSync(program, ['--version'], { encoding: 'utf8' });
  return Number(/Version: 3\.(\d+)/.exec(stdout ?? '')?.[1]) >= 7;
}

function built(say: (text: string) => void): string | undefined {
  const dir = join(cacheDir, module.replaceAll('/', '-'));
  const program = join(dir, 'etcd');
  if (existsSync(program)) return program;
  if (spawnSync('go', ['version']).status !== 0) return undefined;
  say(`building ${module} in ${dir}`);
  mkdirSync(dir, { recursive: true });
  const steps = [
    ...(existsSync(join(dir, 'go.mod')) ? [] : [['mod', 'init', 'bench']]),
    ['get', module],
    ['build', '-o', program, module.split('@')[0] ?? ''],
  ];
  for (const step of steps) {
    const { status, stderr } = spawnSync('go', step, { cwd: dir, encoding: 'utf8' });
    if (status === 0) continue;
    say(`go ${step.join(' ')} failed; the etcd on the PATH is used instead: ${stderr}`);
    return undefined;
  }
  return program;
}
