/* The previous release, built from this repository's history with its own locked packages. Older ones are in test/fixtures. */
import { execFileSync, spawnSync } from 'node:child_process';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

export const root = fileURLToPath(new URL('../../../', import.meta.url));

export const previous = { release: '0.7.0', commit: 'e5de0f7f' } as const;

export const needsHistory = {
  skip:
    spawnSync('git', ['cat-file', '-e', previous.commit], { cwd: root }).status !== 0 &&
    'needs git and the whole history of the repository',
};

const entry = 'dist/src/cmd/main.js';

/** The directory of the previous release. It is built once, and kept until the next `npm ci`. */
export function previousBuild(): string {
  const cache = join(root, 'node_modules/.cache/keychaindb');
  const place = join(cache, previous.commit);
  if (existsSync(place)) return place;
  mkdirSync(cache, { recursive: true });
  const cwd = mkdtempSync(join(cache, 'building-'));
  const input = execFileSync('git', ['archive', previous.commit], {
    cwd: root,
    maxBuffer: 2 ** 28,
  });
  execFileSync('tar', ['-x'], { cwd, input });
  execFileSync('npm', ['ci', '--omit=dev', '--ignore-scripts', '--prefer-offline'], { cwd });
  const compiler = join(root, 'node_modules/typescript-native/bin/tsc');
  execFileSync(process.execPath, [compiler, '-p', '.', '--noCheck'], { cwd });
  // main.js loads a bundle, whose tools are not installed here. The modules are the same program.
  const main = readFileSync(join(cwd, entry), 'utf8');
  writeFileSync(join(cwd, entry), main.replace('\n', "\nprocess.env.KEYCHAINDB_BUNDLE = 'off';\n"));
  // Another test file may have built it meanwhile.
  if (existsSync(place)) rmSync(cwd, { recursive: true });
  else renameSync(cwd, place);
  return place;
}

export function previousMain(): string {
  return join(previousBuild(), entry);
}

/** Does the changelog name this among the changes since the previous release? */
export function isInChangelog(name: string): boolean {
  const [since = ''] = readFileSync(join(root, 'CHANGELOG.md'), 'utf8').split(
    `\n## ${previous.release}`,
  );
  return since.split(/[^\w-]+/).includes(name);
}
