import { fromMapKey } from '../../../base/bytes.js';
import { promiseMs } from '../../../base/timing.js';
import type { LeaseStatus } from '../../../gen/keychaindb/v1/kv.js';
import type { LeaseCheckpoint } from '../../../gen/keychaindb/v1/log.js';
import { isStandby } from '../../../model/auth/users.js';
import type { AskedWrite } from '../../../model/operations/operation.js';
import { type LogRecord, writesOf } from '../../../model/operations/records.js';
import { deletionsOf } from '../../ledger/leases.js';
import type { Lease, Ledger } from '../../ledger/ledger.js';
import { hasDoubts, partOfLease, whyInDoubt } from '../divergence/doubts.js';
import {
  blockBytesMax,
  checkpointMsMax,
  checkpointMsMin,
  checkpointsInEntryMax,
  leaseKeyBytesMax,
  leaseLookMs,
  leasesInBlockMax,
  leasesMax,
  outdatedLeasesInBlockMax,
  parkedReadsMax,
  shortTtlSecondsMax,
} from '../limits.js';
import type { LeaseRequest, Refusal } from '../messages.js';
import { askTail } from '../reads/read.js';
import { hasReadLease } from '../reads/read-lease.js';
import { newestCommittable } from '../reads/replica-reads.js';
import type { LeaseTime, NodeState, WaitingRead } from '../state.js';
import { notHead, type Turn, viewAsHead } from '../turn.js';
import { appendOwn } from '../writes/own-entry.js';
import { whyNotPermitted, whyStandby } from '../writes/permission.js';
import { forgetKeyLease, isUnused, noteWrite, sweepKeyLeases } from './key-leases.js';

/*
 * Clients' leases (R25, R26). Only the head knows when a lease ends: it keeps the times in memory, by its monotonic clock. So a
 * keepalive writes nothing. The entry that ends a lease names the keys that go with it.
 *
 * While the head can't answer keepalives, it ends no lease either, and that time does not count.
 *
 * A new head can't know when the last keepalive came. So that a lease ends however often the head changes, the head writes the
 * remaining time of a silent lease to the log, and the next head counts from this checkpoint. A keepalive makes the checkpoint too
 * short, so it is answered only after an entry that clears the checkpoint is committed. A lease that is renewed within half of its
 * TTL gets no checkpoint, except just after a change of the head.
 */

type Waiting = WaitingRead<LeaseRequest>;

export function onLeasesAsked(turn: Turn, asked: readonly LeaseRequest[], now: number): void {
  const { waiting, nextNonce: firstNonce } = turn.state;
  for (const read of asked) {
    const left = advance(turn, { read, through: undefined, firstNonce, askedTail: false }, now);
    if (left === undefined) continue;
    if (waiting.leases.length < parkedReadsMax) waiting.leases.push(left);
    else turn.refuse(read.token, tooMany);
  }
  askTail(turn, now);
}

const tooMany: Refusal = {
  reason: 'OVERLOADED',
  message: `${parkedReadsMax} reads wait at the head`,
};

/** Answers the requests that need not wait any longer. */
export function answerLeases(turn: Turn, now: number): void {
  const { waiting } = turn.state;
  if (waiting.leases.length === 0) return;
  const asked = waiting.leases;
  waiting.leases = [];
  for (const each of asked) {
    const left = each.read.deadline > now ? advance(turn, each, now) : undefined;
    if (left !== undefined) waiting.leases.push(left);
  }
}

/**
 * Answers or refuses a request. Returns it if it has to wait. Another server may have acknowledged a staged entry (R15), so the request
 * waits like the read of a whole state (R20).
 */
function advance(turn: Turn, waiting: Waiting, now: number): Waiting | undefined {
  const { state } = turn;
  const { read: request, through = newestCommittable(state, now) } = waiting;
  const { watermark, last } = state.ledger;
  const isBehind = through === undefined || watermark.index < Math.min(through, last.index);
  if (isBehind && viewAsHead(state) !== undefined) renewWhileWaiting(state, request, now);
  else if (isAnswered(turn, request, now)) return undefined;
  return { ...waiting, through };
}

/** A lease must not run out while its keepalive waits for the tail. */
function renewWhileWaiting(state: NodeState, { read, claim }: LeaseRequest, now: number): void {
  const lease = read.renews ? state.ledger.leases.granted.get(read.id ?? '') : undefined;
  if (lease === undefined || !knowsLeases(state, now)) return;
  if (whyNotPermitted(state, claim) === undefined) count(state, lease, now, 'renewed');
}

function isAnswered(turn: Turn, request: LeaseRequest, now: number): boolean {
  const { state } = turn;
  const { token, read, claim } = request;
  const isHead = viewAsHead(state) !== undefined;
  if (isHead && !knowsLeases(state, now)) return false;
  const refusal = isHead
    ? (whyNotPermitted(state, claim, read.withKeys) ??
      whyLeaseInDoubt(state, read.id) ??
      (read.renews ? whyStandby(state.ledger) : undefined))
    : notHead(state);
  if (refusal !== undefined) {
    turn.refuse(token, refusal);
    return true;
  }
  const { granted, staged } = state.ledger.leases;
  const { id } = read;
  if (id === undefined) {
    const leases = Array.from(granted, ([each, lease]) => statusOf(state, each, lease, now));
    turn.effect({ type: 'showLeases', request, leases, keys: [] });
    return true;
  }
  // If the lease is about to end, a client must not be told that it lasts. But the entry may still be cut. The same holds
  // for a checkpoint.
  if (staged.has(id)) return false;
  const lease = granted.get(id);
  if (lease === undefined) {
    const message = `there is no lease ${id}: it has ended, or never began`;
    turn.refuse(token, { reason: 'LEASE_NOT_FOUND', message });
    return true;
  }
  if (read.renews) {
    forgetKeyLease(state.leaseTimes.keyLeases, id);
    count(state, lease, now, 'renewed');
    // The next tick clears the checkpoint.
    if (lease.checkpointMs !== undefined) return false;
  }
  const keys = read.withKeys ? Array.from(lease.keys, fromMapKey) : [];
  turn.effect({ type: 'showLeases', request, leases: [statusOf(state, id, lease, now)], keys });
  return true;
}

/** @param id undefined: all leases */
function whyLeaseInDoubt(state: NodeState, id: string | undefined): Refusal | undefined {
  return hasDoubts(state) ? whyInDoubt(state, partOfLease(id)) : undefined;
}

/**
 * Is it certain that no other head answers keepalives, or ends leases? The promises tell that this node was not removed. A commit
 * in this epoch tells that all members have left the epoch before, in which another node may have been the head (R26).
 */
function knowsLeases(state: NodeState, now: number): boolean {
  return hasReadLease(state, now) && state.ledger.watermark.generation === state.active?.epoch;
}

/** The head counts longer: the client's clock may be slower. */
function lastsMs({ timing }: NodeState, { ttlSeconds }: Lease): number {
  return promiseMs(ttlSeconds * 1_000, timing.drift);
}

function servingTime({ leaseTimes }: NodeState, now: number): number {
  return now - leaseTimes.stalledMs;
}

/**
 * Begins to count the time of a lease. A checkpoint has the margin for drift in it already. A lease that is taken over gets its next
 * checkpoint soon: this head may not last either.
 */
function count(state: NodeState, lease: Lease, now: number, why: 'renewed' | 'seen'): LeaseTime {
  const { leaseTimes } = state;
  const since = servingTime(state, now);
  const wholeMs = lastsMs(state, lease);
  const leftMs = why === 'renewed' ? wholeMs : (lease.checkpointMs ?? wholeMs);
  const isTakenOver = why === 'seen' && !leaseTimes.hasTakenOver;
  const silenceMs = isTakenOver ? checkpointMsMin : Math.min(wholeMs / 2, checkpointMsMax);
  const time = { since, end: since + leftMs, checkpointAt: since + silenceMs };
  leaseTimes.ends.set(lease, time);
  return time;
}

function statusOf(state: NodeState, id: string, lease: Lease, now: number): LeaseStatus {
  const { ttlSeconds, keys } = lease;
  const time = state.leaseTimes.ends.get(lease) ?? count(state, lease, now, 'seen');
  const leftMs = time.end - servingTime(state, now);
  const shownMs = Math.round(Math.max(0, Math.min(leftMs, ttlSeconds * 1_000)));
  return { id, ttlSeconds, leftMs: shownMs, keyCount: keys.size };
}

/** Answers the keepalives that waited, then ends and checkpoints leases. Called at every tick. */
export function tickLeases(turn: Turn, now: number, wall: number): void {
  const { state } = turn;
  const { ledger, leaseTimes } = state;
  const active = viewAsHead(state);
  const isServing = knowsLeases(state, now);
  if (!isServing) leaseTimes.stalledMs += Math.max(0, now - leaseTimes.tickedAt);
  leaseTimes.tickedAt = now;
  const isFrozen = freezeInStandby(state);
  answerLeases(turn, now);
  if (active === undefined) return;
  if (ledger.leases.granted.size === 0 && state.waiting.leases.length === 0) {
    leaseTimes.hasTakenOver ||= ledger.leases.staged.size === 0;
    leaseTimes.isExpiryNear = false;
    sweepKeyLeases(leaseTimes.keyLeases, ledger.leases, servingTime(state, now));
    return;
  }
  if (ledger.last.generation !== active.epoch) {
    // Leases wait for the first commit in this epoch, and perhaps no client writes.
    appendOwn(turn, active, [{ $case: 'nothing', value: {} }], wall);
  }
  if (!isServing) return;
  if (isFrozen) return;
  const checkpoint = (leases: readonly LeaseCheckpoint[]): void => {
    const record = { $case: 'leasesCheckpointed', value: { leases } } as const;
    if (leases.length > 0) appendOwn(turn, active, [record], wall);
  };
  checkpoint(findCleared(state));
  endOutdatedLeases(turn, now, wall);
  if (now < leaseTimes.lookAt) return;
  sweepKeyLeases(leaseTimes.keyLeases, ledger.leases, servingTime(state, now));
  const { ended, checkpoints, shortestMs } = findDue(state, now);
  const regularLook = Math.max(leaseTimes.lookAt + leaseLookMs, now);
  leaseTimes.lookAt = Math.min(regularLook, now + shortestMs);
  leaseTimes.isExpiryNear = shortestMs < 2 * leaseLookMs;
  leaseTimes.hasTakenOver = true;
  state.counters.leasesExpired += ended.length;
  if (ended.length > 0) appendOwn(turn, active, ended, wall);
  checkpoint(checkpoints);
}

/** The head has decided a write. The TTL of a key counts from its put, however long ago its lease was granted. */
export function noteLeasesOf(
  state: NodeState,
  asked: AskedWrite,
  record: LogRecord,
  now: number,
): void {
  noteWrite(state.leaseTimes.keyLeases, asked, record, (id) => {
    const lease = state.ledger.leases.granted.get(id);
    if (lease !== undefined) count(state, lease, now, 'renewed');
  });
}

/** Ends the key leases that no key needs any more. */
export function endOutdatedLeases(turn: Turn, now: number, wall: number): void {
  const { state } = turn;
  const { ledger, leaseTimes } = state;
  const { keyLeases } = leaseTimes;
  if (keyLeases.outdated.size === 0) return;
  const active = viewAsHead(state);
  if (active === undefined || !knowsLeases(state, now) || isStandby(ledger.users)) return;
  const ended: LogRecord[] = [];
  for (const id of keyLeases.outdated) {
    if (!isUnused(ledger.leases, id) || whyLeaseInDoubt(state, id) !== undefined) continue;
    forgetKeyLease(keyLeases, id);
    ended.push(expiryOf(ledger, id));
    if (ended.length === outdatedLeasesInBlockMax) break;
  }
  if (ended.length > 0) appendOwn(turn, active, ended, wall);
}

function expiryOf(ledger: Ledger, id: string): LogRecord {
  const keys = deletionsOf(ledger, id);
  return { $case: 'leaseEnded', value: { id, expired: true, keys, fingerprint: 0 } };
}

/** M2: a standby ends no lease, and each lease has its whole TTL from the commit that opens the cluster. True: leases don't age now. */
function freezeInStandby({ ledger, leaseTimes }: NodeState): boolean {
  const { users, committedUsers } = ledger;
  const isFrozen =
    isStandby(committedUsers) || users.standby?.term !== committedUsers.standby?.term;
  if (isFrozen || leaseTimes.standbyTerm !== users.standby?.term) {
    leaseTimes.ends = new WeakMap();
    leaseTimes.standbyTerm = committedUsers.standby?.term;
  }
  return isFrozen;
}

/** Finds the checkpoints that keepalives wait for. */
function findCleared({ waiting, ledger }: NodeState): readonly LeaseCheckpoint[] {
  const { granted, staged } = ledger.leases;
  const ids = new Set<string>();
  for (const { read: request } of waiting.leases) {
    const { id, renews } = request.read;
    if (!renews || id === undefined || staged.has(id)) continue;
    if (granted.get(id)?.checkpointMs !== undefined) ids.add(id);
  }
  return Array.from(ids, (id) => ({ id }));
}

interface Due {
  readonly ended: readonly LogRecord[];
  readonly checkpoints: readonly LeaseCheckpoint[];
  /** The time until the next key with a short TTL expires. */
  readonly shortestMs: number;
}

/** Finds leases that have run out, and those that need a checkpoint: as many of each as fit into a block. */
function findDue(state: NodeState, now: number): Due {
  const { ledger, leaseTimes } = state;
  const { granted, staged, bytes } = ledger.leases;
  const served = servingTime(state, now);
  const ended: LogRecord[] = [];
  const checkpoints: LeaseCheckpoint[] = [];
  let size = 0;
  let shortestMs = Number.POSITIVE_INFINITY;
  for (const [id, lease] of granted) {
    const { since, end, checkpointAt } =
      leaseTimes.ends.get(lease) ?? count(state, lease, now, 'seen');
    if (lease.ttlSeconds <= shortTtlSecondsMax && leaseTimes.keyLeases.byId.has(id))
      shortestMs = Math.min(shortestMs, Math.max(0, end - served));
    if (Math.min(end, checkpointAt) > served || staged.has(id)) continue;
    if (whyLeaseInDoubt(state, id) !== undefined) {
      // Its keepalives are refused, and the list of its keys may be wrong (R18).
      count(state, lease, now, 'renewed');
      continue;
    }
    if (end > served) {
      if (checkpoints.length >= checkpointsInEntryMax) continue;
      checkpoints.push({ id, leftMs: Math.ceil(end - served) });
      // A change of the head loses at most a fifth of the silence so far.
      const nextMs = Math.min(Math.max((served - since) / 4, checkpointMsMin), checkpointMsMax);
      leaseTimes.ends.set(lease, { since, end, checkpointAt: served + nextMs });
    } else if (ended.length < leasesInBlockMax && size < blockBytesMax) {
      ended.push(expiryOf(ledger, id));
      size += bytes.get(id) ?? 0;
    }
  }
  return { ended, checkpoints, shortestMs };
}

/** Says why there is no room for this lease, or for these keys of leases. */
export function whyNoRoom({ leases }: Ledger, record: LogRecord): Refusal | undefined {
  if (record.$case === 'leaseGranted' && leases.granted.size >= leasesMax) {
    const message = `there are ${leases.granted.size} leases: at most ${leasesMax}`;
    return { reason: 'OVERLOADED', message };
  }
  if (leases.bytes.size === 0) return undefined;
  const full = writesOf(record).find(({ lease }) => {
    return lease !== undefined && (leases.bytes.get(lease) ?? 0) >= leaseKeyBytesMax;
  });
  if (full === undefined) return undefined;
  const message = `the keys of lease ${full.lease} have more than ${leaseKeyBytesMax} bytes: take another lease; nothing was applied`;
  return { reason: 'REQUEST_TOO_LARGE', message };
}
