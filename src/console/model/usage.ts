/* The size of the data by folder. Sizes are the bytes of keys and values, without history and the overhead of the store. */

export interface Usage {
  keys: number;
  bytes: number;
  /** By the path of each folder right below. */
  readonly folders: Map<string, Usage>;
}

/** Levels of folders that are summed up, and folders that one level tells apart. Beyond that, the smaller half counts only for its parent. */
const depthMax = 4;
const foldersMax = 5_000;

export function emptyUsage(): Usage {
  return { keys: 0, bytes: 0, folders: new Map() };
}

/** @param usage of the folder `prefix`, which has the key */
export function addKey(
  usage: Usage,
  prefix: string,
  { key, bytes }: { readonly key: string; readonly bytes: number },
): void {
  let level: Usage | undefined = usage;
  let end = prefix.length;
  for (let depth = 0; level !== undefined; depth += 1) {
    level.keys += 1;
    level.bytes += bytes;
    end = key.indexOf('/', end) + 1;
    if (end === 0 || depth === depthMax) return;
    const folders: Usage['folders'] = level.folders;
    const path = key.slice(0, end);
    if (!folders.has(path)) {
      // Keys come in order, so the other folders are complete.
      if (folders.size >= foldersMax) dropSmallerHalf(folders);
      folders.set(path, emptyUsage());
    }
    level = folders.get(path);
  }
}

function dropSmallerHalf(folders: Usage['folders']): void {
  const bySize = [...folders].sort(([, a], [, b]) => a.bytes - b.bytes);
  for (const [path] of bySize.slice(0, bySize.length / 2)) folders.delete(path);
}

/** The folders, largest first. One that holds nearly everything, like `/registry/`, is replaced by the folders in it. */
export function largestFolders(usage: Usage): readonly (readonly [string, Usage])[] {
  return [...usage.folders]
    .flatMap(([path, folder]) => {
      const inner = folder.bytes > 0.8 * usage.bytes ? largestFolders(folder) : [];
      const covered = inner.reduce((sum, [, { bytes }]) => sum + bytes, 0);
      return covered > 0.8 * folder.bytes && inner.length <= 200
        ? inner
        : [innermost(path, folder)];
    })
    .sort(([, a], [, b]) => b.bytes - a.bytes);
}

/** The longest prefix that still has all keys of a folder: `/registry/` tells more than `/`. */
function innermost(path: string, folder: Usage): readonly [string, Usage] {
  const [first] = folder.folders;
  return first?.[1].keys === folder.keys ? innermost(...first) : [path, folder];
}
