import { noBytes } from '../base/bytes.js';
import {
  RangeRequest_SortOrder as Order,
  type RangeRequest,
  type RangeResponse,
  RangeRequest_SortTarget as Target,
} from '../gen/etcdserverpb/kv.js';
import type { RangeEntry } from '../gen/keychaindb/v1/kv.js';
import { etcdError } from './errors.js';
import { keyValueOf } from './key-value.js';
import { checkKey } from './keys.js';

/** The objects that a request needs. Ours are in the order of their keys; `shown` puts them into every other order. */
export interface RangePlan {
  /** 0: all. */
  readonly limit: number;
  readonly descending: boolean;
  readonly keysOnly: boolean;
}

const orders: ReadonlySet<number> = new Set(Object.values(Order));
const targets: ReadonlySet<number> = new Set(Object.values(Target));

/** Throws the error in a request. */
export function checkRange({ key, sortOrder, sortTarget }: RangeRequest): void {
  checkKey(key);
  if (!orders.has(sortOrder) || !targets.has(sortTarget)) throw etcdError('badSort');
}

export function planOf(request: RangeRequest): RangePlan {
  const { countOnly, keysOnly, sortOrder, sortTarget, limit } = request;
  if (countOnly) return { limit: 1, descending: false, keysOnly: true };
  const isByKey = sortTarget === Target.KEY;
  const isWhole = hasFilters(request) || !(isByKey || sortOrder === Order.NONE);
  return {
    // Without an order etcd sorts only as many objects as it shows, and one more.
    limit: isWhole || limit <= 0 ? 0 : limit + (isByKey ? 0 : 1),
    descending: isByKey && sortOrder === Order.DESCEND,
    keysOnly: keysOnly && sortTarget !== Target.VALUE,
  };
}

/** @param count of all keys in the range: the limit and the filters don't change it */
export function shown(
  request: RangeRequest,
  entries: readonly RangeEntry[],
  count: number,
): Pick<RangeResponse, 'kvs' | 'more' | 'count'> {
  if (request.countOnly) return { kvs: [], more: false, count };
  const { limit, keysOnly } = request;
  const found = entries.filter((entry) => passes(request, entry));
  sort(request, found);
  const kvs = found
    .slice(0, limit > 0 ? limit : undefined)
    .map((entry) => keyValueOf(entry.key, keysOnly ? { ...entry, value: noBytes } : entry));
  return { kvs, more: hasMore(request, found.length, count), count };
}

/** @param passing keys that pass the filters, as far as they were looked for */
export function hasMore(request: RangeRequest, passing: number, count: number): boolean {
  return request.limit > 0 && (hasFilters(request) ? passing : count) > request.limit;
}

export function hasFilters(request: RangeRequest): boolean {
  const { minModRevision, maxModRevision, minCreateRevision, maxCreateRevision } = request;
  return (minModRevision || maxModRevision || minCreateRevision || maxCreateRevision) !== 0;
}

export function passes(request: RangeRequest, { revision, createRevision }: RangeEntry): boolean {
  const { minModRevision, maxModRevision, minCreateRevision, maxCreateRevision } = request;
  return (
    isWithin(revision, minModRevision, maxModRevision) &&
    isWithin(createRevision, minCreateRevision, maxCreateRevision)
  );
}

/** 0: no bound. */
function isWithin(revision: number, min: number, max: number): boolean {
  return (min === 0 || revision >= min) && (max === 0 || revision <= max);
}

/** Entries come in the order of their keys, ascending or descending as the plan says. */
export function sort({ sortTarget, sortOrder }: RangeRequest, entries: RangeEntry[]): void {
  if (sortTarget === Target.KEY) return;
  const compare = comparisons[sortTarget];
  const sign = sortOrder === Order.DESCEND ? -1 : 1;
  entries.sort((a, b) => sign * compare(a, b));
}

const comparisons: Readonly<
  Record<Exclude<Target, typeof Target.KEY>, (a: RangeEntry, b: RangeEntry) => number>
> = {
  [Target.VERSION]: (a, b) => a.version - b.version,
  [Target.CREATE]: (a, b) => a.createRevision - b.createRevision,
  [Target.MOD]: (a, b) => a.revision - b.revision,
  [Target.VALUE]: (a, b) => Buffer.compare(a.value, b.value),
};
