import { assert } from '../../base/assert.js';
import { fromMapKey } from '../../base/bytes.js';
import type { RenewingMap } from '../../base/renewing-map.js';
import type { DeleteRecord, Version } from '../../gen/keychaindb/v1/log.js';
import { isIn, type NameRange } from '../../model/operations/key-range.js';
import type { FoundLeases } from '../../model/operations/key-state.js';
import type { LogRecord } from '../../model/operations/records.js';
import {
  type Lease,
  type LeaseChange,
  type Leases,
  type Ledger,
  type StagedWrite,
  type StoreChanges,
  stagedVersionsOf,
} from './ledger.js';

/*
 * The leases of clients, as the log gives them (R25). A put with a lease attaches its key to the lease. Any other write of the
 * key detaches it. When a lease ends, its entry deletes the keys that are attached.
 *
 * A comparison (R18) folds entries over a part of the state that may have them already. So the fold takes a lease that it does
 * not know without complaint, and the simulator checks that keys and leases belong together.
 */

/** The key that left each lease last, for `status`. It is no part of the state: nothing is decided by it, and it is not stored. */
export const formerKeys = new WeakMap<Lease, string>();

export function emptyLeases(): Leases {
  return {
    granted: new Map(),
    attached: new Map(),
    staged: new Map(),
    attaching: new Map(),
    bytes: new Map(),
    allBytes: 0,
  };
}

/** Is there such a lease after the newest entry? */
function hasLease({ granted, staged }: Leases, id: string): boolean {
  const newest = staged.get(id)?.at(-1);
  return newest === undefined ? granted.has(id) : newest !== 'ended';
}

/** The deletions of all keys that belong to a lease after the newest entry. */
export function deletionsOf(ledger: Ledger, id: string): readonly DeleteRecord[] {
  const { granted, attached, attaching } = ledger.leases;
  const names = new Set([...(granted.get(id)?.keys ?? []), ...(attaching.get(id) ?? [])]);
  return [...names].sort().flatMap((name) => {
    const newest = stagedVersionsOf(ledger, name)?.at(-1) ?? attached.get(name);
    if (newest?.lease !== id) return [];
    const { revision, index } = newest;
    return { key: fromMapKey(name), existed: true, replaced: { revision, index } };
  });
}

/** Log indexes are smaller. */
const indexBits = 40n;
/** Gives an id a letter in hexadecimal, as the key of a lock shows it, so that nobody takes it for decimal. */
const hexLetter = 0xa0_0000_0000n;

/** The leases after the newest entry, for the decision on the next one. */
export function foundLeases(ledger: Ledger, epoch: number): FoundLeases {
  const has = (id: string): boolean => hasLease(ledger.leases, id);
  return {
    has,
    deletionsOf: (id) => deletionsOf(ledger, id),
    freeId: () => {
      // No other committed entry has this epoch and place. But clients choose ids, too.
      let id = (BigInt(epoch) << indexBits) + hexLetter + BigInt(ledger.last.index + 1);
      while (has(String(id)) || !/[a-f]/.test(id.toString(16))) id += 1n;
      return String(BigInt.asUintN(63, id));
    },
  };
}

type Changed = readonly [id: string, change: LeaseChange];

const noChanges: readonly Changed[] = [];

/** The leases that a record grants, checkpoints or ends. */
export function leaseChangesOf(record: LogRecord): readonly Changed[] {
  if (record.$case === 'leaseGranted') return [[record.value.id, 'granted']];
  if (record.$case === 'leaseEnded') return [[record.value.id, 'ended']];
  if (record.$case !== 'leasesCheckpointed') return noChanges;
  return record.value.leases.map(({ id }) => [id, 'checkpointed']);
}

export function stageLease({ staged }: Leases, record: LogRecord): void {
  for (const [id, change] of leaseChangesOf(record)) push(staged, id, change);
}

/** The record is cut: it is the newest one. */
export function unstageLease({ staged }: Leases, record: LogRecord): void {
  for (const [id, change] of leaseChangesOf(record)) takeItem(staged, id, change, 'newest');
}

/** The record is committed, and its writes are. */
export function commitLease(leases: Leases, record: LogRecord, changes: StoreChanges): void {
  for (const [id, change] of leaseChangesOf(record)) takeItem(leases.staged, id, change, 'oldest');
  if (record.$case === 'leaseGranted') {
    const { id, ttlSeconds } = record.value;
    leases.granted.set(id, { ttlSeconds, checkpointMs: undefined, keys: new Set() });
    changes.lease?.(id, { ttlSeconds });
  } else if (record.$case === 'leaseEnded') {
    leases.granted.delete(record.value.id);
    changes.lease?.(record.value.id, undefined);
  } else if (record.$case === 'leasesCheckpointed') {
    for (const { id, leftMs } of record.value.leases) setCheckpoint(leases, id, leftMs, changes);
  } else if (clearsCheckpoints(record)) {
    for (const id of leases.granted.keys()) setCheckpoint(leases, id, undefined, changes);
  }
}

/** The entries that cleared checkpoints may be lost (R27), or the keepalives went to etcd (M2). */
function clearsCheckpoints({ $case, value }: LogRecord): boolean {
  if ($case === 'authChanged')
    return value.standby !== undefined && value.standby.lag === undefined;
  return $case === 'compacted' && value.isLeap === true;
}

function setCheckpoint(
  { granted }: Leases,
  id: string,
  checkpointMs: number | undefined,
  changes: StoreChanges,
): void {
  const lease = granted.get(id);
  if (lease === undefined || lease.checkpointMs === checkpointMs) return;
  lease.checkpointMs = checkpointMs;
  changes.lease?.(id, { ttlSeconds: lease.ttlSeconds, checkpointMs });
}

export function stageAttachment(leases: Leases, { lease, mapKey }: StagedWrite): void {
  if (lease === undefined) return;
  push(leases.attaching, lease, mapKey);
  addBytes(leases, lease, bytesOf(mapKey));
}

export function unstageAttachment(leases: Leases, { lease, mapKey }: StagedWrite): void {
  if (lease === undefined) return;
  takeItem(leases.attaching, lease, mapKey, 'newest');
  addBytes(leases, lease, -bytesOf(mapKey));
}

export function commitAttachment(leases: Leases, write: StagedWrite, changes: StoreChanges): void {
  const { lease, mapKey, key, revision, index } = write;
  if (lease === undefined && leases.attached.size === 0) return;
  if (lease !== undefined) takeItem(leases.attaching, lease, mapKey, 'oldest');
  const before = leases.attached.get(mapKey);
  detach(leases, mapKey);
  if (before !== undefined && before.lease !== lease) {
    changes.attached?.(before.lease, key, undefined);
  }
  if (lease === undefined) return;
  leases.attached.set(mapKey, { lease, revision, index });
  leases.granted.get(lease)?.keys.add(mapKey);
  changes.attached?.(lease, key, { revision, index });
}

/** The deletion of a range is committed. */
export function detachRange(leases: Leases, range: NameRange, changes: StoreChanges): void {
  for (const [name, { lease }] of leases.attached) {
    if (!isIn(range, name)) continue;
    detach(leases, name);
    changes.attached?.(lease, fromMapKey(name), undefined);
  }
}

/** Takes a key of a lease from the store. */
export function attachStored(
  leases: Leases,
  mapKey: string,
  attached: Version & { readonly lease: string },
): void {
  const { lease } = attached;
  // While commits go on, a reader can find a key at two leases: the later record is the newer one.
  detach(leases, mapKey);
  leases.attached.set(mapKey, attached);
  leases.granted.get(lease)?.keys.add(mapKey);
  addBytes(leases, lease, bytesOf(mapKey));
}

function detach(leases: Leases, mapKey: string): void {
  const before = leases.attached.get(mapKey);
  if (before === undefined) return;
  leases.attached.delete(mapKey);
  const lease = leases.granted.get(before.lease);
  if (lease?.keys.delete(mapKey)) formerKeys.set(lease, mapKey);
  addBytes(leases, before.lease, -bytesOf(mapKey));
}

/** Bytes of a deletion in an entry besides its key, about. */
const deletionBytes = 32;

function bytesOf(mapKey: string): number {
  return mapKey.length + deletionBytes;
}

function addBytes(leases: Leases, id: string, more: number): void {
  const { bytes } = leases;
  leases.allBytes += more;
  const all = (bytes.get(id) ?? 0) + more;
  if (all > 0) bytes.set(id, all);
  else bytes.delete(id);
}

/** Adds to the staged items of a key or a lease. */
export function push<Item>(lists: Lists<Item>, id: string, item: Item): void {
  const list = lists.get(id);
  if (list === undefined) lists.set(id, [item]);
  else list.push(item);
}

/** A commit takes the oldest staged item, and a cut the newest. */
export function take<Item>(lists: Lists<Item>, id: string, end: End): Item | undefined {
  const list = lists.get(id);
  if (list?.length === 1) lists.delete(id);
  return end === 'oldest' ? list?.shift() : list?.pop();
}

type Lists<Item> = Map<string, Item[]> | RenewingMap<string, Item[]>;
type End = 'oldest' | 'newest';

function takeItem<Item>(lists: Lists<Item>, id: string, item: Item, end: End): void {
  const taken = take(lists, id, end);
  assert(taken === item, 'changes of a lease are committed, and cut, in order', { lease: id });
}
