import type { Clock } from '../../base/clock.js';
import { leaveDamage } from '../../base/errors.js';
import type { Random } from '../../base/random.js';
import { hasReadLease } from '../../chain/protocol/reads/read-lease.js';
import type { NodeHandle } from '../../chain/runtime.js';
import type { EntryId } from '../../gen/keychaindb/v1/log.js';
import type { EventLog } from '../../log/event-log.js';
import type { Archive } from './archive.js';
import type { ArchiveMemory } from './archive-memory.js';
import { type Link, linkOf } from './layout.js';
import type { Roster } from './roster.js';
import { lastEntryOf } from './segments.js';

/* What the parts of a node that archives have in common. */

export interface ShippingLimits {
  /** Every state of this period stays restorable. */
  readonly keepMs: number;
  /** Between two segments, unless one is full. */
  readonly segmentMs: number;
  /** Of a segment, and of a piece of a snapshot, about. */
  readonly objectBytes: number;
  /** A snapshot is due after this time, or after so many entries if there are fewer keys. */
  readonly snapshotMs: number;
  readonly snapshotEntries: number;
  /** Between two passes that delete expired objects. */
  readonly retentionMs: number;
  /** Between two passes that read the archive back. After three times as long without one, nothing counts as restorable. */
  readonly readBackMs: number;
}

const hourMs = 3_600_000;

export function shippingLimits(keepMs = 7 * 24 * hourMs): ShippingLimits {
  return {
    keepMs,
    segmentMs: 1_000,
    objectBytes: 4 << 20,
    snapshotMs: Math.min(6 * hourMs, keepMs),
    snapshotEntries: 1_000_000,
    retentionMs: Math.min(hourMs, keepMs),
    readBackMs: 20_000,
  };
}

export interface ShippingParts {
  readonly archive: Archive;
  readonly limits: ShippingLimits;
  readonly node: Pick<NodeHandle, 'state' | 'versions'>;
  readonly log: EventLog;
  readonly memory: ArchiveMemory;
  readonly roster: Roster;
  readonly clock: Clock;
  readonly random: Random;
  /** Called for each failure and each gap. */
  readonly failed: (message: string) => void;
}

/** Invariant 4: the log of such a node has every commit, so no archive of this cluster is ahead of it. */
export function mayShip({ node: { state }, clock, roster }: ShippingParts): boolean {
  return roster.isOwnTurn && hasReadLease(state, clock.monotonic());
}

/** No later entry is committed. Only the tail knows which of its entries are. */
export function commitBoundOf({ node: { state } }: ShippingParts): number {
  return (state.authority ? state.ledger.watermark : state.ledger.last).index;
}

/** The log time at the node's last tick (R40). */
export function logTimeOf({ node: { state } }: ShippingParts): number {
  const { lastTick, clockCorrectionMs = 0, ledger } = state;
  return (lastTick?.wall ?? 0) + clockCorrectionMs - (ledger.clockOffsetMs ?? 0);
}

export async function linkAt(log: EventLog, { generation, index }: EntryId): Promise<Link> {
  const block = await log.blockOf(index).catch(leaveDamage);
  return block ? linkOf(lastEntryOf(block)) : { generation, index, fingerprint: undefined };
}
