import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { dirname, join } from 'node:path';

const linesMax = 1_000;

/** $XDG_STATE_HOME/keychaindb/history, by default below ~/.local/state. */
export function historyFile(variables: NodeJS.ProcessEnv = process.env): string {
  const state = variables['XDG_STATE_HOME'] || join(homedir(), '.local/state');
  return join(state, 'keychaindb/history');
}

/** The lines of former shells, newest first. A file that can't be read counts as empty. */
export function readHistory(file: string): string[] {
  try {
    return readFileSync(file, 'utf8').split('\n').filter(Boolean).reverse();
  } catch {
    return [];
  }
}

/** Only the user can read the file. A shell without a place for it works all the same. */
export function writeHistory(file: string, newestFirst: readonly string[]): void {
  const lines = newestFirst.slice(0, linesMax).reverse();
  try {
    mkdirSync(dirname(file), { recursive: true, mode: 0o700 });
    writeFileSync(file, lines.map((line) => `${line}\n`).join(''), { mode: 0o600 });
  } catch {
    // The history ends with this shell.
  }
}
