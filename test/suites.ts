/*
 * Which test files each command runs (CONTRIBUTING.md). The folder of a file says its suite. Names are relative to test/,
 * without `.test.ts`.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { groups } from './long/groups.js';

export type Suite = 'quick' | 'default' | 'gate' | 'long';

const sources = fileURLToPath(new URL('../../test/', import.meta.url));

/** The folders of `src`, without the command line: its tests start processes. */
const unitFolders = readdirSync(new URL('../../src/', import.meta.url)).filter(
  (folder) => folder !== 'cmd',
);

/** The sources decide, since dist/ keeps the files of tests that were deleted. */
export function allFiles(): readonly string[] {
  return readdirSync(sources, { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith('.test.ts'))
    .map((file) => file.slice(0, -'.test.ts'.length))
    .sort();
}

export function filesOf(suite: Suite): readonly string[] {
  return allFiles().filter((file) => {
    if (suite === 'quick') return isUnitTest(file);
    if (suite === 'gate') return folderOf(file) !== 'long';
    return ['ci', 'long'].includes(folderOf(file)) === (suite === 'long');
  });
}

/** @param name a group of test/long, `ci` for test/ci, or `all` for both folders */
export function filesOfGroup(name: string): readonly string[] {
  if (name === 'all') return filesOf('long');
  if (name === 'ci') return allFiles().filter((file) => folderOf(file) === 'ci');
  const files = groups[name];
  if (files !== undefined) return files.map((file) => `long/${file}`);
  throw new Error(
    `there is no group "${name}": choose from ${Object.keys(groups).join(', ')}, ci, all`,
  );
}

export function isUnitTest(file: string): boolean {
  return unitFolders.includes(folderOf(file));
}

/** The simulator and the search have no real clock. */
export function isSimulated(file: string): boolean {
  return /(^|\/)(sim|search)\//.test(file);
}

/** Clusters of real processes run on the real clock. */
export function startsCluster(file: string): boolean {
  return ['integration', 'ci', 'long'].includes(folderOf(file)) && !isSimulated(file);
}

/** Groups files by folder. Files with a test directory or a teardown need a process of their own. */
export function batchesOf(files: readonly string[]): ReadonlyMap<string, readonly string[]> {
  const batches = new Map<string, string[]>();
  for (const file of files) {
    if (/testdir\(|^t\.teardown/m.test(sourceOf(file))) continue;
    const folder = `${folderOf(file)}/*`;
    batches.set(folder, [...(batches.get(folder) ?? []), file]);
  }
  return batches;
}

export function sourceOf(file: string): string {
  return readFileSync(`${sources}${file}.test.ts`, 'utf8');
}

function folderOf(file: string): string {
  return file.split('/')[0] ?? '';
}
