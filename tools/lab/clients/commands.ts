import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import type { Command } from './load.js';

const source = new URL('../../../../tools/lab/clients/', import.meta.url);
const goProgram = fileURLToPath(new URL('clientv3', import.meta.url));
const python = process.env['PYTHON'] || 'python3';
const etcdctl = process.env['ETCDCTL'] || 'etcdctl';

const succeeds = (program: string, ...args: readonly string[]): boolean =>
  spawnSync(program, args).status === 0;

const inNode = (name: string): Command => {
  const script = fileURLToPath(new URL(`${name}-load.js`, import.meta.url));
  return { name, program: process.execPath, args: [script] };
};

const inPython = (name: string): Command => {
  const script = fileURLToPath(new URL(`${name}_load.py`, source));
  return { name, program: python, args: [script] };
};

/** The command of each client, or the reason why it can't run on this machine. */
export const commands: Readonly<Record<string, () => Command | string>> = {
  etcd3: () => inNode('etcd3'),
  etcdctl: () =>
    succeeds(etcdctl, 'version') ? inNode('etcdctl') : 'there is no etcdctl on the PATH',
  aetcd: () =>
    succeeds(python, '-c', 'import aetcd') ? inPython('aetcd') : 'Python has no module aetcd',
  etcd3gw: () =>
    succeeds(python, '-c', 'import etcd3gw') ? inPython('etcd3gw') : 'Python has no module etcd3gw',
  clientv3: () =>
    existsSync(goProgram)
      ? { name: 'clientv3', program: goProgram, args: [] }
      : 'its program is not built, which needs Go',
};

/** Builds the program for Go's client, where Go is installed. */
export function buildGoProgram(): void {
  const cwd = fileURLToPath(new URL('clientv3/', source));
  spawnSync('go', ['build', '-o', goProgram, '.'], { cwd, stdio: 'inherit' });
}
