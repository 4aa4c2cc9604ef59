/* The released commits, built from this repository's history with their own locked packages. */
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

export const root = fileURLToPath(new URL('../../../', import.meta.url));

export const releases = {
  '0.1.0': '0f00d29',
  '0.2.0': 'da37742',
  '0.3.0': 'd3f3a722',
  '0.4.0': '1bfe6d2c',
  '0.5.0': 'd16fa10d',
} as const;
export type Release = keyof typeof releases;

export const needsHistory = {
  skip:
    spawnSync('git', ['cat-file', '-e', releases['0.1.0']], { cwd: root }).status !== 0 &&
    'needs git and the whole history of the repository',
};

/** The directory of a built release. It is built once, and kept until the next `npm ci`. */
export function built(release: Release): string {
  const cache = join(root, 'node_modules/.cache/keychaindb');
  const place = join(cache, releases[release]);
  if (existsSync(place)) return place;
  mkdirSync(cache, { recursive: true });
  const cwd = mkdtempSync(join(cache, 'building-'));
  const input = execFileSync('git', ['archive', releases[release]], {
    cwd: root,
    maxBuffer: 2 ** 28,
  });
  execFileSync('tar', ['-x'], { cwd, input });
  execFileSync('npm', ['ci', '--omit=dev', '--ignore-scripts', '--prefer-offline'], { cwd });
  // Today's compiler emits the same JavaScript in a twentieth of the time.
  const compiler = join(root, 'node_modules/typescript-native/bin/tsc');
  execFileSync(process.execPath, [compiler, '-p', '.', '--noCheck'], { cwd });
  // From 0.5.0 on, main.js loads a bundle, whose tools are not installed here. The modules are the same program.
  mkdirSync(join(cwd, 'dist/program'));
  writeFileSync(join(cwd, 'dist/program/program.js'), "export * from '../src/cmd/program.js';");
  // Another test file may have built it meanwhile.
  if (existsSync(place)) rmSync(cwd, { recursive: true });
  else renameSync(cwd, place);
  return place;
}

export function mainOf(release: Release): string {
  return join(built(release), 'dist/src/cmd/main.js');
}
