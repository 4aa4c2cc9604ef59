import type { ShownAuthor } from '../../base/author-text.js';
import { keyAfter } from '../../base/key-order.js';
import type { Target } from '../../copy/undo/undo.js';
import { endOfPrefix, type KeysPage, levelOf, type Row } from '../model/folders.js';
import {
  fromBase64,
  keyOf,
  keyText,
  percentEncoded,
  searchFor,
  toBase64,
  typedKey,
} from '../model/key-text.js';
import type { LeasedKey } from '../model/locks.js';
import { refusalOf } from '../model/refusal.js';
import { type KeyRange, rangesWithin } from '../model/rights.js';
import { ask, askTraced, query, readsLocally } from './request.js';

/* Keys and their values, over the public API. Keys are texts as `key-text.ts` writes them. */

interface ObjectJson {
  readonly value: string;
  readonly revision: string;
  readonly createRevision: string;
  readonly version: string;
  readonly lease?: string;
}

export interface RangeJson {
  readonly entries: readonly (ObjectJson & {
    readonly key: string;
    readonly valueBytes?: number;
  })[];
  readonly revision: string;
  readonly count: string;
  readonly page: string;
  readonly time?: string;
  readonly revisionAtTime?: string;
}

/** The value of a key at one revision. */
export interface Stored {
  readonly value: Uint8Array;
  readonly revision: number;
  readonly createRevision: number;
  /** How often the key was written since it was created. */
  readonly version: number;
  readonly lease: string | undefined;
}

export function storedOf({ value, revision, createRevision, version, lease }: ObjectJson): Stored {
  return {
    value: fromBase64(value),
    ...{ revision: Number(revision), createRevision: Number(createRevision) },
    ...{ version: Number(version), lease },
  };
}

interface Wanted {
  /** The state to read; undefined: the newest. */
  readonly at: number | undefined;
  readonly signal?: AbortSignal;
}

/** The readable keys that begin with a prefix. */
export function rangesBelow(prefix: string, readable: readonly KeyRange[]): readonly KeyRange[] {
  const from = keyOf(prefix);
  return rangesWithin(readable, { from, to: endOfPrefix(from) });
}

export function rangeQuery({ from, to }: KeyRange): { from: string; to: string | undefined } {
  return { from: percentEncoded(from), to: to && percentEncoded(to) };
}

export function local(): true | undefined {
  return readsLocally.peek() || undefined;
}

function readRange(
  range: KeyRange,
  options: {
    readonly limit: number;
    readonly keysOnly?: boolean;
    readonly count?: boolean;
    readonly sizes?: boolean;
    readonly withTime?: boolean;
    readonly findTime?: number;
  },
  { at, signal }: Wanted,
): Promise<RangeJson> {
  const fields = { ...rangeQuery(range), ...options, revision: at, local: local() };
  return ask<RangeJson>(`/v1/keys?${query(fields)}`, { signal });
}

/** When a revision was written, in ISO 8601; undefined: its log entry is compacted. @param ranges any readable keys */
export async function timeOf(
  [range]: readonly KeyRange[],
  wanted: Wanted,
): Promise<string | undefined> {
  return (
    range && (await readRange(range, { limit: 1, keysOnly: true, withTime: true }, wanted)).time
  );
}

/** Rejects for a time before history, and for a doubtful one. */
export async function revisionAt([range]: readonly KeyRange[], findTime: number): Promise<number> {
  const found =
    range && (await readRange(range, { limit: 1, keysOnly: true, findTime }, { at: undefined }));
  if (found?.revisionAtTime === undefined) throw new Error('this server cannot look up a time');
  return Number(found.revisionAtTime);
}

/** One page of the keys of some ranges, from a key on. */
async function keysFrom(
  ranges: readonly KeyRange[],
  { from, limit }: { readonly from: Uint8Array; readonly limit: number },
  wanted: Wanted,
): Promise<KeysPage> {
  const left = rangesWithin(ranges, { from, to: undefined });
  for (const range of left) {
    const { entries, page } = await readRange(
      range,
      { limit, keysOnly: true, sizes: true },
      wanted,
    );
    const isCut = page !== '' || range !== left.at(-1);
    const sizes = entries.map(({ valueBytes }) => valueBytes);
    if (entries.length > 0)
      return { keys: entries.map(({ key }) => fromBase64(key)), sizes, isCut };
  }
  return { keys: [], isCut: false };
}

/** The keys of some ranges that have a lease, page by page, all at one revision. */
export async function* leasedKeys(
  ranges: readonly KeyRange[],
  signal: AbortSignal,
): AsyncGenerator<{ readonly keys: readonly LeasedKey[]; readonly searched: number }> {
  let at: number | undefined;
  let searched = 0;
  for (const { from: first, to } of ranges) {
    const pageFrom = (from: Uint8Array): Promise<RangeJson> =>
      readRange({ from, to }, { limit: 10_000, keysOnly: true }, { at, signal });
    for (let next: Promise<RangeJson> | undefined = pageFrom(first); next !== undefined;) {
      const { entries, revision, page }: RangeJson = await next;
      at = Number(revision);
      const last = entries.at(-1);
      // The server reads the next page while this one is decoded. The caller may stop before it.
      next = page !== '' && last ? pageFrom(keyAfter(fromBase64(last.key))) : undefined;
      next?.catch(() => undefined);
      searched += entries.length;
      const keys = entries.flatMap(({ key, createRevision, lease }) =>
        lease
          ? { key: keyText(fromBase64(key)), createRevision: Number(createRevision), lease }
          : [],
      );
      yield { keys, searched };
    }
  }
}

/** An open folder, and the keys in it that the user may read. */
export interface Scope {
  readonly prefix: string;
  readonly ranges: readonly KeyRange[];
}

export interface Listing {
  readonly rows: readonly Row[];
  readonly hasMore: boolean;
}

/** The first `count` folders and keys right below a prefix. */
export async function listFolder(
  { prefix, ranges }: Scope,
  count: number,
  wanted: Wanted,
): Promise<Listing> {
  const rows: Row[] = [];
  let from: Uint8Array | undefined = new Uint8Array(0);
  let limit = count + 1;
  while (from !== undefined && rows.length <= count) {
    const level = levelOf(prefix, await keysFrom(ranges, { from, limit }, wanted));
    rows.push(...level.rows);
    from = level.next;
    // Among large folders a page yields one row, however long the page is.
    limit = level.rows.length === 1 ? 20 : Math.min(4 * limit, 1_000);
  }
  return { rows: rows.slice(0, count), hasMore: rows.length > count };
}

export interface KeyCount {
  readonly count: number;
  /** The state that was counted. */
  readonly revision: number;
}

export async function countKeys(ranges: readonly KeyRange[], wanted: Wanted): Promise<KeyCount> {
  let [count, at] = [0, wanted.at];
  for (const range of ranges) {
    const options = { limit: 1, keysOnly: true, count: true };
    const answer = await readRange(range, options, { ...wanted, at });
    count += Number(answer.count);
    at = Number(answer.revision);
  }
  return { count, revision: at ?? 0 };
}

export interface Found extends Listing {
  /** The number of keys that were searched. */
  readonly searched: number;
}

/** Each round of a search reads at most so many keys, and shows at most so many more. */
const searchRound = { keys: 100_000, rows: 200, page: 10_000 };

/** The keys of a folder that contain a text. Those that begin with it come first, and are found among any number of keys. */
export async function search(
  { prefix, ranges }: Scope,
  { text, rounds }: { readonly text: string; readonly rounds: number },
  wanted: Wanted,
): Promise<Found> {
  const rowsMax = rounds * searchRound.rows;
  const beginning = { from: new Uint8Array(0), limit: rowsMax + 1 };
  const first = await keysFrom(
    rangesBelow(prefix + typedKey(text, { hasEscapes: false }), ranges),
    beginning,
    wanted,
  );
  const paths = new Map(first.keys.map((key, at) => [keyText(key), first.sizes?.[at]]));
  const matches = searchFor(text);
  let from: Uint8Array | undefined = beginning.from;
  let searched = 0;
  while (from !== undefined && paths.size <= rowsMax && searched < rounds * searchRound.keys) {
    const page: KeysPage = await keysFrom(ranges, { from, limit: searchRound.page }, wanted);
    for (const [at, path] of page.keys.map(keyText).entries()) {
      if (matches(path.slice(prefix.length))) paths.set(path, page.sizes?.[at]);
    }
    searched += page.keys.length;
    const last = page.keys.at(-1);
    from = page.isCut && last !== undefined ? keyAfter(last) : undefined;
  }
  const rows = [...paths].map(([path, bytes]) => ({
    bytes,
    isFolder: false,
    path,
    name: path.slice(prefix.length),
  }));
  const hasMore = from !== undefined || rows.length > rowsMax;
  return { rows: rows.slice(0, rowsMax), hasMore, searched };
}

/**
 * Undefined: there is no such key in this state. It is read as a range, because a browser removes the keys `.` and `..` from a path.
 * @param known an earlier answer: its value is not transferred again
 */
export async function read(
  key: string,
  known: Stored | undefined,
  wanted: Wanted,
): Promise<Stored | undefined> {
  const range = { from: keyOf(key), to: keyAfter(keyOf(key)) };
  if (known !== undefined) {
    const [entry] = (await readRange(range, { limit: 1, keysOnly: true }, wanted)).entries;
    if (Number(entry?.revision) === known.revision) return known;
  }
  const [entry] = (await readRange(range, { limit: 1 }, wanted)).entries;
  return entry && storedOf(entry);
}

export interface Version extends Stored {
  readonly isDeleted: boolean;
  /** As `timeOf`. */
  readonly time: string | undefined;
  /** Undefined also for a user without the role root. */
  readonly author: ShownAuthor | undefined;
}

export interface History {
  readonly versions: readonly Version[];
  readonly isCut: boolean;
  /** The oldest state that is kept. */
  readonly historyFrom: number;
  /** The newest one. */
  readonly revision: number;
}

/** @param before the oldest revision that is known already */
export async function historyOf(
  key: string,
  {
    before,
    limit,
    signal,
  }: {
    readonly before?: number | undefined;
    readonly limit: number;
    readonly signal?: AbortSignal;
  },
): Promise<History> {
  interface HistoryJson {
    readonly versions: readonly (ObjectJson & {
      readonly deleted: boolean;
      readonly time?: string;
      readonly author?: ShownAuthor;
    })[];
    readonly revision: string;
    readonly more: boolean;
    readonly historyFrom: string;
  }
  const name = percentEncoded(keyOf(key));
  const fields = { limit, before, withTime: true, withAuthor: true, local: local() };
  // A browser removes the keys `.` and `..` from a path.
  const path = /^\.\.?$/.test(key)
    ? `/v1/history/?${query({ key: name, ...fields })}`
    : `/v1/history/${name}?${query(fields)}`;
  const { versions, revision, more, historyFrom } = await ask<HistoryJson>(path, { signal });
  return {
    versions: versions.map((version) => ({
      ...storedOf(version),
      isDeleted: version.deleted,
      time: version.time,
      author: version.author,
    })),
    ...{ isCut: more, historyFrom: Number(historyFrom), revision: Number(revision) },
  };
}

/** The oldest and the newest state that are kept. */
export function extentOfHistory(
  [range]: readonly KeyRange[],
  signal: AbortSignal,
): Promise<Pick<History, 'historyFrom' | 'revision'>> {
  // The history of any readable key says so. No version is older than revision 1, so no value is sent.
  const first = keyText(range?.from ?? new Uint8Array(0));
  return historyOf(first || '\\x00', { limit: 1, before: 1, signal });
}

export type Outcome =
  | { readonly type: 'done'; readonly revision: number; readonly traceId: string }
  /** Another client was faster; nothing was applied. Undefined: it has deleted the key. */
  | { readonly type: 'changed'; readonly theirs: Stored | undefined };

interface TxnJson {
  readonly succeeded: boolean;
  readonly revision: string;
  readonly results: readonly {
    readonly object: ObjectJson | null;
    readonly deleted: string;
    readonly txn?: { readonly succeeded: boolean };
  }[];
}

async function changeIf(key: string, expected: number, change: object): Promise<Outcome> {
  const keyBase64 = toBase64(keyOf(key));
  const body = {
    compare: [{ keyBase64, revision: expected }],
    success: [change],
    failure: [{ get: { keyBase64 } }],
  };
  const { answer, traceId } = await askTraced<TxnJson>('/v1/txn', { method: 'POST', body });
  if (answer.succeeded) return { type: 'done', revision: Number(answer.revision), traceId };
  const theirs = answer.results[0]?.object ?? undefined;
  return { type: 'changed', theirs: theirs && storedOf(theirs) };
}

/** Creates a key that is deleted after some seconds; undefined: never. */
export async function create(
  key: string,
  value: Uint8Array,
  seconds: number | undefined,
): Promise<Outcome> {
  if (seconds === undefined) return store(key, value, 0);
  const theirs = await read(key, undefined, { at: undefined });
  if (theirs !== undefined) return { type: 'changed', theirs };
  const lease = await ask<{ readonly id: string }>('/v1/leases', {
    method: 'POST',
    body: { ttlSeconds: seconds },
  });
  const put = { keyBase64: toBase64(keyOf(key)), value: toBase64(value), lease: lease.id };
  // If this fails too, the lease expires.
  const revoke = () => ask(`/v1/leases/${lease.id}`, { method: 'DELETE' }).catch(() => undefined);
  const outcome = await changeIf(key, 0, { put }).catch(async (error: unknown) => {
    // If the key may exist, it would end with its lease.
    if (!refusalOf(error).isOutcomeUnknown) await revoke();
    throw error;
  });
  if (outcome.type === 'changed') await revoke();
  return outcome;
}

/** Stores a value if the key still has the expected revision; 0: if there is no such key. A lease stays. */
export function store(key: string, value: Uint8Array, expected: number): Promise<Outcome> {
  const put = { keyBase64: toBase64(keyOf(key)), value: toBase64(value), keepLease: expected > 0 };
  return changeIf(key, expected, { put });
}

export function remove(key: string, expected: number): Promise<Outcome> {
  return changeIf(key, expected, { delete: { keyBase64: toBase64(keyOf(key)) } });
}

/**
 * Deletes all keys with a prefix, and resolves with their number.
 * @param counted the revision at which the user saw the count. If a key was written since, nothing is deleted: the result is undefined.
 */
export async function removePrefix(
  prefix: string,
  counted: number | undefined,
): Promise<number | undefined> {
  const keys = { prefixBase64: toBase64(keyOf(prefix)) };
  const compare = counted === undefined ? [] : [{ keys, is: '<', revision: counted + 1 }];
  const body = { compare, success: [{ deleteRange: keys }] };
  const { succeeded, results } = await ask<TxnJson>('/v1/txn', { method: 'POST', body });
  return succeeded ? Number(results[0]?.deleted) : undefined;
}

export const undoTarget: Target = {
  async write(batch) {
    const success = batch.map(({ key, value, expected }) => {
      const keyBase64 = toBase64(key);
      const change =
        value === undefined
          ? { delete: { keyBase64 } }
          : { put: { keyBase64, value: toBase64(value) } };
      return { txn: { compare: [{ keyBase64, revision: expected }], success: [change] } };
    });
    const { results } = await ask<TxnJson>('/v1/txn', { method: 'POST', body: { success } });
    return results.map(({ txn }) => txn?.succeeded === true);
  },
  read: (key) => read(keyText(key), undefined, { at: undefined }),
};
