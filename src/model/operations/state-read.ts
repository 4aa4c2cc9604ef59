import type { RevisionBounds } from '../../gen/keychaindb/v1/kv.js';
import type { Users } from '../auth/users.js';
import type { Origin } from './author.js';
import type { KeyRange } from './key-range.js';
import type { KeyState, Size } from './key-state.js';
import type { KeyValue } from './key-value.js';

/** A write of a key. */
export interface KeyVersion {
  readonly revision: number;
  /** Undefined: the write deleted the key. */
  readonly object: KeyValue | undefined;
}

export interface FolderSize extends Size {
  /** The whole prefix of the folder, as `toMapKey` gives it. */
  readonly name: string;
}

/** The users, and the one that asks. */
export interface AuthView {
  readonly users: Users;
  /** The name of the caller; undefined: none has logged in. */
  readonly caller: string | undefined;
  /** Wall clock, milliseconds. */
  readonly wall: number;
  /** Milliseconds for which a token may lie unused. */
  readonly tokenTtlMs: number;
}

/** One state of the data. Call its methods before any `await`: a compaction may take the state away. */
export interface StateView extends StateKeys {
  readonly clusterId: Uint8Array;
  readonly auth: AuthView;
  /** Where history begins: older states can't be read any more. */
  readonly historyFrom: number;
  /** The committed leases by id. They have no history, so they belong only to the newest state. */
  leases(): ReadonlyMap<string, { readonly ttlSeconds: number }>;
  /** The newest committed revision at a wall-clock time. It may be called after an `await`. Rejects with COMPACTED. */
  revisionAt(time: number): Promise<number>;
  /** When a revision was written, and by whom if the caller may see that (A4). Undefined: its entry is compacted. It may be called after an `await`. */
  originOf(
    write: {
      readonly revision: number;
      readonly index?: number | undefined;
    },
    withAuthor?: boolean,
  ): Promise<Origin | undefined>;
  /** Keeps this state for further reads, for a minute. */
  hold(): void;
  /** Runs a pure function on the keys. If it needs values from the disk, they are loaded, and it runs again. */
  decide<Result>(run: (keys: KeyState) => Result): Promise<Result>;
}

export interface StateKeys {
  readonly revision: number;
  page(
    range: KeyRange,
    options: PageOptions,
  ): Promise<Page<readonly (readonly [key: Uint8Array, object: KeyValue])[]>>;
  encodedPage(
    range: KeyRange,
    options: EncodedPageOptions,
    totalKeys: number,
  ): Promise<EncodedPage>;
  /** The number of keys in a range. */
  count(range: KeyRange): number;
  measure(range: KeyRange): Size;
  /** Visits each folder right below a prefix, in several turns. The state is still there when it resolves. */
  folders(prefix: Uint8Array, visit: (folder: FolderSize) => void): Promise<void>;
  /** The writes of a key through a revision, newest first, as far back as history goes. */
  versions(
    key: Uint8Array,
    range: { readonly through: number; readonly historyFrom: number },
    options: Pick<PageOptions, 'limit' | 'bytesMax'>,
  ): Promise<{ readonly versions: readonly KeyVersion[]; readonly more: boolean }>;
}

export interface PageOptions {
  /** A page ends after this many keys, or once its keys and values have this many bytes. */
  readonly limit: number;
  readonly bytesMax: number;
  /** In the reverse order of the keys. */
  readonly reverse?: boolean;
  readonly keysOnly?: boolean;
}

export interface Page<Found> {
  readonly found: Found;
  readonly keys: number;
  /** The first key of the next page; undefined: this is the last one. */
  readonly next: Uint8Array | undefined;
}

/** A page as the `kvs` of etcd's RangeResponse. */
export interface EncodedPage extends Page<Uint8Array> {
  /** Of the first `totalKeys` keys of the range, in this page and later ones. */
  readonly totalBytes: number;
  /** Keys that were looked at for this. With `bounds`, it is one more than were asked for if the range has that many. */
  readonly totalKeys: number;
}

export interface EncodedPageOptions extends PageOptions {
  /** Keys outside are left out. The page may then be empty, and still not be the last one. */
  readonly bounds?: RevisionBounds | undefined;
}

export function isWithinBounds(
  { minRevision, maxRevision, minCreateRevision, maxCreateRevision }: RevisionBounds,
  { revision, createRevision }: { readonly revision: number; readonly createRevision: number },
): boolean {
  return (
    revision >= minRevision &&
    createRevision >= minCreateRevision &&
    (maxRevision === 0 || revision <= maxRevision) &&
    (maxCreateRevision === 0 || createRevision <= maxCreateRevision)
  );
}
