import { userIn } from '../auth/token.js';
import { reasonStatus } from '../base/errors.js';
import { keysOf } from '../data/lookup.js';
import type { Asked } from '../data/operation.js';
import type { AuthChange } from '../gen/keychaindb/v1/auth.js';
import type { Operation } from '../gen/keychaindb/v1/kv.js';
import { keysText } from '../telemetry/write-spans.js';

/** One line of the audit log. It has no secret, and keys only where spans show them, too. */
export interface AuditEntry {
  /** The operation, or the gRPC path of an operator's verb. */
  readonly verb: string;
  /** As the caller says; `reason` tells whether it is true. '': nobody. */
  readonly user: string;
  /** '': it was done. */
  readonly reason: string;
  /** What an operator changed. */
  readonly change?: string;
  readonly keys?: string;
  /** Refused calls since the last reported one that were not reported. */
  readonly unsaid?: number;
}

/** Refused calls that are reported each second: a flood must not fill the disk. */
const refusedMax = 100;

type Change = NonNullable<AuthChange['change']>;

/** Picks the answers that belong into the audit log: logins, refused calls, and what operators did. */
export class Audit {
  readonly #report: (entry: AuditEntry) => void;
  readonly #contentBytes: number;
  #since = 0;
  #refused = 0;
  #unsaid = 0;

  /** @param contentBytes bytes of keys that an entry shows */
  constructor(report: (entry: AuditEntry) => void, contentBytes: number) {
    this.#report = report;
    this.#contentBytes = contentBytes;
  }

  /** @param now monotonic milliseconds */
  answered({ operation: asked, token }: Operation, reason: string, now: number): void {
    const isRefused = isRefusal(reason);
    if (asked === undefined) return;
    const isWork = asked.$case === 'login' || asked.$case === 'changeAuth';
    const isByOperator = asked.$case === 'compact' && token !== undefined;
    if (!isRefused && !isWork && !isByOperator) return;
    if (isRefused && (isForRevision(asked) || !this.#mayReport(now))) return;
    const user = asked.$case === 'login' ? asked.value.user : userIn(token);
    const change = asked.$case === 'changeAuth' ? textOf(asked.value.change?.change) : undefined;
    const keys = this.#contentBytes > 0 ? keysText(keysOf(asked), this.#contentBytes) : '';
    this.#report({
      ...{ verb: asked.$case, user, reason },
      ...(change !== undefined && { change }),
      ...(keys !== '' && { keys }),
      ...(isRefused && this.#unsaid > 0 && { unsaid: this.#unsaid }),
    });
    if (isRefused) this.#unsaid = 0;
  }

  #mayReport(now: number): boolean {
    if (now - this.#since >= 1_000) {
      this.#since = now;
      this.#refused = 0;
    }
    this.#refused += 1;
    if (this.#refused <= refusedMax) return true;
    this.#unsaid += 1;
    return false;
  }
}

/** Does the caller lack a login or a right? */
export function isRefusal(reason: string): boolean {
  const status = reasonStatus(reason);
  return status === 'UNAUTHENTICATED' || status === 'PERMISSION_DENIED';
}

/** For clients of etcd the proxy itself reads this key, to learn the newest revision (`src/etcd/revision.ts`). */
function isForRevision(asked: Asked): boolean {
  return asked.$case === 'get' && asked.value.key.byteLength === 1 && asked.value.key[0] === 0;
}

/** The change and the names in it, never a password. */
function textOf(change: Change | undefined): string {
  if (change === undefined) return '';
  const { value } = change;
  const names = ['name', 'user', 'role'].flatMap((field) => {
    const name = (value as Readonly<Record<string, unknown>>)[field];
    return typeof name === 'string' ? [name] : [];
  });
  return [change.$case, ...names].join(' ');
}
