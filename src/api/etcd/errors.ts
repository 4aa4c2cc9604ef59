import { status } from '@grpc/grpc-js';
import { KeychainError, type Reason, reasonStatus, statusNumber } from '../../base/errors.js';
import { StatusError } from '../../rpc/method.js';
import type { Channel } from '../../rpc/streams/channel.js';

/** Clients of etcd recognize an error by its text, so these texts are part of the API. Each begins with `etcdserver: `. */
const errors = {
  keyEmpty: [status.INVALID_ARGUMENT, 'key is not provided'],
  keyNotFound: [status.INVALID_ARGUMENT, 'key not found'],
  valueProvided: [status.INVALID_ARGUMENT, 'value is provided'],
  leaseProvided: [status.INVALID_ARGUMENT, 'lease is provided'],
  tooManyOperations: [status.INVALID_ARGUMENT, 'too many operations in txn request'],
  duplicateKey: [status.INVALID_ARGUMENT, 'duplicate key given in txn request'],
  badSort: [status.INVALID_ARGUMENT, 'invalid sort option'],
  tooLarge: [status.INVALID_ARGUMENT, 'request is too large'],
  compacted: [status.OUT_OF_RANGE, 'mvcc: required revision has been compacted'],
  future: [status.OUT_OF_RANGE, 'mvcc: required revision is a future revision'],
  ttlTooLarge: [status.OUT_OF_RANGE, 'too large lease TTL'],
  leaseNotFound: [status.NOT_FOUND, 'requested lease not found'],
  memberNotFound: [status.NOT_FOUND, 'member not found'],
  leaseExists: [status.FAILED_PRECONDITION, 'lease already exists'],
  badMemberUrls: [status.INVALID_ARGUMENT, 'given member URLs are invalid'],
  peerUrlExists: [status.FAILED_PRECONDITION, 'Peer URLs already exists'],
  notLearner: [status.FAILED_PRECONDITION, 'can only promote a learner member'],
  learnerBehind: [
    status.FAILED_PRECONDITION,
    'can only promote a learner member which is in sync with leader',
  ],
  badTransferee: [status.FAILED_PRECONDITION, 'bad leader transferee'],
  noRootUser: [status.FAILED_PRECONDITION, 'root user does not exist'],
  authOff: [status.FAILED_PRECONDITION, 'authentication is not enabled'],
  rootWithoutRole: [status.FAILED_PRECONDITION, 'root user does not have root role'],
  userExists: [status.FAILED_PRECONDITION, 'user name already exists'],
  noUser: [status.FAILED_PRECONDITION, 'user name not found'],
  roleExists: [status.FAILED_PRECONDITION, 'role name already exists'],
  noRole: [status.FAILED_PRECONDITION, 'role name not found'],
  roleNotGranted: [status.FAILED_PRECONDITION, 'role is not granted to the user'],
  permissionNotGranted: [status.FAILED_PRECONDITION, 'permission is not granted to the role'],
  userEmpty: [status.INVALID_ARGUMENT, 'user name is empty'],
  roleEmpty: [status.INVALID_ARGUMENT, 'role name is empty'],
  permissionMissing: [status.INVALID_ARGUMENT, 'permission not given'],
  authMisuse: [status.INVALID_ARGUMENT, 'invalid auth management'],
  loginFailed: [status.INVALID_ARGUMENT, 'authentication failed, invalid user ID or password'],
  badToken: [status.UNAUTHENTICATED, 'invalid auth token'],
  denied: [status.PERMISSION_DENIED, 'permission denied'],
  diskFull: [status.RESOURCE_EXHAUSTED, 'mvcc: database space exceeded'],
  overloaded: [status.RESOURCE_EXHAUSTED, 'too many requests'],
  noLeader: [status.UNAVAILABLE, 'no leader'],
  stopped: [status.UNAVAILABLE, 'server stopped'],
  timedOut: [status.UNAVAILABLE, 'request timed out'],
  corrupt: [status.DATA_LOSS, 'corrupt cluster'],
} as const satisfies Readonly<Record<string, readonly [status, string]>>;

export type EtcdErrorName = keyof typeof errors;

/** Reasons that have a text of their own in etcd. */
const namesByReason: Partial<Record<Reason, EtcdErrorName>> = {
  KEY_EMPTY: 'keyEmpty',
  // Of a put that keeps a value or a lease.
  KEY_NOT_FOUND: 'keyNotFound',
  // etcd has no operation that can't be applied. So the changes or the answer need too much room.
  CONDITION_FAILED: 'tooLarge',
  KEY_TOO_LARGE: 'tooLarge',
  VALUE_TOO_LARGE: 'tooLarge',
  REQUEST_TOO_LARGE: 'tooLarge',
  LEASE_NOT_FOUND: 'leaseNotFound',
  MEMBER_NOT_FOUND: 'memberNotFound',
  LEASE_EXISTS: 'leaseExists',
  COMPACTED: 'compacted',
  REVISION_NOT_FOUND: 'future',
  DISK_FULL: 'diskFull',
  OVERLOADED: 'overloaded',
  SHUTTING_DOWN: 'stopped',
  DEADLINE: 'timedOut',
  OUTCOME_UNKNOWN: 'timedOut',
  CORRUPT: 'corrupt',
  USER_EXISTS: 'userExists',
  USER_NOT_FOUND: 'noUser',
  ROLE_EXISTS: 'roleExists',
  PERMISSION_NOT_FOUND: 'permissionNotGranted',
  AUTH_OFF: 'authOff',
  LOGIN_NEEDED: 'userEmpty',
  LOGIN_FAILED: 'loginFailed',
  TOKEN_INVALID: 'badToken',
  TOKEN_EXPIRED: 'badToken',
  TOKEN_REVOKED: 'badToken',
  NOT_PERMITTED: 'denied',
};

/** An error with the code and the text that etcd would send. */
export class EtcdError extends StatusError {
  override readonly name = 'EtcdError';
}

export function etcdError(name: EtcdErrorName): EtcdError {
  const [code, text] = errors[name];
  return new EtcdError(code, `etcdserver: ${text}`);
}

/** Turns anything that was thrown into an error that clients of etcd understand. */
export function toEtcdError(thrown: unknown): EtcdError {
  if (thrown instanceof EtcdError) return thrown;
  const error = KeychainError.from(thrown);
  if (error.reason === 'CORRUPT' && 'remedy' in error.metadata) return explained('corrupt', error);
  if (error.reason === 'QUOTA_EXCEEDED') return explained('diskFull', error);
  const name = namesByReason[error.reason] ?? nameOfMissing(error);
  if (name !== undefined) return etcdError(name);
  const kind = reasonStatus(error.reason);
  if (kind === 'UNAVAILABLE' && error.reason !== 'STANDBY') return etcdError('noLeader');
  const code = kind === 'OK' ? status.UNKNOWN : statusNumber[kind];
  return new EtcdError(code, `etcdserver: ${error.message}`);
}

/** etcd's text, followed by ours. */
function explained(name: EtcdErrorName, error: KeychainError): EtcdError {
  const { code, message } = etcdError(name);
  return new EtcdError(code, `${message}: ${error.message}`);
}

/** Reasons for which etcd has several texts. */
function nameOfMissing({ reason, metadata }: KeychainError): EtcdErrorName | undefined {
  if (reason === 'ROLE_NOT_FOUND') return 'user' in metadata ? 'roleNotGranted' : 'noRole';
  if (reason !== 'ROOT_NEEDED') return undefined;
  const { lacks } = metadata;
  if (lacks === undefined) return 'authMisuse';
  return lacks === 'user' ? 'noRootUser' : 'rootWithoutRole';
}

/** Ends a stream with the same error. A channel takes only errors of ours, and gRPC sends the status of their cause. */
export function failStream(channel: Pick<Channel<never>, 'close'>, thrown: unknown): void {
  const error = toEtcdError(thrown);
  const reason = error.code === status.UNAVAILABLE ? 'NOT_SERVING' : reasonOf(thrown);
  channel.close(error.message, new KeychainError(reason, error.message, {}, error));
}

/**
 * etcd's clients resume a watch or a keepalive only if its stream ends with UNAVAILABLE, and not with the text "no leader". So every
 * end is such a one, except in these cases. (`LeaderCheck` also ends for good the streams that require a leader.)
 */
const finalCodes: readonly status[] = [
  // The same request would fail again.
  status.INVALID_ARGUMENT,
  status.PERMISSION_DENIED,
  // A request of the stream had no valid token: clients log in again when they see this code.
  status.UNAUTHENTICATED,
];

/** The error that ends a stream which clients resume. */
export function endOfResumable(thrown: unknown): EtcdError {
  const error = toEtcdError(thrown);
  if (finalCodes.includes(error.code)) return error;
  if (error.message === etcdError('noLeader').message) return etcdError('timedOut');
  const isOwn = thrown instanceof KeychainError && error.code !== status.UNAVAILABLE;
  return resumedAfter(isOwn ? { message: `etcdserver: ${thrown.message}` } : error);
}

/** Ends a stream that clients resume. A final error goes on as it came, because the HTTP gateway needs its reason. */
export function failResumable(channel: Pick<Channel<never>, 'close'>, thrown: unknown): void {
  const end = endOfResumable(thrown);
  failStream(channel, finalCodes.includes(end.code) ? thrown : end);
}

/** The same text, with the code after which clients try again. */
export function resumedAfter({ message }: Pick<Error, 'message'>): EtcdError {
  return new EtcdError(status.UNAVAILABLE, message);
}

export function reasonOf(thrown: unknown): Reason {
  return KeychainError.from(thrown).reason;
}

export function isAboutUser(thrown: unknown): boolean {
  const kind = KeychainError.from(thrown).status;
  return kind === 'PERMISSION_DENIED' || kind === 'UNAUTHENTICATED';
}

/** The name of a code in Go: DeadlineExceeded. */
export function goName(code: status): string {
  if (code === status.OK) return 'OK';
  if (code === status.CANCELLED) return 'Canceled';
  return status[code].replace(/([A-Z])([A-Z]*)_?/g, (_, first, rest) => first + rest.toLowerCase());
}

/** The reason that clients read when they may not watch. They compare the whole text. */
export function refusalText(thrown: unknown): string {
  const { code, message } = toEtcdError(thrown);
  return `rpc error: code = ${goName(code)} desc = ${message}`;
}
