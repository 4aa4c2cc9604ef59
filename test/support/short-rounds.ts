/* A short round of each selection of tools/lab/runner. It judges correctness alone, and waits long for each event. */
import { execFile, spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Test } from 'tap';
import { Network } from '../../tools/lab/processes/network.js';
import { needs } from './programs.js';
import { seed } from './seed.js';

const checkout = fileURLToPath(new URL('../../..', import.meta.url));
const mayMount = spawnSync('unshare', ['-Urm', 'true']).status === 0;

/** `starts` names the faults and loads of a round. */
export const shortRounds = {
  chaos: { args: '--servers=3 --seconds=10', starts: ['random', 'mixed'], skip: false },
  days: {
    args: '--days=1 --servers=3 --events=sigkill,restart-all,loss',
    starts: ['sigkill', 'restart-all', 'loss'],
    skip: needs('ip', 'tc').skip || ((await Network.obstacle()) ?? false),
  },
  greedy: {
    args: '--mixes=1 --seconds=5 --mebibytes=512',
    starts: ['none', 'greedy'],
    skip: process.getuid?.() !== 0 && 'needs root, for cgroups',
  },
  churn: { args: '0.2', starts: ['restart-often', 'visitors'], skip: false },
  damage: { args: '--trials=4 --clusters=1,3 --jobs=1', starts: ['damage'], skip: false },
  'fill-disks': {
    args: '--rounds=1',
    starts: ['full-disks'],
    skip: needs('unshare', 'mount', 'setpriv').skip || (!mayMount && 'needs user namespaces'),
  },
} as const;

type Selection = keyof typeof shortRounds;

interface Ended {
  readonly code: number | null;
  readonly output: string;
}

function wordsOf(name: Selection, args: string, node: string, dir: string): readonly string[] {
  const words = [node, join(dir, `dist/tools/lab/${name}.js`), ...args.split(' ')];
  return name === 'fill-disks' ? ['unshare', '-Urm', ...words] : words;
}

/** @param dir another build, whose commands and servers run */
export function runCommand(
  name: Selection,
  args: string,
  dir = checkout,
  env = {},
): Promise<Ended> {
  const [command = '', ...rest] = wordsOf(name, args, process.execPath, dir);
  return new Promise((resolve) => {
    const child = execFile(command, rest, { env: { ...process.env, ...env } }, (_, out, errors) =>
      resolve({ code: child.exitCode, output: out + errors }),
    );
  });
}

function argsOf(name: Selection, first: number): string {
  const shared = '--products=keychaindb --no-limits --heal-seconds=240 --verbose';
  return `${shortRounds[name].args} --seed=${first} ${shared}`;
}

export function runShortRound(name: Selection, dir?: string, env = {}): Promise<Ended> {
  return runCommand(name, argsOf(name, seed), dir, env);
}

/** A short round as a line of a shell, in the root of the checkout. */
export function shortRoundLine(name: Selection, first: number): string {
  return wordsOf(name, argsOf(name, first), 'node', '.').join(' ');
}

export const selections = Object.keys(shortRounds) as readonly Selection[];

/** The others take too long for the gate. */
export const selectionsOfGate: readonly Selection[] = ['chaos', 'days'];

export function testShortRound(t: Pick<Test, 'test'>, name: Selection): void {
  const options = { skip: shortRounds[name].skip, timeout: 900_000 };
  t.test(`a short round of ${name} loses nothing, and recovers`, options, async (t) => {
    const { code, output } = await runShortRound(name);
    t.equal(code, 0, 'the command passes', { output });
    t.match(output, /: ok \(.*\b[1-9]\d* writes, /, 'it has checked some writes');
    for (const row of shortRounds[name].starts)
      t.match(output, new RegExp(`(== |under )${row}[,:]`), `it has started ${row}`);
  });
}
