import { equalBytes, noBytes } from '../../base/bytes.js';
import { commandLine, option } from '../../base/shell-command.js';
import {
  type AddMemberRequest,
  type DrainMemberRequest,
  type Member,
  MemberState,
  type RecoverChainRequest,
  type RemoveMemberRequest,
  type ReorderChainRequest,
  type SetChainLengthRequest,
  type View,
} from '../../gen/keychaindb/v1/coordinator.js';
import {
  changed,
  isOnlyServing,
  isSo,
  isStale,
  type RegistryDecision,
  refused,
  stale,
} from './decision.js';
import type { RegistryState } from './registry-state.js';

export function addMember(state: RegistryState, command: AddMemberRequest): RegistryDecision {
  const { id, address, spare, expectedEpoch } = command;
  const { members, others } = state.view;
  const all = [...members, ...others];
  const known = all.find((m) => m.id === id);
  if (known !== undefined && known.address !== address) {
    return refused('MEMBER_EXISTS', `${id} is a member of the chain already, at ${known.address}`);
  }
  if (known !== undefined && known.spare !== spare) {
    const what = known.spare ? 'as a spare' : 'and no spare';
    return refused('MEMBER_EXISTS', `${id} is a member already, ${what}: remove it first`);
  }
  if (known !== undefined && !known.drained) return isSo;
  if (isStale(state, expectedEpoch)) return stale(state, expectedEpoch);
  if (known !== undefined) {
    const isBack = (m: Member): Member => (m === known ? { ...m, drained: false } : m);
    return changed(state, members, others.map(isBack));
  }
  const user = all.find((m) => m.address === address);
  if (user !== undefined) {
    return refused('ADDRESS_IN_USE', `${address} is the address of member ${user.id}`);
  }
  // An earlier process of this id can't come back: only a higher incarnation registers.
  const added: Member = {
    ...{ id, incarnation: 0, address, state: MemberState.OFFLINE, storeId: noBytes },
    ...{ drained: false, spare, note: '', since: 0 },
  };
  return changed(state, members, [...others, added]);
}

export function removeMember(state: RegistryState, command: RemoveMemberRequest): RegistryDecision {
  const { id, expectedEpoch } = command;
  const { members, others } = state.view;
  if (![...members, ...others].some((m) => m.id === id)) {
    return state.incarnations.has(id)
      ? isSo
      : refused('MEMBER_NOT_FOUND', `${id} is not a member of the chain`);
  }
  if (isStale(state, expectedEpoch)) return stale(state, expectedEpoch);
  if (isOnlyServing(members, id)) {
    return refused(
      'LAST_SERVING',
      `${id} is the last member that serves: without it the data is gone; add another one first`,
    );
  }
  return changed(
    state,
    members.filter((m) => m.id !== id),
    others.filter((m) => m.id !== id),
  );
}

/** R16: takes a member out of the chain. It is taken in again only as another process, or when it is added again. */
export function drainMember(state: RegistryState, command: DrainMemberRequest): RegistryDecision {
  const { id, expectedEpoch } = command;
  const { members, others } = state.view;
  const member = members.find((m) => m.id === id);
  const waiting = others.find((m) => m.id === id);
  if (member === undefined && waiting === undefined) {
    return refused('MEMBER_NOT_FOUND', `${id} is not a member of the chain`);
  }
  if (member === undefined && waiting?.drained === true) return isSo;
  if (isStale(state, expectedEpoch)) return stale(state, expectedEpoch);
  if (isOnlyServing(members, id)) {
    return refused(
      'LAST_SERVING',
      `${id} is the last member that serves: without it nobody does; add another one first`,
    );
  }
  const drained = others.map((m) => (m === waiting ? { ...m, drained: true } : m));
  if (member !== undefined && waiting === undefined) {
    drained.push({ ...member, state: MemberState.OFFLINE, drained: true });
  }
  return changed(
    state,
    members.filter((m) => m !== member),
    drained,
  );
}

/**
 * R16: the same serving members in another order. A member that is fed stays last, behind the new tail: all that it has is
 * in every serving log, and a report of the old tail names an epoch that is over (R9).
 */
export function reorderChain(state: RegistryState, command: ReorderChainRequest): RegistryDecision {
  const { ids, expectedEpoch } = command;
  const { members, others } = state.view;
  const serving = members.filter((m) => m.state === MemberState.SERVING);
  const wrong = wrongOrder(ids, serving);
  if (wrong !== '') {
    const order = serving.map((m) => m.id).join(' ');
    return refused('BAD_REQUEST', `ids: ${wrong}; those that serve, head to tail: ${order}`);
  }
  if (serving.every((m, place) => m.id === ids[place])) return isSo;
  if (isStale(state, expectedEpoch)) return stale(state, expectedEpoch);
  const ordered = ids.flatMap((id) => serving.filter((m) => m.id === id));
  const fed = members.filter((m) => m.state !== MemberState.SERVING);
  return changed(state, [...ordered, ...fed], others);
}

/** Why these ids are no order of the serving members; '' if they are one. */
function wrongOrder(ids: readonly string[], serving: readonly Member[]): string {
  // A set, as a command in the log may hold any number of ids, and every coordinator decides it again at each start.
  const seen = new Set<string>();
  const twice = ids.find((id) => seen.size === seen.add(id).size);
  if (twice !== undefined) return `${twice} stands there twice`;
  const strange = ids.find((id) => !serving.some((m) => m.id === id));
  if (strange !== undefined) return `${strange} does not serve`;
  const missing = serving.filter((m) => !ids.includes(m.id)).map((m) => m.id);
  return missing.length === 0 ? '' : `not named: ${missing.join(', ')}`;
}

/**
 * Lossy: an operator declares, by name, that no serving member comes back. Another lineage begins with the data of one
 * store. Stores of the old lineage are wiped when they return (R1): else logs would differ below a watermark.
 */
export function recoverChain(state: RegistryState, command: RecoverChainRequest): RegistryDecision {
  const { id, lostIds, expectedEpoch } = command;
  const { view } = state;
  const { members, others } = view;
  const serving = members.filter((m) => m.state === MemberState.SERVING);
  const isServed = serving.length === 1 && serving[0]?.id === id;
  // While a coordinator of 0.1.0 may take part, decide as it does: it knows of no older copies.
  const mayBeOlder = view.records > 0;
  const isBack = mayBeOlder ? others.some((m) => m.id === id) : lostIds.includes(id);
  if (isServed && view.lineage > 1 && !isBack) return isSo;
  if (isStale(state, expectedEpoch)) return stale(state, expectedEpoch);
  const member = others.find((m) => m.id === id);
  if (member === undefined || member.state !== MemberState.WAITING) {
    const inChain = members.find((m) => m.id === id);
    const isFed = inChain !== undefined && inChain.state !== MemberState.SERVING;
    const remedy = isFed
      ? 'it has begun to sync, so try again in a few seconds'
      : 'start it, or start it again';
    const message =
      (member ?? inChain) !== undefined
        ? `${id} does not wait to join: ${remedy}`
        : `${id} is not a member of the chain: add it first`;
    return refused('MEMBER_NOT_FOUND', message);
  }
  if (serving.length === 0) {
    return refused(
      'BAD_REQUEST',
      'the chain has no member yet: nothing is lost, it begins by itself',
    );
  }
  const hasServed = serving.some((m) => equalBytes(m.storeId, member.storeId));
  if (hasServed && !(mayBeOlder && lostIds.includes(id))) {
    return refused('BAD_REQUEST', `${id} has the store of a serving member: it goes on by itself`);
  }
  const lost = serving.map((m) => m.id);
  const strange = lostIds.find((each) => !lost.includes(each));
  if (strange !== undefined) {
    return refused('BAD_REQUEST', `lost_ids: ${strange} is not given up; those that are: ${lost}`);
  }
  if (lost.some((each) => !lostIds.includes(each))) {
    const names = lost.join(',');
    const command = commandLine(['chain', 'recover', ...option('--lose', names)], [id]);
    return refused(
      'LAST_SERVING',
      `what only ${names} had is lost, and a process of theirs that lives yet would answer stale: make sure that they are dead, then: ${command}`,
    );
  }
  const gone = members
    .filter((m) => m.id !== id && !others.some((o) => o.id === m.id))
    .map((m) => ({ ...m, state: MemberState.OFFLINE }));
  const sole = { ...member, state: MemberState.SERVING, drained: false };
  const next: View = {
    ...view,
    epoch: view.epoch + 1,
    lineage: view.lineage + 1,
    members: [sole],
    others: [...others.filter((m) => m !== member), ...gone],
    // 0.1.0 does not know the field, nor the entry that the head then writes (R27).
    ...(view.records > 0 && { recoveredEpoch: view.epoch + 1 }),
  };
  return { events: [{ type: 'ViewChanged', view: next }], reason: '', message: '' };
}

/** Only sets the length. The detector then takes in the members that the chain has room for, one by one. */
export function setChainLength(
  state: RegistryState,
  command: SetChainLengthRequest,
): RegistryDecision {
  const { length, expectedEpoch } = command;
  const { view } = state;
  if (view.length === length) return isSo;
  if (isStale(state, expectedEpoch)) return stale(state, expectedEpoch);
  const next = { ...view, epoch: view.epoch + 1, length };
  return { events: [{ type: 'ViewChanged', view: next }], reason: '', message: '' };
}
