import { allReasons, KeychainError, type Reason, statusNumber } from '../../src/base/errors.js';
import { exitCodeOf, exitCodes } from '../../src/base/exit-codes.js';
import { httpStatusOf } from '../../src/net/http/route.js';
import { code, page, table } from './markdown.js';

const meanings: Readonly<Record<Reason, string>> = {
  KEY_EMPTY: 'The key has no bytes.',
  KEY_TOO_LARGE: 'The key is longer than `--key-bytes-max`. Raise that flag on all servers.',
  VALUE_TOO_LARGE:
    'The value is larger than `--value-bytes-max`. Raise that flag on all servers, or split the value.',
  REQUEST_TOO_LARGE: 'The request exceeds one of the [limits](../limits.md).',
  BAD_REQUEST: 'The request or a flag is malformed.',
  REQUEST_ID_REUSED:
    'The request id belongs to another operation. Use a new sequence number for each write.',
  KEY_NOT_FOUND: 'The key does not exist.',
  MEMBER_NOT_FOUND: 'No member has this id. `status` lists the ids.',
  ROUTE_NOT_FOUND: 'No HTTP route has this method and path.',
  TRACE_NOT_FOUND: 'No process remembers the trace. Try `log export` on the data directories.',
  REVISION_NOT_FOUND: 'The revision is in the future.',
  LEASE_NOT_FOUND:
    'The lease has expired, was revoked, or never existed. Grant a new one, and put its keys again.',
  USER_NOT_FOUND: 'The user does not exist.',
  ROLE_NOT_FOUND: 'The role does not exist, or the user does not have it.',
  PERMISSION_NOT_FOUND:
    'The role has no permission for exactly these keys. `role ls` shows the ranges.',
  QUOTA_NOT_FOUND: 'No quota has exactly this prefix. `quota ls` shows all.',
  NO_CHAIN: 'The chain has no member yet. Start the servers, and run `wait`.',
  MEMBER_EXISTS: 'The id belongs to a member already. Choose another id, or remove that member.',
  LEASE_EXISTS: 'The lease id is in use.',
  ADDRESS_IN_USE: 'The address belongs to another member. Move or remove that member first.',
  LAST_SERVING:
    'The change would remove the last reachable copy of the data. Wait until another member serves.',
  LAST_MAJORITY:
    'The change would leave the coordinators without a quorum. Start or remove the silent ones first.',
  MEMBER_REMOVED: 'The member was removed; its id cannot be used again.',
  MEMBER_BEHIND: 'A coordinator must catch up first. Try again later.',
  VERSION_UNKNOWN:
    'A process runs a release that is too old or too new for this. Finish the [upgrade](../upgrade.md).',
  SESSION_EXPIRED:
    'The cluster has forgotten the outcomes of this client’s writes. Read the key to see whether the write was applied, and use a new client id.',
  CONDITION_FAILED: 'A precondition does not hold, or an operation cannot be applied.',
  USER_EXISTS: 'The user exists already.',
  ROLE_EXISTS: 'The role exists already.',
  ROOT_NEEDED: 'Authentication needs the user `root` with the role `root`.',
  AUTH_OFF: 'Authentication is disabled.',
  LOGIN_NEEDED: 'The request names no user. [Log in](../auth.md#logins).',
  LOGIN_FAILED: 'The user name or the password is wrong.',
  TOKEN_INVALID: 'The token is malformed, or belongs to another cluster. Log in again.',
  TOKEN_EXPIRED: 'The token has expired: log in again.',
  TOKEN_REVOKED: 'The user was removed or has a new password: log in again.',
  NOT_PERMITTED: 'The user lacks the permission that the message names. Add it with `role grant`.',
  STALE_EPOCH: 'The chain is not in the expected epoch. The error carries the present view.',
  CANCELLED:
    'Only in the TypeScript client: the signal of the call was aborted. Nothing was applied.',
  TLS_NEEDED: 'The address accepts only TLS. Pass `--cacert`.',
  TLS_FAILED: 'The TLS handshake failed. Check the CA, and the names and dates in the certificate.',
  CERTIFICATE_NEEDED: 'The client must present a certificate. Pass `--cert` and `--key`.',
  ROLE_NEEDED:
    'The role in the certificate may not make this call. Use an [operator’s certificate](../security.md#who-may-do-what).',
  FOREIGN_PAGE: 'The origin is not in `--cors`, or the host is not in `--host-whitelist`.',
  OVERLOADED: 'A queue is full. Nothing was applied: back off and retry.',
  DISK_FULL:
    'A disk is nearly full, or the data has reached `--quota-bytes`: the write was not applied. [Free some space](../disk-space.md#full-disks).',
  QUOTA_EXCEEDED:
    'The write would take a prefix beyond its [quota](../quotas.md), and was not applied. Delete keys there, or raise the quota.',
  COPIES_DIFFER:
    'The members differ in data that the request needs, until an operator runs `chain choose`. Nothing was applied.',
  STANDBY:
    'The cluster is a standby of an etcd, until an operator runs `move switch`. Nothing was applied.',
  NO_LEADER:
    'The coordinators have no leader. Nothing was applied. Start a majority of the servers.',
  CHANGE_PENDING:
    'Another change of the coordinators is under way. Nothing was applied. Try again.',
  TRANSFER_FAILED: 'No other coordinator took over in time; the leader stays.',
  NOT_HEAD: 'Only the head takes this request. Nothing was applied.',
  NOT_SERVING: 'The node is not a serving member. Nothing was applied. Try another server.',
  LEASE_EXPIRED: 'The node has no read lease (this is not a lease of keys). Nothing was applied.',
  SHUTTING_DOWN: 'The process is stopping. Nothing was applied. Try another server.',
  DEADLINE: 'The timeout has passed. Nothing was applied. If it recurs, run `status`.',
  OUTCOME_UNKNOWN:
    'No answer came in time. **The write may have been applied.** Read the key, or [retry with the same request id](../concepts.md#retries).',
  COMPACTED:
    'The revision was compacted. A watch gets the oldest one in `historyFrom`. Read the keys again, and go on from that revision.',
  CORRUPT: 'Stored data is damaged. See [Damage](../damage.md).',
  INTERNAL: 'A bug, or a store that cannot be read. **A write may have been applied.**',
};

const exitMeanings: Readonly<Record<keyof typeof exitCodes, string>> = {
  ok: 'Done.',
  failed: 'Refused, or failed.',
  usage: 'Wrong usage, or bad input.',
  notFound: 'Not found, or a condition does not hold.',
  unavailable: 'The cluster is unavailable. Nothing was applied.',
  unknown: 'The outcome is unknown: a write may have been applied.',
  unhealthy: 'The cluster is unhealthy, or a check found a fault.',
  interrupted: 'Interrupted.',
};

export function errorsPage(): string {
  const errors = allReasons.map((reason) => new KeychainError(reason, ''));
  errors.sort((one, other) => statusNumber[one.status] - statusNumber[other.status]);
  const groups = new Map<string, string[]>();
  for (const error of errors) {
    const title = `**${error.status}**, HTTP ${httpStatusOf(error)}, exit code ${exitCodeOf(error)}`;
    const item = `- ${code(error.reason)} ${meanings[error.reason]}`;
    groups.set(title, [...(groups.get(title) ?? []), item]);
  }
  const exits = new Map(Object.entries(exitMeanings));
  return page('Errors and exit codes', 'src/base/errors.ts and tools/docs/errors.ts', [
    'Programs decide by the reason, not by the message. Over gRPC the reason stands in `google.rpc.ErrorInfo` (domain\n' +
      '`keychaindb`), over HTTP in `details[0].reason`, and in TypeScript in `KeychainError.reason`. An error without a\n' +
      'reason came from the transport: the outcome of a write is then unknown. [etcd’s API](../etcd.md) has etcd’s errors.',
    ...[...groups].flatMap(([title, items]) => [title, items.join('\n')]),
    '## Exit codes',
    table(
      ['code', 'meaning'],
      Object.entries(exitCodes).map(([name, number]) => [String(number), exits.get(name) ?? '']),
    ),
  ]);
}
