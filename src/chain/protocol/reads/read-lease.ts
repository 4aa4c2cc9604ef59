import { countsIn, isShort, nameKey, sameName, servesIn } from '../../../model/view.js';
import type { NodeState } from '../state.js';

/*
 * Peer promises (R2–R5). X reads locally only while every other member that counts has promised, within
 * the last L, not to take part in a view in which X doesn't serve. Gray & Cheriton 1989 (leases);
 * Moraru et al. 2014 (quorum leases).
 */

/** The members that must have promised before this node answers a strong read (R4). */
export function neededBy(state: NodeState): NodeState['needed'] {
  const { active, seen, self } = state;
  if (active === undefined || seen === undefined) return [];
  return active.members
    .filter((m) => !sameName(m, self) && countsIn(active, m) && countsIn(seen, m))
    .map((m) => ({ id: m.id, key: nameKey(m) }));
}

/** End of the shortest lease among those needed. */
export function readLeaseEnd(state: NodeState): number {
  // C3: an eligible store may be reinstated, and this node no longer needs its promise. That begins when the view is seen (R2).
  if (isShort(state.active) || isShort(state.seen)) return Number.NEGATIVE_INFINITY;
  let end = Number.POSITIVE_INFINITY;
  for (const { key } of state.needed) {
    end = Math.min(end, state.held.get(key) ?? Number.NEGATIVE_INFINITY);
  }
  return end;
}

/** May this node answer a strong read now: it serves, isn't removed, and every needed lease runs. */
export function hasReadLease(state: NodeState, now: number): boolean {
  return (
    !state.removed &&
    state.active !== undefined &&
    servesIn(state.active, state.self) &&
    now < state.readLeaseUntil
  );
}
