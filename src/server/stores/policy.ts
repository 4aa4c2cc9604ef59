import { toHex } from '../../base/bytes.js';
import { roomOf } from '../../chain/protocol/writes/space.js';
import { epochsAhead } from '../../copy/backup/restore-coordinator.js';
import type { NodeStatus, View } from '../../gen/keychaindb/v1/coordinator.js';
import type { EntryId } from '../../gen/keychaindb/v1/log.js';
import type { Origin, QuarantinedCopy, QuarantineReason } from '../../log/directory/set-aside.js';
import type { DiskSpace } from '../../log/engine/engine.js';
import { countsIn, everyoneIn, sameName, servingOf } from '../../model/view.js';
import type { DeletionCause, HaltCause } from '../life-events.js';

/*
 * R38: decides when a node's store is emptied, and when a quarantined copy is deleted. Pure; keeper.ts carries the steps out.
 *
 * Within one lineage of one cluster, every serving member has every acknowledged write. So data of the present lineage is redundant as
 * soon as a sound member is known to serve. Data of any other lineage or cluster may be the only copy of its writes. So may a store that
 * has diverged, because the majority can be wrong, and one whose engine is missing, because its cluster can't be read. Only
 * an operator deletes these.
 */

/** Copies in one data directory. A crash loop must not fill the disk, and no copy may replace another. */
export const copiesMax = 16;
/** A replacement that is damaged too shows that within this time, mostly. */
export const healthyMsMin = 15_000;
/** Milliseconds without a source after which a state transfer is abandoned. */
export const strandedMsMin = 3_000;

/**
 * The best of the other members that have all writes: one that is heard and knows of no damage, one that is silent or damaged, or none.
 * Unknown: the coordinators have no leader.
 */
export type Peer = 'healthy' | 'unwell' | 'none' | 'unknown';

export interface FaultyStore {
  /** `redundant`: it holds a part of a snapshot, or data that the chain is known to have. */
  readonly fault: QuarantineReason | 'redundant';
  readonly origin: Origin;
  /** The newest view that the node has seen. */
  readonly view: View | undefined;
  readonly isEmpty: boolean;
  /** The node can start on it, and serve the records that are intact. */
  readonly isUsable: boolean;
  /** This process has quarantined a damaged or diverged store, and has not served since. */
  readonly isReplacement: boolean;
  /** `healthy` if the chain itself has evicted the node, or feeds it. */
  readonly peer: Peer;
  /** The node's own view or flags name others that may have the data. */
  readonly knowsOthers: boolean;
  readonly copies: number;
  readonly disk: DiskSpace | undefined;
  readonly dataBytes: number;
}

export type StoreStep =
  | { readonly type: 'keep' }
  | { readonly type: 'discard' }
  | { readonly type: 'quarantine'; readonly reason: QuarantineReason }
  | { readonly type: 'halt'; readonly cause: HaltCause };

/** What becomes of a store with which the node can't simply go on. */
export function storeStep(store: FaultyStore): StoreStep {
  const { fault, origin, view, peer, disk, dataBytes } = store;
  if (fault === 'redundant' || (store.isEmpty && fault !== 'damaged')) return { type: 'discard' };
  if (store.isUsable && peer !== 'healthy') return { type: 'keep' };
  if (fault === 'unreadable' && peer !== 'healthy') return { type: 'halt', cause: 'noSource' };
  if (peer === 'none' || (peer === 'unknown' && !store.knowsOthers))
    return { type: 'halt', cause: 'lastCopy' };
  const reason =
    fault === 'damaged' || fault === 'unreadable' || isOfLineage(origin, view)
      ? fault
      : 'recovered';
  if (reason === 'outdated' && disk !== undefined && !fits(dataBytes, disk))
    return { type: 'discard' };
  if (store.isReplacement && isDefect(reason)) return { type: 'halt', cause: 'repeated' };
  if (store.copies >= copiesMax) return { type: 'halt', cause: 'tooManyCopies' };
  return { type: 'quarantine', reason };
}

/** If the replacement has such a fault as well, a third store would fare no better. */
export function isDefect(reason: QuarantineReason): boolean {
  return reason === 'damaged' || reason === 'diverged';
}

/**
 * A node stores the view of a new lineage before it empties its store (R1). So the view alone does not say which lineage the data is of:
 * the log must reach the epoch in which that lineage began.
 */
export function originOf(seen: View | undefined, { generation }: EntryId): Origin {
  if (seen === undefined) return {};
  const { lineage, recoveredEpoch = lineage === 1 ? 0 : Infinity } = seen;
  const clusterId = toHex(seen.clusterId);
  return { clusterId, generation, lineage: generation >= recoveredEpoch ? lineage : lineage - 1 };
}

/** Data of unknown origin counts only in a cluster that has never had another lineage or a predecessor. */
function isOfLineage(
  { clusterId, lineage = 1, generation = 0 }: Origin,
  view: View | undefined,
): boolean {
  if (view?.lineage !== lineage) return false;
  // `cluster restore --lossy` keeps the lineage, although it may go on from an outdated member. Only the leap of the epoch shows it.
  if (view.epoch - generation > epochsAhead / 2) return false;
  return clusterId === undefined ? !view.restoredFrom : clusterId === toHex(view.clusterId);
}

/** May the copy hold acknowledged writes that the chain of this view lacks? */
export function mayHoldLostWrites(copy: QuarantinedCopy, view: View | undefined): boolean {
  return !(['damaged', 'outdated'].includes(copy.reason) && isOfLineage(copy, view));
}

export interface StoreInUse {
  readonly origin: Origin;
  /** Of the newest entry that is committed and synced here; 0 during a state transfer. */
  readonly index: number;
  readonly hasServed: boolean;
  readonly isFed?: boolean;
  /** The chain may have to go on from this store (R10, C4). */
  readonly isSurvivor: boolean;
  readonly isDisputed: boolean;
  /** It replaces a store that was discarded for space, and the node has not served since. */
  readonly isRefill: boolean;
  /** For how long the node has served without damage or dispute; 0: it does not. */
  readonly healthyMs: number;
  /** For how long the store has had neither data nor a source; 0: it has one of them. */
  readonly strandedMs: number;
  readonly bytes: number;
}

export interface Upkeep {
  readonly id: string;
  /** Undefined: it is not open yet. */
  readonly store: StoreInUse | undefined;
  readonly copies: readonly QuarantinedCopy[];
  readonly view: View | undefined;
  /** The nodes that a coordinator hears. They are asked for only if the node is low on space or stranded. */
  readonly peers: readonly NodeStatus[];
  readonly disk: DiskSpace | undefined;
  /** The node can't start or be admitted for lack of space (R31). It gets no deletions, so it can't shrink by itself. */
  readonly isLowOnSpace: boolean;
}

export type UpkeepStep =
  | { readonly type: 'keep' }
  | { readonly type: 'deleteCopy'; readonly copy: QuarantinedCopy; readonly cause: DeletionCause }
  | { readonly type: 'restoreCopy'; readonly copy: QuarantinedCopy }
  | { readonly type: 'discardOutdated' };

/** What becomes of the copies, and of a store that takes too much space. */
export function upkeepStep(facts: Upkeep): UpkeepStep {
  const { store, copies, view } = facts;
  const redundant = copies.filter((copy) => !mayHoldLostWrites(copy, view));
  const replaced = store && redundant.find((copy) => isReplaced(copy, store));
  if (replaced !== undefined) return { type: 'deleteCopy', copy: replaced, cause: 'replaced' };
  const serving = view === undefined ? [] : servingOf(view);
  const sources = facts.peers.filter((peer) => serving.some((member) => sameName(member, peer)));
  const former = formerStore(copies, view);
  if (former !== undefined && sources.length === 0 && (store?.strandedMs ?? 0) >= strandedMsMin)
    return { type: 'restoreCopy', copy: former };
  if (!facts.isLowOnSpace || !waitsForAdmission(facts)) return { type: 'keep' };
  const checked = sources.find(hasCheckedItself);
  const isFed = sources.some(({ damage }) => damage === '');
  const copy = redundant.find(({ reason }) => (reason === 'outdated' ? isFed : checked));
  if (copy !== undefined) return { type: 'deleteCopy', copy, cause: 'noSpace' };
  return { type: checked && mayDiscard(facts, checked) ? 'discardOutdated' : 'keep' };
}

/** The intact store that an unfinished state transfer was to replace. An emptied store may have seen no view yet. */
export function formerStore(
  copies: readonly QuarantinedCopy[],
  view: View | undefined,
): QuarantinedCopy | undefined {
  return copies.findLast(
    (copy) => copy.reason === 'outdated' && (view === undefined || isOfLineage(copy, view)),
  );
}

function isReplaced({ reason, index = Infinity }: QuarantinedCopy, store: StoreInUse): boolean {
  return store.healthyMs >= healthyMsMin || (reason === 'outdated' && store.index >= index);
}

/** A former incarnation that still counts may have to go on alone (R10). */
function waitsForAdmission({ id, view, store }: Upkeep): boolean {
  if (view === undefined) return false;
  const own = everyoneIn(view).filter((member) => member.id === id);
  if (own.some((member) => countsIn(view, member))) return false;
  // A drain holds for one process, so not for one that is starting.
  return store === undefined || own.some(({ drained }) => !drained);
}

/** Every start checks a store. A later doubt is open until a self-check or an operator has settled it (R18). */
function hasCheckedItself({ damage, store }: NodeStatus): boolean {
  if (damage !== '' || store === undefined) return false;
  return store.checkedAt > 0 && store.suspicion === '' && store.disputes.length === 0;
}

function mayDiscard({ id, store, view, disk }: Upkeep, { vitals }: NodeStatus): boolean {
  if (store === undefined || disk === undefined || vitals === undefined) return false;
  if (store.isSurvivor || store.isDisputed || !isOfLineage(store.origin, view)) return false;
  // If the first resync has filled the disk again, a second one would, too.
  if (store.isRefill) return false;
  // A store that has served and is fed gets the deletions.
  const isFed = store.isFed === true || view?.members.some((member) => member.id === id);
  if (store.hasServed && isFed) return false;
  return fits(vitals.dataBytes, { ...disk, freeBytes: disk.freeBytes + store.bytes });
}

/** Would the node be admitted with so much more data on this disk (R31)? */
function fits(dataBytes: number, disk: DiskSpace): boolean {
  const freeBytes = Math.max(0, disk.freeBytes - dataBytes);
  return (roomOf({ disk: { ...disk, freeBytes }, dataBytes }) ?? 0) > freeBytes / 4;
}
