import { keyAfter } from '../../base/key-order.js';
import { keyOf, keyText } from './key-text.js';

/* Keys have no folders. The console shows one for each part of a key that ends in a slash, as file managers do. */

/** One line of the list: a key, or all keys that begin alike up to the next slash. */
export interface Row {
  readonly isFolder: boolean;
  /** The whole key, or the beginning that the keys of the folder share. */
  readonly path: string;
  /** The part of the path below the open folder. */
  readonly name: string;
  /** Of the value of a key. */
  readonly bytes?: number | undefined;
}

export interface Level {
  readonly rows: readonly Row[];
  /** The key from which the next request goes on; undefined: the list is complete. */
  readonly next: Uint8Array | undefined;
}

export interface KeysPage {
  /** In the order of the store. */
  readonly keys: readonly Uint8Array[];
  /** Of their values. Absent: the node reports none. */
  readonly sizes?: readonly (number | undefined)[];
  /** There are further keys after these. */
  readonly isCut: boolean;
}

/**
 * The folders and keys right below a prefix, from one page of keys. If the page ends within a folder, the next request leaves
 * the rest of the folder out: a folder of a million keys costs one request.
 */
export function levelOf(prefix: string, { keys, sizes, isCut }: KeysPage): Level {
  const rows: Row[] = [];
  for (const [at, key] of keys.entries()) {
    const path = keyText(key);
    const slash = path.indexOf('/', prefix.length);
    const isFolder = slash >= 0;
    const shown = isFolder ? path.slice(0, slash + 1) : path;
    const last = rows.at(-1);
    if (last?.isFolder === true && last.path === shown) continue;
    const row = { isFolder, path: shown, name: shown.slice(prefix.length) };
    rows.push(isFolder || sizes === undefined ? row : { ...row, bytes: sizes[at] });
  }
  const last = rows.at(-1);
  if (!isCut || last === undefined) return { rows, next: undefined };
  return { rows, next: last.isFolder ? afterFolder(last.path) : keyAfter(keyOf(last.path)) };
}

/** The first key that is none of the folder: a slash is followed by `0`. */
function afterFolder(path: string): Uint8Array {
  const bytes = keyOf(path);
  bytes[bytes.length - 1] = 0x30;
  return bytes;
}

/** The first key after all keys that begin so; undefined: there is none. */
export function endOfPrefix(prefix: Uint8Array): Uint8Array | undefined {
  const last = prefix.findLastIndex((byte) => byte < 0xff);
  if (last < 0) return undefined;
  const end = prefix.slice(0, last + 1);
  end[last] = (end[last] ?? 0) + 1;
  return end;
}

/** The open folder and all folders around it, outermost first. */
export function crumbsOf(prefix: string): readonly Row[] {
  const rows: Row[] = [];
  for (let at = prefix.indexOf('/'); at >= 0; at = prefix.indexOf('/', at + 1)) {
    const from = rows.at(-1)?.path.length ?? 0;
    rows.push({ isFolder: true, path: prefix.slice(0, at + 1), name: prefix.slice(from, at + 1) });
  }
  return rows;
}
