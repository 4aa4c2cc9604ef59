import { type EligibleStore, MemberState, type View } from '../../gen/keychaindb/v1/coordinator.js';
import { formerDefaultCopies, formerPlaces } from '../../migrate/min-copies.js';
import { rulesOf } from '../../migrate/registry-rules.js';
import { isFullMember, isShort, nodesOf, servesIn, servingOf } from '../../model/view.js';

/*
 * The minimum of copies (C1), and the stores that stay eligible while a view is short (C4).
 *
 * Only a full view commits, and each of its SERVING members has every committed entry (R11). So these stores stay complete until the next
 * full view, whether their nodes run or not. By default they are a majority of the members, and every other majority contains one of them.
 * With a witness they may be one fewer, so a majority may have to wait for one of them (V2).
 */

/** The number of nodes that can have a copy: the full members, and the replicas that the chain's length has room for. */
export function intendedMembers(view: View, all = nodesOf(view)): number {
  if (!rulesOf(view).keepsMajority) return formerPlaces(view, all);
  return Math.max(
    all.filter(isFullMember).length,
    Math.min(view.length, all.filter((node) => node.learner !== true).length),
  );
}

/** V2: a majority of the servers. Beside a witness half of them are enough, but never one of two. */
export function defaultCopies(view: View): number {
  if (!rulesOf(view).keepsMajority) return formerDefaultCopies(view);
  // A node that has never had a copy can't have lost one, so it does not raise the number that a write needs.
  const members = intendedMembers(
    view,
    nodesOf(view).filter((node) => node.isNew !== true),
  );
  if (view.ofServers !== true || members < 2) return 1;
  return view.witness ? Math.max(2, Math.ceil(members / 2)) : Math.floor(members / 2) + 1;
}

/** The minimum that the view gets as soon as so many members serve. Only an operator's command lowers it. */
export function targetCopies(view: View): number {
  const { minCopiesOverride: override } = view;
  return override === undefined ? defaultCopies(view) : Math.min(override, intendedMembers(view));
}

/** Gives the next view its minimum and its eligible stores. Every change of the view passes through here. */
export function withMinCopies(before: View, next: View): View {
  if (next.lineage !== before.lineage) {
    const answering = nodesOf(next).filter(({ state }) => state !== MemberState.OFFLINE);
    return withRecoveredCopies(next, new Set(answering.map(({ id }) => id)));
  }
  const count = minimumAfter(before, next);
  const view = count > 1 ? { ...withoutMinCopies(next), minCopies: count } : withoutMinCopies(next);
  if (!isShort(view)) return view;
  const isNewChain = before.members.length === 0 || before.eligible?.isNewChain === true;
  const hasNewHead = !servingOf(view).some((member) => servesIn(before, member));
  const isReinstated = rulesOf(view).marksReinstatement && (hasNewHead || mayBeReinstated(before));
  const eligible = { stores: eligibleAfter(before, view), isNewChain };
  return { ...view, eligible: isReinstated ? { ...eligible, isReinstated } : eligible };
}

/** R10: may the members of this short view stem from a reinstated store? */
export function mayBeReinstated(view: View): boolean {
  const { eligible } = view;
  return eligible !== undefined && (eligible.isReinstated ?? !rulesOf(view).marksReinstatement);
}

/**
 * For the first view after a recovery, which goes on from one store. The nodes that have answered are its founders, and the minimum rises
 * as the others return. No store of the former lineage is eligible.
 */
export function withRecoveredCopies(recovered: View, answering: ReadonlySet<string>): View {
  const view = withoutMinCopies(recovered);
  const founders = { ...view, others: view.others.filter(({ id }) => answering.has(id)) };
  const minCopies = rulesOf(view).keepsMajority ? targetCopies(founders) : 1;
  if (minCopies <= 1) return view;
  return { ...view, minCopies, eligible: { stores: [], isNewChain: false, isReinstated: true } };
}

function withoutMinCopies({ minCopies: _, eligible: __, ...view }: View): View {
  return view;
}

function minimumAfter(before: View, next: View): number {
  // A new chain has no clients yet that a minimum would interrupt.
  if (before.members.length === 0) return targetCopies(next);
  return Math.min(targetCopies(next), Math.max(before.minCopies ?? 1, servingOf(next).length));
}

/** A member that was promoted in a short view has the whole log of a complete store, so it stays eligible, too. */
function eligibleAfter(before: View, next: View): readonly EligibleStore[] {
  const absent = new Set([...next.members, ...next.others].map(({ id }) => id));
  for (const { id } of servingOf(next)) absent.delete(id);
  return [...(before.eligible?.stores ?? []), ...servingOf(before)]
    .filter(({ id }) => absent.has(id))
    .map(({ id, storeId }) => ({ id, storeId }));
}
