import { reasonStatus } from '../../base/errors.js';
import { keyText } from '../../base/key-text.js';
import type { Operation } from '../../gen/keychaindb/v1/kv.js';
import type { UsersChange } from '../../model/auth/change.js';
import { userIn } from '../../model/auth/token.js';
import { prefixOfChange, quotaPrefixBytesMax } from '../../model/operations/change-quota.js';
import { keysOf } from '../../model/operations/lookup.js';
import type { Asked, Verb } from '../../model/operations/operation.js';
import type { Connection } from '../../rpc/call.js';
import { certifiedUser } from '../../rpc/certified-user.js';
import type { AuditLog } from '../../telemetry/audit-log.js';
import { keysText } from '../../telemetry/write-spans.js';

const verbsOfWork: ReadonlySet<Verb> = new Set([
  'login',
  'logout',
  'changeAuth',
  'changeQuota',
  'compact',
]);

/** Picks the answers that belong into the audit log: logins, refused calls, and the work of operators. */
export class Audit {
  readonly #report: AuditLog;
  readonly #contentBytes: number;

  /** @param contentBytes bytes of keys that an entry shows */
  constructor(report: AuditLog, contentBytes: number) {
    this.#report = report;
    this.#contentBytes = contentBytes;
  }

  answered({ operation: asked, token }: Operation, reason: string, client?: Connection): void {
    if (asked === undefined) return;
    const { $case: verb } = asked;
    const isSwitch = asked.$case === 'changeStandby' && asked.value.change?.$case === 'mode';
    const isWork = isSwitch || verbsOfWork.has(verb);
    const isBackup = asked.$case === 'getAuth' && asked.value.save === true;
    if (!isWork && !isBackup && (!isRefusal(reason) || isForRevision(asked))) return;
    // The proxy logs in the user of a certificate. If that fails, the client's own request has the line.
    const isOwnLogin = asked.$case === 'login' && asked.value.certified === true && !client;
    if (isOwnLogin && isRefusal(reason)) return;
    const user = asked.$case === 'login' ? asked.value.user : claimedUser(token);
    const change = changeIn(asked);
    const keys = this.#contentBytes > 0 ? keysText(keysOf(asked), this.#contentBytes) : '';
    this.#report({
      ...{ verb: isBackup ? 'backup' : verb, user, address: client?.peer.address, reason },
      ...(change !== undefined && { change }),
      ...(keys !== '' && { keys }),
    });
  }

  watchEnded(token: string | undefined, reason: string, address: string | undefined): void {
    if (!isRefusal(reason)) return;
    this.#report({ verb: 'watch', user: claimedUser(token), address, reason });
  }
}

/** The user that the certificate or the token of a caller names. The token is not checked. */
export function claimedUser(token: string | undefined): string {
  return certifiedUser(token) ?? userIn(token);
}

/** Does the caller lack a login or a right? */
export function isRefusal(reason: string): boolean {
  const status = reasonStatus(reason);
  return status === 'UNAUTHENTICATED' || status === 'PERMISSION_DENIED';
}

/** For clients of etcd the proxy itself asks for the newest revision. */
function isForRevision(asked: Asked): boolean {
  return asked.$case === 'getRevision' && asked.value.readable === undefined;
}

function changeIn({ $case, value }: Asked): string | undefined {
  if ($case === 'changeAuth') return textOf(value.change?.change);
  if ($case !== 'changeQuota' || value.change === undefined) return undefined;
  const prefix = prefixOfChange(value.change).subarray(0, quotaPrefixBytesMax);
  return `${value.change.$case} ${keyText(prefix)}`;
}

/** The change and the names in it, never a password. */
function textOf(change: UsersChange | undefined): string {
  if (change === undefined) return '';
  const { value } = change;
  const names = ['name', 'user', 'role'].flatMap((field) => {
    const name = (value as Readonly<Record<string, unknown>>)[field];
    return typeof name === 'string' ? [name] : [];
  });
  return [change.$case, ...names].join(' ');
}
