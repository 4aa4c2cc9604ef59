import { noBytes, unpooled } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { keyAfter } from '../../base/key-order.js';
import type { RangeEntry } from '../../gen/keychaindb/v1/kv.js';
import { leaseIdOf, noSuchLease } from '../operations/lease.js';
import { bytesOf, type Comparison, type Key } from '../operations/transaction.js';
import { contendersFor, followContenders, keyOf } from './contenders.js';
import type { LockStore } from './store.js';

/**
 * A place in the queue for a lock or an election: the key `NAME/LEASE`, the id of the lease in hexadecimal digits. The older create
 * revision comes first. etcd's recipes and its Lock and Election services do the same, so both exclude each other.
 */
export interface LockPlace {
  readonly name: Key;
  readonly key: Uint8Array;
  /** The create revision of the key: it grows from holder to holder. */
  readonly revision: number;
  readonly lease: string;
}

export interface EnterOptions {
  readonly name: Key;
  readonly lease: string;
  readonly value?: Key;
}

/**
 * Takes the last place in the queue. Entering again with the same lease keeps the place, and changes its value if another one is
 * named: after OUTCOME_UNKNOWN a caller may repeat the call, or `leave`.
 */
export async function enter(
  store: LockStore,
  { name, lease, value }: EnterOptions,
): Promise<LockPlace> {
  const key = unpooled(keyOf(name, leaseIdOf(lease)));
  const { succeeded, revision, results } = await store.txn({
    compare: [{ key, createRevision: 0 }],
    success: [{ put: key, value: value ?? noBytes, lease }],
    failure: [{ get: key }],
  });
  if (succeeded) return { name, key, revision, lease };
  const found = results[0]?.object;
  if (found === undefined) throw new KeychainError('INTERNAL', 'the answer lacks an object');
  const place = { name, key, revision: found.createRevision, lease };
  const isNamed = value !== undefined && Buffer.compare(bytesOf(value, 'value'), found.value) !== 0;
  if (isNamed && !(await proclaim(store, place, value))) throw noSuchLease();
  return place;
}

export interface TurnOptions {
  /** How many may hold the lock at a time; by default one. */
  readonly holders?: number;
  /** Ends the wait: rejects with its reason. The place is kept: `leave` gives it up. */
  readonly signal: AbortSignal;
}

/**
 * Resolves when fewer than `holders` older places are left. Rejects with LEASE_NOT_FOUND if the place itself is gone. Each place
 * watches only as many places before its own as there are holders, so that a release wakes only a few.
 */
export async function untilTurn(
  store: LockStore,
  place: LockPlace,
  { holders = 1, signal }: TurnOptions,
): Promise<void> {
  for (;;) {
    const { nearest, revision } = await placesBefore(store, place, holders);
    if (nearest.length < holders) return;
    signal.throwIfAborted();
    await untilDeleted(store, [...nearest, place.key], revision + 1, signal);
    signal.throwIfAborted();
  }
}

/** The keys are copies outside Node's pool of buffers, which a long wait would keep in memory. */
async function placesBefore(
  store: LockStore,
  place: LockPlace,
  count: number,
): Promise<{ readonly nearest: readonly Uint8Array[]; readonly revision: number }> {
  const isOwn = ({ key }: RangeEntry): boolean => Buffer.compare(key, place.key) === 0;
  const isOlder = ({ createRevision }: RangeEntry): boolean => createRevision < place.revision;
  const { entries, revision } = await contendersFor(store, place.name, {
    keysOnly: true,
    select: (all) => [...all.filter(isOlder).slice(-count), ...all.filter(isOwn)],
  });
  const own = entries.find(isOwn);
  if (own?.createRevision !== place.revision) throw noSuchLease();
  return { nearest: entries.filter(isOlder).map(({ key }) => new Uint8Array(key)), revision };
}

/** Gives a place up, also before its turn. False: it was gone already. */
export async function leave(store: LockStore, place: LockPlace): Promise<boolean> {
  const { key } = place;
  return (await store.txn({ compare: [isThere(place)], success: [{ delete: key }] })).succeeded;
}

/** Changes the value of a place. False: the place is gone. */
export async function proclaim(store: LockStore, place: LockPlace, value: Key): Promise<boolean> {
  const { key, lease } = place;
  const success = [{ put: key, value, lease }];
  return (await store.txn({ compare: [isThere(place)], success })).succeeded;
}

/** Holds as long as the place exists: a write that depends on the lock compares it. */
export function isThere({ key, revision }: Pick<LockPlace, 'key' | 'revision'>): Comparison {
  return { key, createRevision: revision };
}

/** The participants of a round, by key: the create revision of each. */
export type Round = ReadonlyMap<string, number>;

/**
 * Resolves when `count` places exist at the same time. Every participant sees the same moment, also if others have left since: each one
 * looks at all states from its own entry on.
 */
export async function untilComplete(
  store: LockStore,
  { name, revision: from }: LockPlace,
  count: number,
  signal: AbortSignal,
): Promise<Round> {
  for await (const present of followContenders(store, name, { from, signal })) {
    if (present.size >= count) {
      return new Map([...present].map(([key, { createRevision }]) => [key, createRevision]));
    }
    signal.throwIfAborted();
  }
  throw signal.reason;
}

/** Resolves when all participants of a round have left, or their leases have ended. */
export async function untilEmpty(
  store: LockStore,
  name: Key,
  round: Round,
  signal: AbortSignal,
): Promise<void> {
  for await (const present of followContenders(store, name, { signal })) {
    const isLeft = [...round].every(([key, made]) => present.get(key)?.createRevision !== made);
    if (isLeft) return;
    signal.throwIfAborted();
  }
  throw signal.reason;
}

/** Resolves when there is no such key. Rejects with the reason of the signal. */
export async function untilAbsent(store: LockStore, key: Key, signal: AbortSignal): Promise<void> {
  const from = bytesOf(key, 'key');
  const to = keyAfter(from);
  for (;;) {
    const { entries, revision } = await store.range({ from, to, keysOnly: true });
    if (entries.length === 0) return;
    signal.throwIfAborted();
    await untilDeleted(store, [from], revision + 1, signal);
    signal.throwIfAborted();
  }
}

/**
 * Resolves when one of the keys was deleted at this revision or later, or may have been: the caller looks again. Also resolves when
 * the signal is aborted.
 */
async function untilDeleted(
  store: LockStore,
  keys: readonly Uint8Array[],
  revision: number,
  signal: AbortSignal,
): Promise<void> {
  // Node warns of a leak if one signal has more than ten listeners.
  const watches = keys.map((key) => ({ key, ending: new AbortController() }));
  const end = (): void => {
    for (const { ending } of watches) ending.abort();
  };
  signal.addEventListener('abort', end);
  if (signal.aborted) end();
  const deleted = async ({ key, ending }: (typeof watches)[number]): Promise<void> => {
    const changes = store.watch({ key, revision, puts: false, signal: ending.signal });
    for await (const { changes: deletions } of changes) if (deletions.length > 0) return;
  };
  try {
    await Promise.race(watches.map(deleted));
  } catch (error) {
    if (KeychainError.from(error).reason !== 'COMPACTED') throw error;
  } finally {
    signal.removeEventListener('abort', end);
    end();
  }
}
