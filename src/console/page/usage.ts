import { compareKeys } from '../../base/key-order.js';
import { endOfPrefix } from '../model/folders.js';
import { fromBase64, keyOf, keyText, percentEncoded } from '../model/key-text.js';
import type { KeyRange } from '../model/rights.js';
import { ask, query } from './request.js';
import { local, rangeQuery, rangesBelow } from './stored.js';

/* The sizes of prefixes, and their quotas, as the servers count them. */

type QuotaState = 'ok' | 'near' | 'full';

export interface Limits {
  readonly maxKeys: string | null;
  readonly maxBytes: string | null;
}

export type Size = Readonly<Record<'keys' | 'bytes', number>>;

/** Null: no quota limits these keys. */
export interface Measured extends Size {
  readonly quotaState: QuotaState | null;
}

export interface UsageRow extends Measured {
  readonly name: string;
  /** Undefined: the row is a range of keys that is no prefix. */
  readonly prefix: string | undefined;
  readonly quota: Limits | null;
}

export interface Usage extends Measured {
  readonly prefix: string;
  readonly quota: Limits | null;
  /** Largest first. They need not add up to the whole. */
  readonly rows: readonly UsageRow[];
}

interface FolderJson {
  readonly prefix: string;
  readonly keys: string;
  readonly bytes: string;
  readonly quota?: Limits | null;
  readonly quotaState?: QuotaState | null;
}

const rowsMax = 50;
const descentsMax = 8;

export async function usageOf(
  prefix: string,
  readable: readonly KeyRange[],
  signal: AbortSignal,
): Promise<Usage> {
  const ranges = rangesBelow(prefix, readable);
  const [first] = ranges;
  if (first === undefined || prefixOf(first) !== prefix) return ofRanges(prefix, ranges, signal);
  let usage = await ofPrefix(prefix, signal);
  // A folder that has all keys, like the `/` of `/registry/`, tells nothing.
  for (let descents = 0; descents < descentsMax && usage.quota === null; descents += 1) {
    const [only] = usage.rows;
    if (only?.prefix === undefined || only.keys < usage.keys) break;
    const inner = await ofPrefix(only.prefix, signal);
    if (inner.rows.length === 0) break;
    usage = inner;
  }
  return usage;
}

async function ofPrefix(prefix: string, signal: AbortSignal): Promise<Usage> {
  const fields = { prefix: percentEncoded(keyOf(prefix)), limit: rowsMax, local: local() };
  const { folders, ...whole } = await ask<FolderJson & { readonly folders: readonly FolderJson[] }>(
    `/v1/usage?${query(fields)}`,
    { signal },
  );
  return { ...sizeOf(whole), prefix, quota: whole.quota ?? null, rows: folders.map(rowOf) };
}

/** For a user who may read only parts of the prefix. */
async function ofRanges(
  prefix: string,
  ranges: readonly KeyRange[],
  signal: AbortSignal,
): Promise<Usage> {
  const rows: UsageRow[] = [];
  for (const range of ranges) {
    const fields = { limit: 1, keysOnly: true, count: true, sizes: true, local: local() };
    const { count, bytes } = await ask<Readonly<Record<'count' | 'bytes', string>>>(
      `/v1/keys?${query({ ...rangeQuery(range), ...fields })}`,
      { signal },
    );
    const own = prefixOf(range);
    const name =
      own ?? `from ${keyText(range.from)} ${range.to ? `up to ${keyText(range.to)}` : 'on'}`;
    rows.push({ ...sizeOf({ keys: count, bytes }), name, prefix: own, quota: null });
  }
  const sum = (of: keyof Size): number => rows.reduce((total, row) => total + row[of], 0);
  rows.sort((a, b) => b.bytes - a.bytes);
  return { prefix, keys: sum('keys'), bytes: sum('bytes'), quota: null, quotaState: null, rows };
}

/** The prefix whose keys are exactly those of the range. */
function prefixOf({ from, to }: KeyRange): string | undefined {
  return compareKeys(to, endOfPrefix(from)) === 0 ? keyText(from) : undefined;
}

function sizeOf({ keys, bytes, quotaState = null }: Omit<FolderJson, 'prefix'>): Measured {
  return { keys: Number(keys), bytes: Number(bytes), quotaState };
}

function rowOf(folder: FolderJson): UsageRow {
  const prefix = keyText(fromBase64(folder.prefix));
  return { ...sizeOf(folder), name: prefix, prefix, quota: folder.quota ?? null };
}

export interface Quota extends Limits {
  readonly prefix: string;
  /** The limits hold for each folder below the prefix. */
  readonly each: boolean;
  /** Undefined: there is no folder yet. */
  readonly fullest: UsageRow | undefined;
}

/** Needs the role root. */
export async function quotasOf(signal: AbortSignal): Promise<readonly Quota[]> {
  type QuotaJson = Omit<Quota, 'fullest'> & { readonly usage: readonly FolderJson[] };
  const path = `/v1/quotas?${query({ limit: 1, local: local() })}`;
  const { quotas } = await ask<{ readonly quotas: readonly QuotaJson[] }>(path, { signal });
  return quotas.map(({ usage: [fullest], prefix, ...quota }) => ({
    ...quota,
    prefix: keyText(fromBase64(prefix)),
    fullest: fullest && rowOf(fullest),
  }));
}
