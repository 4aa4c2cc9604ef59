import { fromMapKey, toBase64 } from '../../base/bytes.js';
import { type WatchedKeys, watchedKeys } from '../../model/operations/watch.js';
import { claimedUser } from '../../proxy/login/audit.js';
import type { ListedWatch } from '../../rpc/retry/watches.js';

/** GET /v1/watches. */
export interface WatchList {
  readonly watched: readonly WatchedRow[];
  /** Rows that are left out. */
  readonly more: number;
}

export interface WatchedRow {
  readonly type: WatchedKeys['type'];
  /** Base64. An empty `to` of a range: through the last key. */
  readonly from: string;
  readonly to: string;
  readonly watches: number;
  /** Their readers are slow, or no node serves them. */
  readonly paused: number;
  /** Those that want deletions alone, as `untilAbsent` and the waiters for a lock do. */
  readonly forDeletions: number;
  /** The first few: those that have been stalled for longest, then those with the most watches. */
  readonly clients: readonly WatchingClient[];
}

export interface WatchingClient {
  /** host:port. */
  readonly address: string;
  readonly user: string;
  readonly watches: number;
  /** For how long this client has not caught up; 0: it keeps up. */
  readonly stalledMs: number;
}

const rowsMax = 1_000;
const clientsMax = 10;

/** The watches by their keys: those with a stalled client first, then the paused ones, then the most watched. */
export function watchList(watches: Iterable<ListedWatch>): WatchList {
  const groups = Map.groupBy(watches, ({ start }) => JSON.stringify(watchedKeys(start)));
  const sorted = [...groups]
    .map(([keys, all]) => ({
      keys,
      all,
      stalledMs: longestStall(all),
      paused: all.filter(({ isPaused }) => isPaused).length,
    }))
    .sort(
      (a, b) => b.stalledMs - a.stalledMs || b.paused - a.paused || b.all.length - a.all.length,
    );
  const watched = sorted.slice(0, rowsMax).map(({ keys, all, paused }) => ({
    ...boundsOf(JSON.parse(keys)),
    watches: all.length,
    paused,
    forDeletions: all.filter(({ start }) => start.noPuts).length,
    clients: clientsOf(all),
  }));
  return { watched, more: sorted.length - watched.length };
}

function boundsOf(keys: WatchedKeys): Pick<WatchedRow, 'type' | 'from' | 'to'> {
  const from = keys.type === 'key' ? keys.name : keys.type === 'prefix' ? keys.prefix : keys.from;
  const to = (keys.type === 'range' && keys.to) || '';
  return { type: keys.type, from: toBase64(fromMapKey(from)), to: toBase64(fromMapKey(to)) };
}

function clientsOf(watches: readonly ListedWatch[]): readonly WatchingClient[] {
  const groups = Map.groupBy(
    watches,
    ({ clientAddress, start }) => `${clientAddress} ${start.token}`,
  );
  return [...groups.values()]
    .map((all) => ({ all, stalledMs: longestStall(all) }))
    .sort((a, b) => b.stalledMs - a.stalledMs || b.all.length - a.all.length)
    .slice(0, clientsMax)
    .map(({ all, stalledMs }) => ({
      address: all[0]?.clientAddress ?? '',
      user: claimedUser(all[0]?.start.token),
      watches: all.length,
      stalledMs,
    }));
}

function longestStall(watches: readonly ListedWatch[]): number {
  return watches.reduce((most, { stalledMs }) => Math.max(most, stalledMs), 0);
}
