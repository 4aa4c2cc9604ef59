import { type Member, MemberState, type View } from '../gen/keychaindb/v1/coordinator.js';

/** The SERVING members, head to tail. */
export function servingOf(view: Pick<View, 'members'>): readonly Member[] {
  return view.members.filter(isServing);
}

export function isServing({ state }: Member): boolean {
  return state === MemberState.SERVING;
}

/**
 * R32: the spares that follow the committed log. A spare is none while its former incarnation is in the chain: its store may have to go
 * on alone (R10), so it must keep its staged entries.
 */
export function sparesOf({ members, others }: View): readonly Member[] {
  return others.filter(
    ({ id, spare, state, drained }) =>
      spare && state === MemberState.WAITING && !drained && !members.some((m) => m.id === id),
  );
}
