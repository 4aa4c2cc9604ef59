import type { logSettings, SettingsOf } from '../../base/settings.js';
import type { EntryId } from '../../gen/keychaindb/v1/log.js';
import { origin } from '../../log/event-log.js';
import { emptyRevision } from './fold.js';

/** The last resort for history that nobody compacts: when its log passes a bound, the head gives up the older half. */
export type LogBounds = SettingsOf<typeof logSettings>;

/** A place in the log: the end of a block. */
export interface LogMark {
  readonly id: EntryId;
  /** Bytes of blocks up to this place, as the ledger counts them; an estimate for blocks that an earlier process wrote. */
  readonly bytes: number;
  /** Of the data after it. */
  readonly revision: number;
}

export interface Kept {
  /** The log begins after this place. Invariant: start <= base <= watermark. */
  readonly start: LogMark;
  /** With the log after it, the base gives every state of history (R20). `origin`, the empty state, if there is none. */
  readonly base: LogMark;
}

const beginning: LogMark = { id: origin, bytes: 0, revision: emptyRevision };

export const everythingKept: Kept = keptFrom(beginning);

/** The log begins at a base. */
export function keptFrom(base: LogMark): Kept {
  return { start: base, base };
}
