import type { Clock } from '../base/clock.js';
import { hostOf } from '../rpc/call.js';
import type { Logger } from './log.js';

/** One line of the audit log. It has no secret, and keys only where spans show them, too. */
export interface AuditEntry {
  /** The operation, or the path of a gRPC method or of a route. */
  readonly verb: string;
  /** As the caller says; `reason` tells whether it is true. '': nobody. */
  readonly user: string;
  /** The caller's host:port. Undefined: the cluster itself acts. */
  readonly address?: string | undefined;
  /** '': the call was permitted. */
  readonly reason: string;
  /** The change that an operator asked for. */
  readonly change?: string;
  readonly keys?: string;
}

export type AuditLog = (entry: AuditEntry) => void;

/** Refused calls that are logged each second, and characters of a text that the caller chose: a flood must not fill the disk. */
const refusedMax = 100;
const textLengthMax = 600;

/** Writes lines with the field `audit`, at every level of the log. */
export function startAuditLog(log: Logger, clock: Pick<Clock, 'monotonic'>): AuditLog {
  const lines = log.child({});
  lines.level = 'info';
  let [since, refused, unsaid] = [0, 0, 0];
  return ({ verb, user, address, reason, change, keys }) => {
    const fields = {
      audit: cut(verb),
      reason,
      user: cut(user),
      address: address && hostOf({ address }),
      change: cut(change),
      keys,
    };
    if (reason === '' || reason === 'OUTCOME_UNKNOWN') {
      lines.info(fields, reason === '' ? 'audit: done' : 'audit: outcome unknown');
      return;
    }
    const now = clock.monotonic();
    if (now - since >= 1_000) [since, refused] = [now, 0];
    refused += 1;
    if (refused > refusedMax) unsaid += 1;
    else {
      lines.info({ ...fields, unsaid: unsaid || undefined }, 'audit: refused');
      unsaid = 0;
    }
  };
}

function cut(text: string | undefined): string | undefined {
  return text?.slice(0, textLengthMax);
}
