import { type Member, MemberState } from '../../../gen/keychaindb/v1/coordinator.js';
import type { EntryId } from '../../../gen/keychaindb/v1/log.js';
import { origin } from '../../../log/event-log.js';
import { isServing, sameName } from '../../../model/view.js';
import { holds } from '../../ledger/epoch-ranges.js';
import type { LogMark } from '../../ledger/log-range.js';
import { joinReport } from '../links/report.js';
import type { NodeState, SpareLink } from '../state.js';
import { successorOf } from '../views.js';
import { historyBytesMax, indexBound, isTight } from '../writes/space.js';

/*
 * How much of its log a node keeps (R17). The log holds history. When history begins later, the node moves its base forward to
 * there, and drops the log before the base, unless a follower still needs it.
 */

/** A log may grow to this many times its bound for a follower that needs it; a follower farther behind gets a snapshot. */
const followerFactor = 2;

/** Bytes that are worth a new base, unless the bound of the log is small. */
const baseStepBytes = 32 << 20;

/** The part of its bounds that history takes, in the log, in the index or of the space; above 1 the log is full. */
export function fillOf(state: NodeState): number {
  const { kept, ledger, bounds, space } = state;
  const bytes = ledger.bytes - kept.base.bytes;
  const entries = ledger.last.index - kept.base.id.index;
  const ofIndex = (space.reading.pastVersions ?? 0) / indexBound(state, 'versionsMax');
  const ofSpace = (space.reading.pastBytes ?? 0) / historyBytesMax(state);
  return Math.max(bytes / bounds.logBytesMax, entries / bounds.logEntriesMax, ofIndex, ofSpace);
}

/** Are so many bytes or entries worth a new base? */
export function isWorthBase({ bounds }: NodeState, bytes: number, entries: number): boolean {
  return (
    bytes >= Math.min(baseStepBytes, bounds.logBytesMax / 4) || entries >= bounds.logEntriesMax / 4
  );
}

/**
 * Would a base at the beginning of history free enough? The estimate spreads the log evenly over its revisions.
 * @param deadBytes of the versions that the newest state does not show
 */
export function isBaseDue(state: NodeState, deadBytes: number): boolean {
  const { ledger, kept } = state;
  const { id, bytes, revision } = kept.base;
  const revisions = ledger.committedRevision - revision;
  const share = revisions > 0 ? (ledger.historyFrom - revision) / revisions : 1;
  const all = Math.max(ledger.bytes - bytes, deadBytes);
  return isWorthBase(state, share * all, share * (ledger.watermark.index - id.index));
}

/** How far the log may be dropped: through the base; undefined: not at all. */
export function droppable(state: NodeState): LogMark | undefined {
  const { start, base } = state.kept;
  if (base.id.index <= start.id.index) return undefined;
  const { down, spares } = state;
  // No spare is worth refusing writes for.
  const isNeeded = [...spares.values()].some((spare) => neededAfter(spare) < base.id.index);
  if (isNeeded && !isLong(state) && !isTight(state)) return undefined;
  const fed = fedBy(state);
  if (fed !== undefined) {
    // A JOINING member can't take a snapshot: without this log it would lose its place. Its link closes when its epoch begins, and it may
    // see that view before this node does. A member that stays without a link is evicted (R13).
    if (down === undefined || !sameName(down.from, fed)) return undefined;
    if (fed.state === MemberState.JOINING)
      return neededAfter(down) >= base.id.index ? base : undefined;
  }
  const isFree = down === undefined || neededAfter(down) >= base.id.index;
  return isFree || (isLong(state) && joinReport(state) === undefined) ? base : undefined;
}

/** The SYNCING or JOINING member that this node feeds in the newest view, or is about to feed. */
function fedBy({ seen, self }: NodeState): Member | undefined {
  const next = seen && successorOf(seen, self);
  return isServing(next) ? undefined : next;
}

/** The follower needs the log after this index. */
function neededAfter({ acked, fedAfter }: SpareLink): number {
  return (acked ?? fedAfter).index;
}

/** Has the log grown so much that a follower far behind gets a snapshot? */
function isLong({ kept: { start }, ledger, bounds }: NodeState): boolean {
  return (
    ledger.bytes - start.bytes > bounds.logBytesMax * followerFactor ||
    ledger.last.index - start.id.index > bounds.logEntriesMax * followerFactor
  );
}

/**
 * How to feed a follower (R6, R17): from the last common entry if the log still has everything after it, else by a snapshot; from
 * the beginning if the logs have nothing in common. `ends`: ends of blocks in the follower's log, newest first.
 */
export function feedFrom(
  { kept, ledger }: NodeState,
  ends: readonly EntryId[],
): { readonly after: EntryId; readonly isSnapshot: boolean } {
  const common = ends.find((end) => holds(ledger.epochRanges, end));
  if (common === undefined) return { after: origin, isSnapshot: false };
  const isSnapshot = common.index < kept.start.id.index;
  return { after: isSnapshot ? kept.base.id : common, isSnapshot };
}
