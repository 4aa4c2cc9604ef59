import { toMapKey } from '../../../base/bytes.js';
import type { AskedWrite } from '../../../model/operations/operation.js';
import { type LogRecord, writesOf } from '../../../model/operations/records.js';
import type { Leases } from '../../ledger/ledger.js';
import { keyLeaseGraceMs } from '../limits.js';

/*
 * Key leases (R25): a write with a TTL grants a lease for its one key. When the key is replaced or deleted, the lease would stay for
 * the rest of its TTL, so leases would grow with writes. The head ends such a lease early, and only while it has no key, committed or
 * staged. So this never deletes or prolongs a key.
 *
 * A program may read the lease of a key, and use it. A lease that gets a keepalive or a second key becomes an ordinary one. And a
 * program that revokes the lease just after it has replaced or deleted the key still finds it: there is a grace period.
 *
 * Only the head knows which leases are key leases. For the next head they are ordinary ones, and end with their TTL.
 */

interface KeyLease {
  /** Absent: no write has named the lease yet. */
  readonly key?: string;
  /** Serving time at which the head first saw it without its key. */
  readonly emptySince?: number;
}

export interface KeyLeases {
  readonly byId: Map<string, KeyLease>;
  /** The two newest leases of each key, oldest first. */
  readonly byKey: Map<string, readonly string[]>;
  /** Leases whose key has had two newer ones. They get no grace period. */
  readonly outdated: Set<string>;
}

export function noKeyLeases(): KeyLeases {
  return { byId: new Map(), byKey: new Map(), outdated: new Set() };
}

/**
 * Call this for each write that the head puts into its log.
 * @param attached called with a key lease that gets its key
 */
export function noteWrite(
  all: KeyLeases,
  asked: AskedWrite,
  record: LogRecord,
  attached: (id: string) => void,
): void {
  if (record.$case === 'leaseGranted') {
    forgetKeyLease(all, record.value.id);
    if (asked.$case === 'grantLease' && asked.value.forOneKey) all.byId.set(record.value.id, {});
  }
  if (all.byId.size === 0) return;
  for (const write of writesOf(record)) {
    const { lease: id } = write;
    const lease = id === undefined ? undefined : all.byId.get(id);
    if (id === undefined || lease === undefined) continue;
    const key = toMapKey(write.key);
    if (lease.key !== undefined && lease.key !== key) {
      forgetKeyLease(all, id);
      continue;
    }
    const ids = [...(all.byKey.get(key) ?? []).filter((other) => other !== id), id];
    for (const older of ids.splice(0, ids.length - 2)) all.outdated.add(older);
    all.outdated.delete(id);
    all.byKey.set(key, ids);
    all.byId.set(id, { key });
    if (lease.key === undefined) attached(id);
  }
}

/** The lease has ended, or is an ordinary one from now on. */
export function forgetKeyLease(all: KeyLeases, id: string): void {
  const key = all.byId.get(id)?.key;
  all.byId.delete(id);
  all.outdated.delete(id);
  if (key === undefined) return;
  const others = all.byKey.get(key)?.filter((other) => other !== id) ?? [];
  if (others.length > 0) all.byKey.set(key, others);
  else all.byKey.delete(key);
}

/** Marks the leases whose grace period is over as outdated, and forgets those that have ended. */
export function sweepKeyLeases(all: KeyLeases, leases: Leases, servingTime: number): void {
  for (const [id, { key, emptySince }] of all.byId) {
    if (leases.staged.has(id)) continue;
    if (!leases.granted.has(id)) forgetKeyLease(all, id);
    else if (key === undefined || !isUnused(leases, id)) continue;
    else if (emptySince === undefined) all.byId.set(id, { key, emptySince: servingTime });
    else if (servingTime - emptySince >= keyLeaseGraceMs) all.outdated.add(id);
  }
}

/** The lease has no key, neither committed nor staged, and no staged change. */
export function isUnused({ granted, staged, bytes }: Leases, id: string): boolean {
  return granted.has(id) && !staged.has(id) && !bytes.has(id);
}
