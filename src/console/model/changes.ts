import type { EvictionRow } from '../../api/status/report.js';
import type { ShownAuthor } from '../../base/author-text.js';
import { fromBase64, keyText } from './key-text.js';
import { type ValuePreview, valuePreview } from './value-text.js';

/* The rows of the Changes page, made from the lines of watches. A row keeps no value: the page reads two when it shows a diff. */

/** A line of GET /v1/watch. Without changes it says how far the watch has come. */
export interface WatchLine {
  readonly revision: string;
  readonly changes: readonly {
    readonly key: string;
    readonly deleted: boolean;
    readonly value: string;
    readonly revision: string;
    readonly createRevision: string;
    readonly version: string;
    readonly lease?: string;
    readonly time?: string;
    readonly author?: ShownAuthor;
  }[];
}

export const kinds = {
  '': 'All',
  put: 'Puts',
  delete: 'Deletions',
  lease: 'Ends of leases',
  eviction: 'Evictions',
} as const;
export type Kind = keyof typeof kinds;

export interface Filter {
  /** A user, the name in a certificate, or an address; '': everybody. */
  readonly by: string;
  readonly kind: Kind;
}

export interface ChangedKey {
  readonly key: string;
  /** Undefined: the key was deleted. */
  readonly preview: ValuePreview | undefined;
}

/** The changes of one revision that pass the filter. */
export interface ChangeRow {
  readonly revision: number;
  /** ISO 8601. */
  readonly time: string | undefined;
  readonly author: ShownAuthor | undefined;
  /** The first few. */
  readonly keys: readonly ChangedKey[];
  readonly count: number;
  /** The key if there is only one, else the folder that holds them all. */
  readonly scope: string;
}

export const rowsMax = 200;
const keysMax = 5;

/** The newest rows. A revision may come in several lines: each watched range has a watch of its own. */
export class ChangeRows {
  /** Older rows were dropped. */
  isCut = false;
  readonly #filter: Filter;
  /** Oldest first. */
  readonly #rows: ChangeRow[] = [];

  constructor(filter: Filter) {
    this.#filter = filter;
  }

  get newestFirst(): readonly ChangeRow[] {
    return this.#rows.toReversed();
  }

  add(line: WatchLine): void {
    const changes = line.changes.filter((change) => passes(change, this.#filter));
    const [first] = changes;
    if (first === undefined) return;
    const revision = Number(line.revision);
    const at = this.#rows.findLastIndex((row) => row.revision <= revision);
    const known = this.#rows[at]?.revision === revision ? this.#rows[at] : undefined;
    // A transaction may have thousands of keys, so only the listed ones and their scope become text.
    const scope = keyText(
      fromBase64(btoa(changes.map(({ key }) => atob(key)).reduce(commonScope))),
    );
    const listed = changes
      .slice(0, keysMax - (known?.keys.length ?? 0))
      .map(({ key, deleted, value }) => ({
        key: keyText(fromBase64(key)),
        preview: deleted ? undefined : valuePreview(fromBase64(value)),
      }));
    const row: ChangeRow = {
      revision,
      time: first.time,
      author: first.author,
      keys: [...(known?.keys ?? []), ...listed],
      count: (known?.count ?? 0) + changes.length,
      scope: commonScope(known?.scope ?? scope, scope),
    };
    if (known === undefined) this.#rows.splice(at + 1, 0, row);
    else this.#rows[at] = row;
    if (this.#rows.length <= rowsMax) return;
    this.#rows.shift();
    this.isCut = true;
  }
}

function passes({ deleted, author }: WatchLine['changes'][number], { by, kind }: Filter): boolean {
  if (by !== '' && ![author?.user, author?.certificate, author?.address].includes(by)) return false;
  if (kind === 'lease') return author?.reason?.startsWith('lease ') === true;
  return kind === '' || kind === (deleted ? 'delete' : 'put');
}

function commonScope(one: string, other: string): string {
  if (one === other) return one;
  let same = 0;
  while (same < one.length && one[same] === other[same]) same += 1;
  return folderOf(one.slice(0, same));
}

export function folderOf(key: string): string {
  return key.slice(0, key.lastIndexOf('/') + 1);
}

/** The rows and the evictions in one list, newest first. The rows keep the order of their revisions. */
export function withEvictions(
  rows: readonly ChangeRow[],
  evictions: readonly EvictionRow[],
  { hasNewer, hasOlder }: { readonly hasNewer: boolean; readonly hasOlder: boolean },
): readonly (ChangeRow | EvictionRow)[] {
  const left = evictions.toSorted((a, b) => Date.parse(a.at) - Date.parse(b.at));
  const items: (ChangeRow | EvictionRow)[] = [];
  for (const row of rows) {
    const from = left.findIndex(({ at }) => Date.parse(at) > Date.parse(row.time ?? ''));
    const later = from < 0 ? [] : left.splice(from).reverse();
    // An eviction beyond the rows belongs to another page.
    items.push(...(hasNewer && items.length === 0 ? [] : later), row);
  }
  return hasOlder ? items : [...items, ...left.reverse()];
}
