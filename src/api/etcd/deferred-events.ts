import { assert } from '../../base/assert.js';
import { noBytes, toMapKey } from '../../base/bytes.js';
import type { Cancel } from '../../base/clock.js';
import { keyAfter } from '../../base/key-order.js';
import { encoded } from '../../base/message-writer.js';
import { WatchResponse } from '../../gen/etcdserverpb/watch.js';
import type { KeyChange, RangeEntry, TxnObject } from '../../gen/keychaindb/v1/kv.js';
import { pageBytesMax } from '../../model/operations/limits.js';
import { EncodedMessage } from '../../rpc/method.js';
import { byRevision, bytesOfChange } from '../../rpc/streams/watch-parts.js';
import type { EtcdCall } from './call.js';
import { fieldBytes, numberBytes } from './encoded.js';
import { eventOf } from './keys.js';
import { plainRange } from './range.js';
import { Pages } from './range-plan.js';
import { encodedBytes } from './selection.js';

/*
 * One deletion may replace more data than fits into memory. The node then names only the sizes of the previous values. That is enough
 * for the length of the response, which gRPC needs first. The values are read from the state before the revision, a page at a time,
 * as the client takes them. If a read fails, the stream is reset, and the client asks for the whole revision again.
 */

/** The values of scattered keys, such as those of a lease, are read one by one, and so many at a time. */
const pageChangesMax = 256;
const noEvents = WatchResponse.decode(noBytes);

export interface PreviousValues {
  /** A call for one page, with the rights and the connection of the watch. */
  begin(): EtcdCall;
  /** Waits for the memory of a page, and returns the function that frees it. */
  reserve(bytes: number): Promise<Cancel>;
}

export function isDeferred({ previousBytes }: KeyChange): boolean {
  return previousBytes !== undefined;
}

/** Of a change as the client gets it, about. */
export function fullBytesOf(change: KeyChange): number {
  return bytesOfChange(change) + (change.previousBytes ?? 0);
}

/** The messages of an answer with these changes: one, or a fragment for each page. */
export function deferredAnswers(
  answer: WatchResponse,
  changes: readonly KeyChange[],
  source: PreviousValues,
  inFragments: boolean,
): readonly EncodedMessage[] {
  const pages = byRevision(changes).flatMap((each) => [...pagesOf(each.changes)]);
  if (!inFragments) return [messageOf(answer, pages, source)];
  return pages.map((page, at) =>
    messageOf({ ...answer, fragment: at < pages.length - 1 }, [page], source),
  );
}

/** Changes of one revision. */
type Page = readonly KeyChange[];

function* pagesOf(changes: readonly KeyChange[]): Iterable<Page> {
  let [from, bytes] = [0, 0];
  for (const [at, change] of changes.entries()) {
    const size = fullBytesOf(change);
    if (at > from && (bytes + size > pageBytesMax || at - from === pageChangesMax)) {
      yield changes.slice(from, at);
      [from, bytes] = [at, 0];
    }
    bytes += size;
  }
  yield changes.slice(from);
}

function messageOf(
  answer: WatchResponse,
  pages: readonly Page[],
  { begin, reserve }: PreviousValues,
): EncodedMessage {
  const head = encoded(WatchResponse, answer);
  async function* parts(): AsyncIterable<Uint8Array> {
    yield head;
    for (const page of pages) {
      const release = await reserve(Math.max(pageBytesMax, bytesOfEvents(page)));
      try {
        yield await encodedEvents(begin(), page);
      } finally {
        release();
      }
    }
  }
  const bytes = pages.reduce((sum, page) => sum + bytesOfEvents(page), head.length);
  return new EncodedMessage(bytes, parts());
}

function bytesOfEvents(page: Page): number {
  let bytes = 0;
  for (const change of page) {
    const { key, revision, deleted } = change;
    const kv = deleted ? { key, revision, createRevision: 0, version: 0, value: noBytes } : change;
    const ofPrevious = change.previous === undefined ? 0 : encodedBytes(previousOf(change));
    bytes += fieldBytes(numberBytes(Number(deleted)) + encodedBytes(kv) + ofPrevious);
  }
  return bytes;
}

function previousOf({ key, previous, previousBytes }: KeyChange): RangeEntry {
  assert(previous !== undefined, 'only the value of a previous version is deferred');
  return { ...previous, key, valueBytes: previousBytes };
}

async function encodedEvents(call: EtcdCall, page: Page): Promise<Uint8Array> {
  const found = await readPrevious(call, page.filter(isDeferred));
  const events = page.map((change) =>
    eventOf({ ...change, previous: found.get(toMapKey(change.key)) ?? change.previous }),
  );
  return encoded(WatchResponse, { ...noEvents, events });
}

/** By the names of the keys. One range brings all of them, if they were neighbours. */
async function readPrevious(call: EtcdCall, changes: Page): Promise<Map<string, TxnObject>> {
  const sorted = changes.toSorted((a, b) => Buffer.compare(a.key, b.key));
  const [first, last] = [sorted[0], sorted.at(-1)];
  if (first === undefined || last === undefined) return new Map();
  const keys = { key: first.key, rangeEnd: keyAfter(last.key), revision: first.revision - 1 };
  const pages = new Pages(call, { ...plainRange, ...keys }, { isHeld: true });
  const plan = { limit: changes.length, descending: false, keysOnly: false };
  const near = byName((await pages.next(plan)).entries);
  const entries = changes.map((change) => near.get(toMapKey(change.key)) ?? previousOf(change));
  return byName(await pages.withValues(entries));
}

function byName(entries: readonly RangeEntry[]): Map<string, RangeEntry> {
  return new Map(entries.map((entry) => [toMapKey(entry.key), entry]));
}
