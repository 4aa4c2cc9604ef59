import { equalBytes } from '../base/bytes.js';
import { type Member, MemberState, type View } from '../gen/keychaindb/v1/coordinator.js';

/** The SERVING members, head to tail. */
export function servingOf(view: Pick<View, 'members'>): readonly Member[] {
  return view.members.filter(isServing);
}

export function isServing({ state }: Member): boolean {
  return state === MemberState.SERVING;
}

/** C2: do fewer members serve than a write needs? A chain that has not begun is not short. */
export function isShort(view: View | undefined): boolean {
  if (view?.minCopies === undefined || view.members.length === 0) return false;
  let serving = 0;
  for (const member of view.members) if (isServing(member)) serving += 1;
  return serving < view.minCopies;
}

/** Tells a client why a short view does not serve it. */
export function whyShort(view: View): string {
  const ids = servingOf(view).map(({ id }) => id);
  return `the chain needs ${view.minCopies} copies of the data and has ${ids.length} (${ids.join(', ')}): it goes on when another member has caught up; see \`keychaindb status\``;
}

/** C4: does this store have every committed entry, although it does not serve? */
export function isEligible({ eligible }: View, { storeId }: Pick<Member, 'storeId'>): boolean {
  return eligible?.stores.some((store) => equalBytes(store.storeId, storeId)) === true;
}

/** R10, C4: may the chain go on from this store alone, if the store is intact? */
export function isSurvivor(view: View, node: Pick<Member, 'storeId'>): boolean {
  const hasServed = servingOf(view).some(({ storeId }) => equalBytes(storeId, node.storeId));
  return hasServed || isEligible(view, node);
}

/** R10, C4: may this waiting node become the only SERVING member? */
export function mayReinstate(view: View, node: Member): boolean {
  return isSurvivor(view, node) || (view.eligible?.isNewChain === true && !node.spare);
}

/**
 * R32: the spares that follow the committed log. A spare is none while its former incarnation is in the chain, or while it is eligible: its
 * store may have to go on alone (R10, C4), so it must keep its staged entries.
 */
export function sparesOf(view: View): readonly Member[] {
  const { members, others } = view;
  return others
    .filter(
      ({ id, spare, state, drained }) =>
        spare && state === MemberState.WAITING && !drained && !members.some((m) => m.id === id),
    )
    .filter((spare) => !isEligible(view, spare));
}
