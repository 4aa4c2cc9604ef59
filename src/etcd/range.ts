import { KeychainError } from '../base/errors.js';
import {
  type RangeRequest,
  type RangeResponse,
  RangeRequest_SortTarget as Target,
} from '../gen/etcdserverpb/kv.js';
import type { RangeEntry } from '../gen/keychaindb/v1/kv.js';
import type { Call } from './call.js';
import { etcdError } from './errors.js';
import { findKey, type Way } from './find-key.js';
import { isOneKey } from './keys.js';
import { pagesOf } from './range-pages.js';
import { checkRange, hasFilters, planOf, type RangePlan, selected, shown } from './range-plan.js';
import { newestRevision } from './revision.js';

/** Bytes of keys and values in an answer that is put together in memory. Plain lists over gRPC are not (range-answer.ts). */
export const answerBytesMax = 64 << 20;
/** Milliseconds after which a read that may be old takes any state that a node has. */
const strongMs = 1_000;

/** Values of selected keys that are read at a time. */
const getsAtOnce = 32;

interface Found {
  readonly entries: readonly RangeEntry[];
  /** All keys in the range. */
  readonly count: number;
  /** The newest one, also if the state is older. */
  readonly revision: number;
}

export async function range(call: Call, request: RangeRequest): Promise<RangeResponse> {
  checkRange(request);
  const found = await (request.serializable && request.revision <= 0
    ? findAtLeastLocally(call, request)
    : find(call, request, {}));
  const { entries, count, revision } = found;
  return { header: call.header(revision), ...shown(request, entries, count) };
}

/**
 * A serializable read may be old. Ours are still new if the chain answers: the states of two nodes may differ, and a client of
 * etcd never sees an older state after a newer one at the same address.
 */
async function findAtLeastLocally(call: Call, request: RangeRequest): Promise<Found> {
  try {
    return await find(call, request, { withinMs: strongMs });
  } catch (thrown) {
    const { status } = KeychainError.from(thrown);
    if (status !== 'UNAVAILABLE' && status !== 'DEADLINE_EXCEEDED') throw thrown;
    return find(call, request, { local: true });
  }
}

async function find(call: Call, request: RangeRequest, way: Way): Promise<Found> {
  const { key, revision } = request;
  if (isOneKey(request)) {
    const found = await findKey(call, key, revision, way);
    const entries = found.object === undefined ? [] : [{ ...found.object, key }];
    return { entries, count: entries.length, revision: found.revision };
  }
  if (revision <= 0) return findRange(call, request, way);
  const [newest, found] = await Promise.all([newestRevision(call), findRange(call, request, way)]);
  return { ...found, revision: Math.max(newest, found.revision) };
}

async function findRange(call: Call, request: RangeRequest, way: Way): Promise<Found> {
  const plan = planOf(request);
  const selects = plan.limit === 0 && (request.limit > 0 || hasFilters(request));
  if (!selects || plan.keysOnly || request.sortTarget === Target.VALUE) {
    return findAll(call, request, plan, way);
  }
  // A sort or a filter looks at all keys, and only the values of the answer are read.
  const found = await findAll(call, request, { ...plan, keysOnly: true }, way);
  const wanted = selected(request, found.entries).slice(
    0,
    request.limit > 0 ? request.limit : undefined,
  );
  if (wanted.length > found.count / 4 && wanted.length > getsAtOnce)
    return findAll(call, request, plan, way);
  const values = new Map<RangeEntry, Uint8Array>();
  let bytes = 0;
  for (let at = 0; at < wanted.length; at += getsAtOnce) {
    const gets = wanted.slice(at, at + getsAtOnce).map(async (entry) => {
      const { object } = await findKey(call, entry.key, found.revision, way);
      values.set(entry, object?.value ?? entry.value);
      bytes += object?.value.length ?? 0;
    });
    await Promise.all(gets);
    if (bytes > answerBytesMax) throw etcdError('answerTooLarge');
  }
  const entries = found.entries.map((entry) => ({
    ...entry,
    value: values.get(entry) ?? entry.value,
  }));
  return { ...found, entries };
}

async function findAll(
  call: Call,
  request: RangeRequest,
  plan: RangePlan,
  way: Way,
): Promise<Found> {
  let entries: RangeEntry[] | undefined;
  let first: Found | undefined;
  let bytes = 0;
  for await (const page of pagesOf(call, request, plan, way)) {
    const { revision, count } = page;
    // Most answers have one page: its entries need no copy.
    if (first === undefined) first = { entries: page.entries, count, revision };
    else {
      entries ??= [...first.entries];
      for (const entry of page.entries) entries.push(entry);
    }
    bytes += bytesOf(page.entries);
    if (bytes > answerBytesMax) throw etcdError('answerTooLarge');
  }
  const { count, revision } = first ?? { count: 0, revision: 0 };
  const all = entries ?? first?.entries ?? [];
  return { entries: all, count: plan.limit > 0 ? count : all.length, revision };
}

function bytesOf(entries: readonly RangeEntry[]): number {
  return entries.reduce((sum, { key, value }) => sum + key.byteLength + value.byteLength, 0);
}
