import { readFileSync } from 'node:fs';

let known: string | undefined;

/** The version of the package. Read only once, so that a process knows its own after an upgrade, or without free file handles. */
export function version(): string {
  known ??= installedVersion();
  return known;
}

/** The version of the files that are on the disk now. Throws if they can't be read. */
export function installedVersion(): string {
  const file = new URL('../../../package.json', import.meta.url);
  return (JSON.parse(readFileSync(file, 'utf8')) as { version: string }).version;
}
