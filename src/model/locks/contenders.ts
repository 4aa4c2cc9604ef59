import { noBytes, toMapKey } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import type { KeyChange, RangeEntry } from '../../gen/keychaindb/v1/kv.js';
import { copyOfEntry } from '../operations/key-value.js';
import { bytesOf, type Key } from '../operations/transaction.js';
import type { LockStore } from './store.js';

/** The place of a lease in a queue: `NAME/LEASE`, the id in hexadecimal digits. For clients of etcd the id has a sign. */
export function keyOf(name: Key, lease: string): Uint8Array {
  return Buffer.concat([
    prefixOf(name),
    Buffer.from(BigInt.asIntN(64, BigInt(lease)).toString(16)),
  ]);
}

function prefixOf(name: Key): Uint8Array {
  return Buffer.concat([bytesOf(name, 'name'), Buffer.from('/')]);
}

/** Other keys may begin like those of a lock: the lock `a` has nothing to do with the keys of the lock `a/b`. */
function isContender(name: Key, { key, lease }: Pick<RangeEntry, 'key' | 'lease'>): boolean {
  return lease !== undefined && Buffer.compare(key, keyOf(name, lease)) === 0;
}

export interface Contenders {
  /** The first one came first. */
  readonly entries: readonly RangeEntry[];
  /** Of the state that was read. */
  readonly revision: number;
}

interface ContendersOptions {
  /** By default the newest state. */
  readonly revision?: number;
  /** Leave the values out. */
  readonly keysOnly?: boolean;
  /**
   * After each page, picks the contenders to keep, which are oldest first. All waiters may read at once: if each kept its pages,
   * memory would grow with the square of the queue.
   */
  readonly select?: (entries: readonly RangeEntry[]) => readonly RangeEntry[];
}

export async function contendersFor(
  store: LockStore,
  name: Key,
  { select, ...options }: ContendersOptions = {},
): Promise<Contenders> {
  const prefix = prefixOf(name);
  let entries: readonly RangeEntry[] = [];
  let page: Uint8Array = noBytes;
  let revision = 0;
  // In the loop itself, a variable could keep the response alive during the next read.
  const readPage = async (): Promise<void> => {
    const answer = await store.range({ ...options, prefix, page });
    entries = entries
      .concat(answer.entries.filter((entry) => isContender(name, entry)))
      .sort((one, other) => one.createRevision - other.createRevision);
    if (select !== undefined) entries = select(entries).map(copyOfEntry);
    page = Buffer.from(answer.page);
    revision = answer.revision;
  };
  do await readPage();
  while (page.byteLength > 0);
  return { entries, revision };
}

export interface FollowOptions {
  /**
   * The first state to show. Rejects with COMPACTED if not every state after it can be shown. By default the newest state is the first
   * one, and compacted states are left out.
   */
  readonly from?: number;
  readonly signal: AbortSignal;
}

/**
 * The contenders by key, oldest first: at first, and after each revision that changes one of them. It is the same map each time. Ends
 * when the signal is aborted.
 */
export async function* followContenders(
  store: LockStore,
  name: Key,
  { from, signal }: FollowOptions,
): AsyncGenerator<ReadonlyMap<string, RangeEntry>, void> {
  const prefix = prefixOf(name);
  while (!signal.aborted) {
    const state = from === undefined ? {} : { revision: from };
    const { entries, revision } = await contendersFor(store, name, state);
    const present = new Map(entries.map((entry) => [toMapKey(entry.key), entry]));
    yield present;
    try {
      for await (const { changes } of store.watch({ prefix, revision: revision + 1, signal })) {
        const isChanged = changes.map((change) => take(present, name, change)).includes(true);
        if (isChanged) yield present;
      }
    } catch (error) {
      if (from !== undefined || KeychainError.from(error).reason !== 'COMPACTED') throw error;
    }
  }
}

/** Takes a change over. False: it changes no contender. */
function take(present: Map<string, RangeEntry>, name: Key, change: KeyChange): boolean {
  const key = toMapKey(change.key);
  const isOurs = !change.deleted && isContender(name, change);
  // Only a key that is new to the map goes to its end.
  const isKnown = isOurs && present.get(key)?.createRevision === change.createRevision;
  const wasThere = !isKnown && present.delete(key);
  if (isOurs) present.set(key, change);
  return isOurs || wasThere;
}

/** The leader of an election now, or the holder of a lock. */
export async function leaderOf(store: LockStore, name: Key): Promise<RangeEntry | undefined> {
  return (await contendersFor(store, name, { select: (all) => all.slice(0, 1) })).entries[0];
}

/** The leader, each change of its value, and each leader after it, in order. Ends when the signal is aborted. */
export async function* leadersOf(
  store: LockStore,
  name: Key,
  signal: AbortSignal,
): AsyncGenerator<RangeEntry, void> {
  let shown = 0;
  for await (const present of followContenders(store, name, { signal })) {
    const [leader] = present.values();
    if (leader === undefined || leader.revision === shown) continue;
    shown = leader.revision;
    yield leader;
  }
}
