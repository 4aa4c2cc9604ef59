import type { Reason } from '../../base/errors.js';

/** A write changes something, so that running it twice, or not knowing whether it ran, matters. */
export type OperationKind = 'read' | 'write';

/** How one attempt ended, or seems to have ended: after `timedOut` an answer may still come. */
export type AttemptOutcome =
  /** The operation's own answer, e.g. a value, or a revision. */
  | { readonly type: 'answered' }
  | { readonly type: 'refused'; readonly reason: Reason }
  /** The operation never left this process. */
  | { readonly type: 'unsent' }
  /** The link was lost after the operation was sent. */
  | { readonly type: 'lost' }
  | { readonly type: 'timedOut' };

/** What to do after an attempt. */
export type Verdict =
  /** Hand the attempt's answer or refusal to the caller. */
  | { readonly type: 'settle' }
  /** Try again, after `afterMs` or when the view or a link changes: a read elsewhere, a write at the head. */
  | { readonly type: 'retry'; readonly afterMs: number }
  /** Nothing was applied, and never will be under this request id: run the write under a new client id, if it is ours. */
  | { readonly type: 'renew' }
  | { readonly type: 'giveUp'; readonly reason: Reason };

/** The attempts of one operation so far. Changed by `begin`, `end` and `resolve` alone. */
export interface AttemptHistory {
  readonly kind: OperationKind;
  /** Milliseconds that the first attempt may take; every further attempt may take twice as long as the one before. */
  readonly firstMs: number;
  /** Attempts begun. */
  begun: number;
  /**
   * Attempts of a write that were sent and not refused with certainty: in flight, lost or timed out. While this number
   * isn't 0, the write may have been applied, no matter how other attempts were answered.
   */
  unresolved: number;
  /** The newest refusal that applied nothing: the caller gets this reason when the time is up. */
  refusal: Reason | undefined;
  /** Answers that show a fault of the server. */
  faults: number;
}

/** Whether a refused attempt may have been applied, and whether another attempt may succeed. */
interface Meaning {
  readonly retry: boolean;
  /**
   * `nothing`: this attempt was not applied. `unknown`: it may have been applied. `outcome`: the refusal is the recorded
   * outcome of the request (R12), as good as an answer.
   */
  readonly applied: 'nothing' | 'unknown' | 'outcome';
}

const final: Meaning = { retry: false, applied: 'nothing' };
const again: Meaning = { retry: true, applied: 'nothing' };
const recorded: Meaning = { retry: false, applied: 'outcome' };
const doubtful: Meaning = { retry: true, applied: 'unknown' };

/** One row for every reason, so that a new reason can't be forgotten. */
export const meanings: Readonly<Record<Reason, Meaning>> = {
  KEY_EMPTY: final,
  KEY_TOO_LARGE: final,
  VALUE_TOO_LARGE: final,
  REQUEST_TOO_LARGE: final,
  BAD_REQUEST: final,
  REQUEST_ID_REUSED: final,
  KEY_NOT_FOUND: final,
  MEMBER_NOT_FOUND: final,
  ROUTE_NOT_FOUND: final,
  TRACE_NOT_FOUND: final,
  REVISION_NOT_FOUND: final,
  COMPACTED: final,
  NO_CHAIN: final,
  MEMBER_EXISTS: final,
  ADDRESS_IN_USE: final,
  LAST_SERVING: final,
  LAST_MAJORITY: final,
  MEMBER_REMOVED: final,
  MEMBER_BEHIND: final,
  // Another server may know this version: servers differ while the cluster is upgraded.
  VERSION_UNKNOWN: again,
  SESSION_EXPIRED: final,
  CONDITION_FAILED: recorded,
  LEASE_NOT_FOUND: recorded,
  LEASE_EXISTS: recorded,
  TLS_NEEDED: final,
  // Another server may have a good certificate.
  TLS_FAILED: again,
  CERTIFICATE_NEEDED: final,
  ROLE_NEEDED: final,
  FOREIGN_PAGE: final,
  USER_NOT_FOUND: recorded,
  ROLE_NOT_FOUND: recorded,
  PERMISSION_NOT_FOUND: recorded,
  QUOTA_NOT_FOUND: recorded,
  USER_EXISTS: recorded,
  ROLE_EXISTS: recorded,
  ROOT_NEEDED: recorded,
  AUTH_OFF: final,
  LOGIN_NEEDED: final,
  LOGIN_FAILED: final,
  TOKEN_INVALID: final,
  TOKEN_EXPIRED: final,
  TOKEN_REVOKED: final,
  NOT_PERMITTED: final,
  CANCELLED: final,
  STALE_EPOCH: again,
  OVERLOADED: again,
  NO_LEADER: again,
  CHANGE_PENDING: again,
  TRANSFER_FAILED: final,
  NOT_HEAD: again,
  NOT_SERVING: again,
  LEASE_EXPIRED: again,
  SHUTTING_DOWN: again,
  DEADLINE: again,
  OUTCOME_UNKNOWN: doubtful,
  DISK_FULL: final,
  QUOTA_EXCEEDED: final,
  STANDBY: final,
  COPIES_DIFFER: final,
  CORRUPT: doubtful,
  INTERNAL: doubtful,
};

/** Milliseconds that the first attempt may take. */
export const readAttemptMs = 400;
export const writeAttemptMs = 1_500;
/** A range has up to 10,000 keys, and its count takes about a second for each million. */
const longReadAttemptMs = 3_000;
/** Milliseconds before a retry after the first refusal; doubles up to the longest. */
export const backoffMsFirst = 10;
export const backoffMsLongest = 320;
/** Retries of an operation before the first wait: another node may have the answer at once. */
const eagerRetries = 2;
/** Attempts that may end in a fault of the server before the caller is told. */
export const faultsMax = 4;
/** A doubling stops here, so that shifts stay numbers. */
const doublingsMax = 10;

/** @param isLong the operation reads many keys */
export function attemptHistory(kind: OperationKind, isLong = false): AttemptHistory {
  const ofRead = isLong ? longReadAttemptMs : readAttemptMs;
  const firstMs = kind === 'read' ? ofRead : writeAttemptMs;
  return { kind, firstMs, begun: 0, unresolved: 0, refusal: undefined, faults: 0 };
}

/** An attempt is sent. */
export function begin(history: AttemptHistory): void {
  history.begun += 1;
  if (history.kind === 'write') history.unresolved += 1;
}

/** Milliseconds that the attempt just begun may take. */
export function attemptTimeoutMs(history: AttemptHistory, remainingMs: number): number {
  const doublings = Math.min(Math.max(history.begun - 1, 0), doublingsMax);
  return Math.max(0, Math.min(history.firstMs * 2 ** doublings, remainingMs));
}

/**
 * An attempt ended. An attempt that timed out or was abandoned may end once more, by a late answer: call this function
 * for the late answer too.
 */
export function end(history: AttemptHistory, outcome: AttemptOutcome): void {
  if (outcome.type === 'refused') {
    const { applied } = meanings[outcome.reason];
    if (applied === 'nothing') history.refusal = outcome.reason;
    if (applied !== 'unknown') resolve(history);
    if (isFault(outcome.reason)) history.faults += 1;
  } else if (outcome.type === 'answered' || outcome.type === 'unsent') {
    resolve(history);
  }
}

function resolve(history: AttemptHistory): void {
  if (history.unresolved > 0) history.unresolved -= 1;
}

/** May the write have been applied, as far as is known? */
export function mayBeApplied(history: AttemptHistory): boolean {
  return history.unresolved > 0;
}

/** Decides what to do next, after `end` was called with this outcome. `remainingMs`: time until the caller's deadline. */
export function judge(
  history: AttemptHistory,
  outcome: AttemptOutcome,
  remainingMs: number,
): Verdict {
  if (outcome.type === 'answered') return { type: 'settle' };
  if (outcome.type === 'refused') {
    const { retry, applied } = meanings[outcome.reason];
    if (applied === 'outcome') return { type: 'settle' };
    if (!retry) {
      if (mayBeApplied(history)) return { type: 'giveUp', reason: 'OUTCOME_UNKNOWN' };
      return isIdSpent(outcome.reason) ? { type: 'renew' } : { type: 'settle' };
    }
    if (isFault(outcome.reason) && history.faults >= faultsMax) {
      if (!mayBeApplied(history)) return { type: 'settle' };
      return { type: 'giveUp', reason: 'OUTCOME_UNKNOWN' };
    }
  }
  if (remainingMs <= 0) return { type: 'giveUp', reason: reasonAtDeadline(history) };
  return { type: 'retry', afterMs: backoffMs(history, outcome) };
}

/** The reason that the caller gets when the time is up. */
export function reasonAtDeadline(history: AttemptHistory): Reason {
  if (mayBeApplied(history)) return 'OUTCOME_UNKNOWN';
  return history.refusal ?? 'DEADLINE';
}

function backoffMs(history: AttemptHistory, outcome: AttemptOutcome): number {
  if (outcome.type === 'timedOut') return 0;
  const eager = outcome.type === 'refused' && outcome.reason === 'OVERLOADED' ? 0 : eagerRetries;
  const waits = history.begun - eager;
  if (waits <= 0 && history.kind === 'read') return 0;
  const doublings = Math.min(Math.max(waits - 1, 0), doublingsMax);
  return Math.min(backoffMsFirst * 2 ** doublings, backoffMsLongest);
}

/** No write will ever run under this request id. */
function isIdSpent(reason: Reason): boolean {
  return reason === 'SESSION_EXPIRED' || reason === 'REQUEST_ID_REUSED';
}

function isFault(reason: Reason): boolean {
  return reason === 'CORRUPT' || reason === 'INTERNAL';
}
