import { rangeOfPrefix } from '../../model/operations/key-range.js';
import type { FolderSize } from '../../model/operations/state-read.js';
import type { Visited } from './index-page.js';
import type { KeyIndex } from './key-index.js';

/*
 * The keys and bytes of each folder below a prefix, from the index alone. A small folder is added up key by key. A large one is
 * measured by the tallies of its pages, and then skipped. So the work grows with the number of folders, and hardly with their size.
 */

/** A folder with more keys is measured, which costs about as much as visiting so many. */
const smallFolderKeysMax = 128;
/** Keys that one step visits: a few milliseconds. */
export const keysInStepMax = 16_384;
const slash = 0x2f;

export interface FolderStep {
  /** In the order of their names, each one whole. */
  readonly folders: readonly FolderSize[];
  /** The name from which the next step goes on; undefined: this was the last one. */
  readonly next: string | undefined;
  /** The work of the step, in visited keys. */
  readonly visited: number;
}

/** @param from the prefix, or `next` of the step before */
export function foldersFrom(
  index: Pick<KeyIndex, 'scan' | 'measure'>,
  { prefix, from }: { readonly prefix: string; readonly from: string },
  revision: number,
): FolderStep {
  const { to } = rangeOfPrefix(prefix);
  const folders: { readonly name: string; keys: number; bytes: number }[] = [];
  // Even the search for an empty range has its cost.
  let visited = smallFolderKeysMax;
  let next: string | undefined = from;
  const visit = (found: Visited): boolean => {
    let folder = folders.at(-1);
    if (folder === undefined || !beginsWith(found, folder.name, prefix.length)) {
      if (visited >= keysInStepMax) {
        next = found.name;
        return false;
      }
      const length = folderLength(found, prefix.length);
      folder = length === 0 ? undefined : { name: found.name.slice(0, length), keys: 0, bytes: 0 };
      if (folder !== undefined) folders.push(folder);
    }
    visited += 1;
    if (folder === undefined) return true;
    folder.keys += 1;
    folder.bytes += found.version.bytes;
    if (folder.keys <= smallFolderKeysMax) return true;
    const range = rangeOfPrefix(folder.name);
    Object.assign(folder, index.measure(range, revision));
    visited += smallFolderKeysMax;
    next = range.to;
    return false;
  };
  while (next !== undefined && visited < keysInStepMax) {
    const rest = { from: next, to };
    next = undefined;
    index.scan(rest, revision, false, visit);
  }
  return { folders, next, visited };
}

/** @param known bytes that are known to be equal */
function beginsWith({ key, keyLength }: Visited, name: string, known: number): boolean {
  if (keyLength < name.length) return false;
  for (let at = name.length - 1; at >= known; at -= 1)
    if (key[at] !== name.charCodeAt(at)) return false;
  return true;
}

/** 0: the key lies in no folder below the prefix. */
function folderLength({ key, keyLength }: Visited, prefixLength: number): number {
  for (let at = prefixLength; at < keyLength; at += 1) if (key[at] === slash) return at + 1;
  return 0;
}
