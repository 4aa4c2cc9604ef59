/*
 * Programs that npm does not install. A test that needs one is skipped without it, and names it:
 *
 *   t.test('etcdctl lists the members', needs('etcdctl'), async (t) => run(programPath('etcdctl'), …));
 */
import { spawnSync } from 'node:child_process';
import { accessSync, constants } from 'node:fs';
import { delimiter, join } from 'node:path';

/** The program that the variable of its name (ETCD, KUBE_APISERVER) names, or else the one on the PATH. */
export function findProgram(name: string): string | undefined {
  const named = process.env[name.toUpperCase().replaceAll('-', '_')];
  const onPath = (process.env['PATH'] ?? '').split(delimiter).map((dir) => join(dir, name));
  return (named ? [named] : onPath).find(isExecutable);
}

/** For use inside a test that `needs` the program. */
export function programPath(name: string): string {
  const path = findProgram(name);
  if (path === undefined) throw new Error(`${name} is missing`);
  return path;
}

/** The options of a test that runs only if all these programs are there. */
export function needs(...names: readonly string[]): { readonly skip: string | false } {
  const missing = names.filter((name) => findProgram(name) === undefined);
  return { skip: missing.length > 0 && `needs ${missing.join(' and ')}` };
}

/** Like `needs`, for a test that depends on the output of a newer program. @param least MAJOR.MINOR, as `NAME version` prints it */
export function needsVersion(name: string, least: string): { readonly skip: string | false } {
  const path = findProgram(name);
  const found = path && /\d+\.\d+/.exec(spawnSync(path, ['version']).stdout.toString())?.[0];
  const isRecent = found && found.localeCompare(least, 'en', { numeric: true }) >= 0;
  return { skip: !isRecent && `needs ${name} ${least} or newer` };
}

function isExecutable(path: string): boolean {
  try {
    accessSync(path, constants.X_OK);
    return true;
  } catch {
    return false;
  }
}
