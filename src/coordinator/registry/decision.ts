import type { Reason } from '../../base/errors.js';
import type { Member, MemberName, View } from '../../gen/keychaindb/v1/coordinator.js';
import { servingOf } from '../../model/view.js';
import { withEtcdMembers } from './etcd-members.js';
import { withMinCopies } from './min-copies.js';
import { withSurplus } from './placement.js';
import type { RegistryEvent, RegistryState } from './registry-state.js';

/* The outcomes that a command of the registry can have. */

/** A command that was refused changes nothing. */
export interface RegistryDecision {
  readonly events: readonly RegistryEvent[];
  /** '' if the command was accepted. */
  readonly reason: Reason | '';
  readonly message: string;
}

export function refused(reason: Reason, message: string): RegistryDecision {
  return { events: [], reason, message };
}

export function accepted(event: RegistryEvent): RegistryDecision {
  return { events: [event], reason: '', message: '' };
}

/** One change, one epoch (invariant 11). */
export function changed(
  { view }: RegistryState,
  change: Partial<View>,
  registered?: MemberName,
): RegistryDecision {
  const next = withEtcdMembers(view, following(view, change));
  return accepted({ type: 'ViewChanged', view: next, ...(registered && { registered }) });
}

function following(view: View, change: Partial<View>): View {
  return withMinCopies(view, withSurplus({ ...view, ...change, epoch: view.epoch + 1 }));
}

/** C5: a member leaves on request only if enough others serve. */
export function left(state: RegistryState, id: string, change: Partial<View>): RegistryDecision {
  const { view } = state;
  const next = following(view, change);
  const [{ minCopies = 1 }, { length }] = [next, servingOf(next)];
  if (length >= minCopies || !servingOf(view).some((m) => m.id === id))
    return changed(state, change);
  const message =
    length === 0
      ? `${id} is the last member that serves: without it the data is gone; add another one first`
      : `a write needs ${minCopies} copies, and without ${id} the chain has ${length}: bring another member back first, or lower the minimum with \`keychaindb chain min-copies\``;
  return refused('LAST_SERVING', message);
}

/** The registry is already as requested: a repeated command succeeds, and changes nothing. */
export const isSo: RegistryDecision = { events: [], reason: '', message: '' };

/** Was the operator's change meant for another view than this one? 0: it is meant for any view. */
export function isStale({ view }: RegistryState, expectedEpoch: number): boolean {
  return expectedEpoch !== 0 && expectedEpoch !== view.epoch;
}

export function stale({ view }: RegistryState, expectedEpoch: number): RegistryDecision {
  return refused('STALE_EPOCH', `the view is of epoch ${view.epoch}, not ${expectedEpoch}`);
}

export function replaced(state: RegistryState, member: Member, next: Member): RegistryDecision {
  const { members, others } = state.view;
  const within = (list: readonly Member[]): readonly Member[] =>
    list.includes(member) ? list.map((m) => (m === member ? next : m)) : list;
  return changed(state, { members: within(members), others: within(others) });
}

export function withoutLeaving({ leaving: _, ...member }: Member): Member {
  return member;
}
