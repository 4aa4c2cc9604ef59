import { noBytes } from '../../base/bytes.js';
import { type Clock, nextTurn, pause } from '../../base/clock.js';
import { isUnanswered, KeychainError } from '../../base/errors.js';
import { restMsAfter } from '../../base/pace.js';
import { version } from '../../base/version.js';
import type {
  Changes,
  KeychainClient,
  RangeOptions,
  WatchOptions,
} from '../../client/keychain-client.js';
import type { SavedKeys, SavedOthers, SnapshotEnd } from '../../gen/keychaindb/v1/backup.js';
import type { View } from '../../gen/keychaindb/v1/coordinator.js';
import type { RangeResponse } from '../../gen/keychaindb/v1/kv.js';
import { afterKey } from '../../log/engine/keys.js';
import { servingOf } from '../../model/view.js';
import { CopiedPages } from './copied-pages.js';
import type { Part } from './snapshot-format.js';
import { UnreadChanges } from './unread-changes.js';

/** The part of a client that a backup needs. */
export interface CopiedCluster extends Pick<KeychainClient, 'range' | 'members'> {
  watch(options?: WatchOptions): AsyncIterable<Changes>;
  readonly leases: Pick<KeychainClient['leases'], 'list'>;
  readonly auth: Pick<KeychainClient['auth'], 'save'>;
}

export interface CopyOptions {
  readonly client: CopiedCluster;
  readonly clock: Clock;
  readonly write: (part: Part) => Promise<void>;
  /** Part of the time in which the copy reads under many writes: 1 is as fast as it can. Slow pages take a larger part, because a rest has a limit. */
  readonly share: number;
  /** Chooses the node to read from; '': the proxy chooses. By default `quietNode`. */
  readonly nodeIn?: typeof quietNode;
  /** Called after each page. */
  readonly progress: (keys: number) => void;
}

/** Part of the time for reading. The part is small, because writes wait while a node reads a page. */
export const readShareDefault = 0.05;
/** Milliseconds of a rest between two pages at most: a page may have been slow only because its node was paused. */
const restMsMax = 5_000;
/** Milliseconds between two saves of changes while the copy rests, so that the watch does not fall behind. */
const saveEveryMs = 100;
/** Keys in a page; its bytes have a limit, too, of 1 MiB or one value. */
export const pageKeys = 2_000;
/** Milliseconds that one answer may take. */
export const answerMs = 60_000;
/** The same for a page at first: a node that is gone is not waited for longer. Each further try may take twice as long. */
const firstTryMs = 5_000;
/** Milliseconds without a new page after which the copy ends. */
const patienceMs = 300_000;

/**
 * Copies the whole state while clients write. It reads the keys page by page, each as it is at that moment, and watches all
 * keys meanwhile. The changes of keys that were read before come behind them. So no node has to hold an old state: the copy may
 * take as long as it likes.
 */
export async function copyState(options: CopyOptions): Promise<SnapshotEnd> {
  const { client, clock, write } = options;
  // A user without the role root learns at once that a backup needs it.
  await client.auth.save({ timeoutMs: answerMs });
  const stop = new AbortController();
  const changes = new UnreadChanges(
    client.watch({ progress: true, gather: true, signal: stop.signal }),
  );
  /** Ends the watch if it brings nothing for long. */
  const more = (revision: number): Promise<void> =>
    changes.more(revision).finally(clock.after(answerMs, () => stop.abort()));
  try {
    // A page that is read after this has everything that the watch does not tell of.
    await more(1);
    const { clusterId } = await client.members({ timeoutMs: answerMs });
    await write(beginOf(clusterId));
    const pages = new CopiedPages();
    const revision = await copyPages(options, pages, changes);
    // The watch may be far behind: its changes are saved piece by piece.
    for (let isWhole = false; !isWhole;) {
      await more(revision);
      isWhole = changes.through >= revision;
      const lacking = pages.lacking(changes.take(revision));
      if (lacking !== undefined) await write({ $case: 'keys', value: lacking });
    }
    const all = { revision, limit: 1, keysOnly: true, count: true, timeoutMs: answerMs };
    const { count: keys } = await client.range(all);
    const others = await othersOf(client);
    await write({ $case: 'others', value: others });
    const { leases, users } = others;
    const counts = { keys, leases: leases.length, users: users?.users.length ?? 0 };
    const end = { revision, ...counts, at: clock.wall() };
    await write({ $case: 'end', value: end });
    return end;
  } finally {
    stop.abort();
    await changes.ended();
  }
}

/** Returns the revision of the last page: the highest of all. */
async function copyPages(
  options: CopyOptions,
  pages: CopiedPages,
  changes: UnreadChanges,
): Promise<number> {
  const { clock, write, share, progress } = options;
  let from: Uint8Array = noBytes;
  let before: ReadPage | undefined;
  let keys = 0;
  const unwritten: SavedKeys[] = [];
  const flush = async (): Promise<void> => {
    for (const value of unwritten.splice(0)) await write({ $case: 'keys', value });
  };
  for (;;) {
    // The node reads this page while the one before is written. If both fail, the error of the write counts.
    const reading = readPage(options, from, before?.node);
    reading.catch(() => undefined);
    // The request must leave before this thread encodes a page.
    await nextTurn(clock);
    await flush();
    const read = await reading;
    const { entries, revision, page, tookMs } = read;
    const last = page.byteLength === 0 ? undefined : entries.at(-1)?.key;
    pages.add(last && new Uint8Array(last), revision);
    if (entries.length > 0) unwritten.push({ put: entries, deleted: [] });
    keys += entries.length;
    progress(keys);
    if (last === undefined) return flush().then(() => revision);
    from = afterKey(last);
    const writes = revision - (before ?? read).revision;
    before = read;
    let restMs = Math.min(restMsMax, restMsAfter(tookMs, share, writes));
    for (; ; restMs -= saveEveryMs) {
      // No page is being read now, so later pages will have all changes of keys that are not copied yet.
      const lacking = pages.lacking(changes.take());
      if (lacking !== undefined) unwritten.push(lacking);
      if (restMs <= 0) break;
      // After a short rest, the page is still written beside the next read.
      if (restMs > saveEveryMs) await flush();
      await pause(clock, Math.min(restMs, saveEveryMs));
    }
  }
}

interface ReadPage extends RangeResponse {
  /** The node that answered; '': any. */
  readonly node: string;
  /** Without the tries before: a failover is no reason to rest. */
  readonly tookMs: number;
}

/** Reads from the node of the page before. At first, and if that node goes, it chooses one. */
async function readPage(
  { client, clock, nodeIn = quietNode }: CopyOptions,
  from: Uint8Array,
  nodeBefore: string | undefined,
): Promise<ReadPage> {
  const until = clock.monotonic() + patienceMs;
  let node = nodeBefore;
  for (let tryMs = firstTryMs; ; tryMs = Math.min(2 * tryMs, answerMs)) {
    try {
      node ??= nodeIn(await client.members());
      const began = clock.monotonic();
      const answer = await newestPage(client, { from, limit: pageKeys, node, timeoutMs: tryMs });
      return { ...answer, node, tookMs: clock.monotonic() - began };
    } catch (thrown) {
      node = undefined;
      const isGone = KeychainError.from(thrown).reason === 'MEMBER_NOT_FOUND';
      if (!(isUnanswered(thrown) || isGone) || clock.monotonic() > until) throw thrown;
    }
  }
}

/** A standby shows only a revision that the request names (M1). */
async function newestPage(client: CopiedCluster, page: RangeOptions): Promise<RangeResponse> {
  try {
    return await client.range(page);
  } catch (thrown) {
    if (KeychainError.from(thrown).reason !== 'STANDBY') throw thrown;
    const { revision } = await client.auth.save({ timeoutMs: answerMs });
    return client.range({ ...page, revision });
  }
}

/** The head takes the writes, and the tail commits them. '': any node. */
export function quietNode({ members }: Pick<View, 'members'>): string {
  const serving = servingOf({ members });
  return serving.length === 1 ? '' : (serving[serving.length >> 1]?.id ?? '');
}

/**
 * After the keys were read: a lease that has ended since then is not among the leases, and its keys are. The restored cluster
 * grants them a lease that ends soon.
 */
async function othersOf(client: CopiedCluster): Promise<SavedOthers> {
  const { leases } = await client.leases.list({ timeoutMs: answerMs });
  const { saved: users } = await client.auth.save({ timeoutMs: answerMs });
  if (users === undefined) {
    const message =
      'the nodes are older than this program, and know of no backups: update them first';
    throw new KeychainError('BAD_REQUEST', message);
  }
  return { leases: leases.map(({ id, ttlSeconds }) => ({ id, ttlSeconds })), users };
}

/** The first part of a backup. */
export function beginOf(clusterId: Uint8Array): Part {
  return { $case: 'begin', value: { clusterId, version: version() } };
}
