import type { BackoffTimes } from '../../base/backoff.js';
import type { View } from '../../gen/keychaindb/v1/coordinator.js';

/** N3: a node that has lost its place, and one that was much slower than its peers. */
export const afterEviction: BackoffTimes = { firstMs: 500, maxMs: 60_000, memoryMs: 300_000 };
export const afterSlowness: BackoffTimes = { firstMs: 30_000, maxMs: 960_000, memoryMs: 3_600_000 };
/** Milliseconds for which a node's oldest write may wait for its disk before the node is taken out. */
export const stuckMsMax = 10_000;
/** Milliseconds that a member gets to free its disk after the others have: all free space after the same compaction, but not at once. */
export const freeingMs = 10_000;
/** Milliseconds between two attempts of a leader in a slow server to hand over. */
export const handOverAgainMs = 5_000;
/** Milliseconds between two notes of the chain's progress in one view: each note costs every coordinator a sync. */
export const noteEveryMs = 10_000;
/** Milliseconds for which a coordinator is more patient after a living process lost its place, and how many such cases count. */
export const mistakeMs = 30_000;
export const mistakesMax = 4;
/** Milliseconds between two times that the coordinators are asked to prepare for a higher level of records. */
export const prepareAgainMs = 1_000;
/** Milliseconds after the upgrade of the last process for which any process can go back to the previous release. */
export const goBackMsDefault = 86_400_000;
/** Detection times for which a damaged store waits for a sound one before it goes on alone (R10). */
export const soundStoreDetections = 10;
/** Milliseconds for which the chain waits for a survivor whose server runs, and is still opening its store (R10). */
export const openingMsMax = 60_000;
/** Detection times that the members of a short view get to admit the others, before an eligible store may replace them (C4). */
export const blockedDetections = 5;
/** Detection times for which a member that only the leader does not hear stays in the chain (N4). */
export const vouchedDetections = 5;
/** The same while other links fail, too. */
export const doubtedDetections = 3;
/** Milliseconds for which a view must have lasted before the leader sorts the chain by zone (V4). */
export const settledMs = 30_000;

/** C5: no member is evicted for slowness or space, and no node is held back, if fewer members than this would serve. */
export function copiesToKeep({ minCopies = 1 }: View): number {
  return Math.max(2, minCopies);
}

export function mayServeAlone({ minCopies = 1 }: View): boolean {
  return minCopies === 1;
}

/** Milliseconds after its start within which a coordinator hears of an older peer. Peers dial again every second. */
export const olderPeerMs = 2_000;
