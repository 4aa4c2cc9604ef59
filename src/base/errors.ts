/**
 * The closed set of errors that this program answers with. Names and codes: docs/reference/errors.md.
 * An error is a value; it is thrown only where a promise carries it.
 */
const reasons = {
  KEY_EMPTY: 'INVALID_ARGUMENT',
  KEY_TOO_LARGE: 'INVALID_ARGUMENT',
  VALUE_TOO_LARGE: 'INVALID_ARGUMENT',
  REQUEST_TOO_LARGE: 'INVALID_ARGUMENT',
  BAD_REQUEST: 'INVALID_ARGUMENT',
  REQUEST_ID_REUSED: 'INVALID_ARGUMENT',
  KEY_NOT_FOUND: 'NOT_FOUND',
  MEMBER_NOT_FOUND: 'NOT_FOUND',
  ROUTE_NOT_FOUND: 'NOT_FOUND',
  TRACE_NOT_FOUND: 'NOT_FOUND',
  REVISION_NOT_FOUND: 'NOT_FOUND',
  LEASE_NOT_FOUND: 'NOT_FOUND',
  USER_NOT_FOUND: 'NOT_FOUND',
  ROLE_NOT_FOUND: 'NOT_FOUND',
  PERMISSION_NOT_FOUND: 'NOT_FOUND',
  QUOTA_NOT_FOUND: 'NOT_FOUND',
  NO_CHAIN: 'FAILED_PRECONDITION',
  MEMBER_EXISTS: 'FAILED_PRECONDITION',
  LEASE_EXISTS: 'FAILED_PRECONDITION',
  ADDRESS_IN_USE: 'FAILED_PRECONDITION',
  LAST_SERVING: 'FAILED_PRECONDITION',
  LAST_MAJORITY: 'FAILED_PRECONDITION',
  MEMBER_REMOVED: 'FAILED_PRECONDITION',
  MEMBER_BEHIND: 'FAILED_PRECONDITION',
  VERSION_UNKNOWN: 'FAILED_PRECONDITION',
  SESSION_EXPIRED: 'FAILED_PRECONDITION',
  CONDITION_FAILED: 'FAILED_PRECONDITION',
  USER_EXISTS: 'FAILED_PRECONDITION',
  ROLE_EXISTS: 'FAILED_PRECONDITION',
  ROOT_NEEDED: 'FAILED_PRECONDITION',
  AUTH_OFF: 'FAILED_PRECONDITION',
  LOGIN_NEEDED: 'UNAUTHENTICATED',
  LOGIN_FAILED: 'UNAUTHENTICATED',
  TOKEN_INVALID: 'UNAUTHENTICATED',
  TOKEN_EXPIRED: 'UNAUTHENTICATED',
  TOKEN_REVOKED: 'UNAUTHENTICATED',
  NOT_PERMITTED: 'PERMISSION_DENIED',
  STALE_EPOCH: 'ABORTED',
  CANCELLED: 'ABORTED',
  TLS_NEEDED: 'UNAUTHENTICATED',
  TLS_FAILED: 'UNAUTHENTICATED',
  CERTIFICATE_NEEDED: 'UNAUTHENTICATED',
  ROLE_NEEDED: 'PERMISSION_DENIED',
  FOREIGN_PAGE: 'PERMISSION_DENIED',
  OVERLOADED: 'RESOURCE_EXHAUSTED',
  DISK_FULL: 'RESOURCE_EXHAUSTED',
  QUOTA_EXCEEDED: 'RESOURCE_EXHAUSTED',
  NO_LEADER: 'UNAVAILABLE',
  CHANGE_PENDING: 'UNAVAILABLE',
  TRANSFER_FAILED: 'UNAVAILABLE',
  NOT_HEAD: 'UNAVAILABLE',
  NOT_SERVING: 'UNAVAILABLE',
  LEASE_EXPIRED: 'UNAVAILABLE',
  STANDBY: 'UNAVAILABLE',
  SHUTTING_DOWN: 'UNAVAILABLE',
  DEADLINE: 'DEADLINE_EXCEEDED',
  OUTCOME_UNKNOWN: 'DEADLINE_EXCEEDED',
  COMPACTED: 'OUT_OF_RANGE',
  CORRUPT: 'DATA_LOSS',
  COPIES_DIFFER: 'DATA_LOSS',
  INTERNAL: 'INTERNAL',
} as const;

export type Reason = keyof typeof reasons;
export type Status = (typeof reasons)[Reason];

/** gRPC status number of each status. */
export const statusNumber: Readonly<Record<Status, number>> = {
  INVALID_ARGUMENT: 3,
  DEADLINE_EXCEEDED: 4,
  NOT_FOUND: 5,
  PERMISSION_DENIED: 7,
  RESOURCE_EXHAUSTED: 8,
  FAILED_PRECONDITION: 9,
  ABORTED: 10,
  INTERNAL: 13,
  UNAVAILABLE: 14,
  OUT_OF_RANGE: 11,
  DATA_LOSS: 15,
  UNAUTHENTICATED: 16,
};

/** HTTP status of each status; CONDITION_FAILED alone is 412. */
export const httpNumber: Readonly<Record<Status, number>> = {
  INVALID_ARGUMENT: 400,
  DEADLINE_EXCEEDED: 504,
  NOT_FOUND: 404,
  PERMISSION_DENIED: 403,
  RESOURCE_EXHAUSTED: 429,
  FAILED_PRECONDITION: 400,
  ABORTED: 409,
  INTERNAL: 500,
  UNAVAILABLE: 503,
  OUT_OF_RANGE: 400,
  DATA_LOSS: 500,
  UNAUTHENTICATED: 401,
};

export const allReasons = Object.keys(reasons) as readonly Reason[];

export function isReason(text: string): text is Reason {
  return Object.hasOwn(reasons, text);
}

/** The gRPC status that a reason is counted under; '' is OK, and any unknown text is INTERNAL. */
export function reasonStatus(reason: string): Status | 'OK' {
  if (reason === '') return 'OK';
  return isReason(reason) ? reasons[reason] : 'INTERNAL';
}

/** Reasons that only a fault of the program or of a disk causes: here a stack trace is worth its price. */
const faults: ReadonlySet<Reason> = new Set(['INTERNAL', 'CORRUPT']);

/**
 * An operating error. The message says what happened, the limit, and what to do. Only faults carry a stack trace: the other
 * errors are answers, and a stack trace costs more than the rest of a refusal.
 */
export class KeychainError extends Error {
  override readonly name = 'KeychainError';
  readonly reason: Reason;
  readonly metadata: Readonly<Record<string, string>>;

  constructor(
    reason: Reason,
    message: string,
    metadata: Readonly<Record<string, string>> = {},
    cause?: unknown,
  ) {
    const { stackTraceLimit } = Error;
    if (!faults.has(reason)) Error.stackTraceLimit = 0;
    super(message, cause === undefined ? undefined : { cause });
    Error.stackTraceLimit = stackTraceLimit;
    this.reason = reason;
    this.metadata = metadata;
  }

  get status(): Status {
    return reasons[this.reason];
  }

  /** Turns anything that was thrown into a KeychainError. */
  static from(thrown: unknown): KeychainError {
    if (thrown instanceof KeychainError) return thrown;
    const message = thrown instanceof Error ? thrown.message : String(thrown);
    return new KeychainError('INTERNAL', message, {}, thrown);
  }
}

/** One field of a request is wrong. */
export function badRequest(field: string, message: string): KeychainError {
  return new KeychainError('BAD_REQUEST', message, { field });
}

/** A queue is full; no flag raises its limit. @param message names cause, limit and remedy */
export function overloaded(message: string, actual: number, limit: number): KeychainError {
  const metadata = { limit: String(limit), actual: String(actual), flag: '' };
  return new KeychainError('OVERLOADED', message, metadata);
}

/** The cluster was unavailable, or did not answer in time: another try may succeed. */
export function isUnanswered(thrown: unknown): boolean {
  const { status } = KeychainError.from(thrown);
  return status === 'UNAVAILABLE' || status === 'DEADLINE_EXCEEDED';
}

export function isDamage(error: unknown): boolean {
  return KeychainError.from(error).reason === 'CORRUPT';
}

/** Ignores damage, which another reader reports. Any other error is thrown again: the next try may succeed. */
export function leaveDamage(error: unknown): undefined {
  if (!isDamage(error)) throw error;
}

export function tooManyItems(limit: number): KeychainError {
  const message = `the request has more than ${limit} items, which is the limit at this server's memory: send fewer at once`;
  return new KeychainError('REQUEST_TOO_LARGE', message, { limit: String(limit) });
}

/** The token was valid once, or elsewhere, and it has not expired. */
export function isVoidToken(reason: string): boolean {
  return reason === 'TOKEN_INVALID' || reason === 'TOKEN_REVOKED';
}
