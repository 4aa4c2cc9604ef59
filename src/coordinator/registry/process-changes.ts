import { equalBytes } from '../../base/bytes.js';
import {
  type ChangeView,
  type Member,
  type MemberName,
  MemberState,
  type RegisterIncarnation,
} from '../../gen/keychaindb/v1/coordinator.js';
import { changed, isOnlyServing, type RegistryDecision, refused, stale } from './decision.js';
import { highestIncarnation, type RegistryState } from './registry-state.js';

/**
 * A new process was heard. Its higher incarnation proves that the older process of the same id is gone, so the old one loses
 * its place at once. If no other serving member is heard, the old place is kept instead: each member that returns may have
 * to go on alone, until one is reinstated (R10, R13).
 */
export function register(state: RegistryState, command: RegisterIncarnation): RegistryDecision {
  const { id, incarnation, storeId, address, keepsPlace } = command;
  const { members, others } = state.view;
  const known = [...others, ...members].find((m) => m.id === id);
  if (known === undefined) return refused('MEMBER_NOT_FOUND', `${id} is not a member of the chain`);
  if (incarnation <= highestIncarnation(state, id)) {
    return refused('STALE_EPOCH', `a newer process of ${id} is known`);
  }
  const user = [...members, ...others].find((m) => m.address === address && m.id !== id);
  if (user !== undefined) {
    return refused('ADDRESS_IN_USE', `${address} is the address of member ${user.id}`);
  }
  const process: Member = {
    ...{ id, incarnation, storeId, address, state: MemberState.WAITING, since: 0 },
    // 0: a node of an earlier version, which does not name its process.
    drained: known.drained && command.process > 0 && command.process <= known.incarnation,
    spare: known.spare,
    ...(command.zone !== undefined && { zone: command.zone }),
    note: '',
  };
  const isLeft = keepsPlace || isOnlyServing(members, id);
  const kept = isLeft ? members : members.filter((m) => m.id !== id);
  const place = others.findIndex((m) => m.id === id);
  const waiting =
    place < 0 ? [...others, process] : others.map((m, index) => (index === place ? process : m));
  return changed(state, kept, waiting, { id, incarnation });
}

export function changeView(
  state: RegistryState,
  { expectedEpoch, change }: ChangeView,
): RegistryDecision {
  if (expectedEpoch !== state.view.epoch) return stale(state, expectedEpoch);
  switch (change?.$case) {
    case 'evict':
      return evict(state, change.value);
    case 'startSync':
      return startSync(state, change.value);
    case 'startJoin':
      return advance(state, change.value, MemberState.SYNCING, MemberState.JOINING);
    case 'promote':
      return advance(state, change.value, MemberState.JOINING, MemberState.SERVING);
    case 'reinstate':
      return reinstate(state, change.value);
    case undefined:
      return refused('BAD_REQUEST', 'a change that this version does not know');
  }
}

function isNamed(name: MemberName): (member: Member) => boolean {
  return (m) => m.id === name.id && m.incarnation === name.incarnation;
}

function evict(state: RegistryState, name: MemberName): RegistryDecision {
  const { members, others } = state.view;
  const member = members.find(isNamed(name));
  if (member === undefined) return refused('MEMBER_NOT_FOUND', `${name.id} is not in the chain`);
  if (isOnlyServing(members, name.id)) {
    return refused('LAST_SERVING', `${name.id} is the last member that serves`);
  }
  const rest = members.filter((m) => m !== member);
  const isNewer = others.some((m) => m.id === name.id);
  const gone = { ...member, state: MemberState.OFFLINE };
  return changed(state, rest, isNewer ? others : [...others, gone]);
}

/** R9: one member at a time is SYNCING or JOINING, behind the tail. */
function startSync(state: RegistryState, name: MemberName): RegistryDecision {
  const { members, others } = state.view;
  const member = others.find(isNamed(name));
  if (member === undefined || member.state !== MemberState.WAITING) {
    return refused('MEMBER_NOT_FOUND', `${name.id} does not wait to join`);
  }
  if (member.drained) return refused('BAD_REQUEST', `${name.id} is drained`);
  if (members.length === 0 || members.some((m) => m.state !== MemberState.SERVING)) {
    return refused('BAD_REQUEST', 'another member is joining, or none serves');
  }
  if (members.some((m) => m.id === name.id)) {
    return refused('MEMBER_EXISTS', `an older process of ${name.id} has its place yet`);
  }
  const syncing = { ...member, state: MemberState.SYNCING };
  return changed(
    state,
    [...members, syncing],
    others.filter((m) => m !== member),
  );
}

function advance(
  state: RegistryState,
  name: MemberName,
  from: MemberState,
  to: MemberState,
): RegistryDecision {
  const { members, others } = state.view;
  const member = members.find(isNamed(name));
  if (member === undefined || member.state !== from) {
    return refused('MEMBER_NOT_FOUND', `${name.id} is not in that state`);
  }
  return changed(
    state,
    members.map((m) => (m === member ? { ...m, state: to } : m)),
    others,
  );
}

/** R10: makes a member with the store of a SERVING one the only SERVING member; or begins a new chain with a member. */
function reinstate(state: RegistryState, name: MemberName): RegistryDecision {
  const { members, others } = state.view;
  const member = others.find(isNamed(name));
  if (member === undefined || member.state !== MemberState.WAITING) {
    return refused('MEMBER_NOT_FOUND', `${name.id} does not wait to join`);
  }
  const serving = members.filter((m) => m.state === MemberState.SERVING);
  if (serving.length > 0 && !serving.some((m) => equalBytes(m.storeId, member.storeId))) {
    return refused('LAST_SERVING', `the store of ${name.id} is not that of a serving member`);
  }
  const gone = members
    .filter((m) => m.id !== name.id)
    .map((m) => ({ ...m, state: MemberState.OFFLINE }))
    .filter((m) => !others.some((o) => o.id === m.id));
  const sole = { ...member, state: MemberState.SERVING, drained: false };
  return changed(state, [sole], [...others.filter((m) => m !== member), ...gone]);
}
