import { equalBytes } from '../../base/bytes.js';
import { commandLine, option } from '../../base/shell-command.js';
import {
  type ChangeView,
  type DrainMemberRequest,
  type Member,
  type MemberName,
  MemberState,
  type NoteProgress,
  type RaiseRecords,
  type RecoverChainRequest,
  type RegisterIncarnation,
  type RegistryCommand,
  type ReorderChainRequest,
  type SetChainLengthRequest,
  type SetChainZonesRequest,
  type SetMinCopiesRequest,
  type SortChain,
  type View,
} from '../../gen/keychaindb/v1/coordinator.js';
import { idsOutside } from '../../migrate/min-copies.js';
import { rulesOf } from '../../migrate/registry-rules.js';
import {
  isFed,
  isFullMember,
  isServing,
  isShort,
  mayReinstate,
  nodesOf,
  servingOf,
} from '../../model/view.js';
import { admitServer } from './admit-server.js';
import {
  accepted,
  changed,
  isSo,
  isStale,
  left,
  type RegistryDecision,
  refused,
  replaced,
  stale,
  withoutLeaving,
} from './decision.js';
import {
  addFounders,
  addMember,
  addWitness,
  changeEtcdMember,
  createCluster,
  keptOut,
  promoted,
  promoteLearner,
  readmitMember,
  removedMembers,
  removeMember,
} from './membership.js';
import { intendedMembers, targetCopies } from './min-copies.js';
import { isSortedByZone, sortedByZone, wrongZones } from './placement.js';
import {
  highestIncarnation,
  joinProgress,
  noProgress,
  type RegistryState,
} from './registry-state.js';

/** Depends on state and command alone, so that every coordinator decides the same. */
export function decide(state: RegistryState, { command }: RegistryCommand): RegistryDecision {
  switch (command?.$case) {
    case 'createCluster':
      return createCluster(state, command.value);
    case 'addMember':
      return addMember(state, command.value);
    case 'removeMember':
      return removeMember(state, command.value);
    case 'admitServer':
      return admitServer(state, command.value);
    case 'readmitMember':
      return readmitMember(state, command.value);
    case 'promoteLearner':
      return promoteLearner(state, command.value);
    case 'drainMember':
      return drainMember(state, command.value);
    case 'reorderChain':
      return reorderChain(state, command.value);
    case 'recoverChain':
      return recoverChain(state, command.value);
    case 'setChainLength':
      return setChainLength(state, command.value);
    case 'setMinCopies':
      return setMinCopies(state, command.value);
    case 'setChainZones':
      return setChainZones(state, command.value);
    case 'addWitness':
      return addWitness(state, command.value);
    case 'noteLeaving':
      return noteLeaving(state, command.value);
    case 'noteCopy':
      return noteCopy(state, command.value);
    case 'sortChain':
      return sortChain(state, command.value);
    case 'changeEtcdMember':
      return changeEtcdMember(state, command.value);
    case 'noteServers':
      return state.view.ofServers === true ? isSo : changed(state, { ofServers: true });
    case 'addFounders':
      return addFounders(state, command.value);
    case 'register':
      return evicting(state, register(state, command.value), {
        cause: 'restarted',
        evidence: restartEvidence,
      });
    case 'changeView':
      return evicting(state, changeView(state, command.value), command.value);
    case 'raiseRecords':
      return raiseRecords(state, command.value);
    case 'noteProgress':
      return noteProgress(state, command.value);
    case undefined:
      return refused('BAD_REQUEST', 'a command that this version does not know');
  }
}

/** Decided once every member of the chain and every coordinator reads records of this level. */
function raiseRecords(state: RegistryState, command: RaiseRecords): RegistryDecision {
  const { records, expectedEpoch, because } = command;
  if (records <= state.view.records) return isSo;
  if (isStale(state, expectedEpoch)) return stale(state, expectedEpoch);
  const removed = rulesOf({ records }).listsRemoved ? removedMembers(state) : [];
  return changed(state, {
    records,
    ...(because && { raisedBecause: because }),
    ...(removed.length > 0 && keptOut(removed)),
  });
}

function noteProgress(state: RegistryState, command: NoteProgress): RegistryDecision {
  const { lineage, committed = noProgress.committed, served } = command;
  const { view } = state;
  if (lineage !== view.lineage) return isSo;
  const told = { committed, served: new Map(Object.entries(served)) };
  const progress = joinProgress(state.progress, told, view);
  return accepted({ type: 'ProgressNoted', view, progress });
}

export const restartEvidence = 'it has started again';

/** Names the members that a decision has taken out of the chain. A stored command may lack the cause. */
function evicting(
  { view }: RegistryState,
  decision: RegistryDecision,
  { cause = 'unknown', evidence = '' }: Pick<ChangeView, 'cause' | 'evidence'>,
): RegistryDecision {
  const events = decision.events.map((event) => {
    const gone = view.members.filter(({ id }) => !event.view.members.some((m) => m.id === id));
    return { ...event, evicted: gone.map(({ id }) => ({ id, cause, evidence })) };
  });
  return { ...decision, events };
}

function isOnlyServing(members: readonly Member[], id: string): boolean {
  const serving = servingOf({ members });
  return serving.length === 1 && serving[0]?.id === id;
}

/** R16: takes a member out of the chain. It is taken in again only as another process, or when it is added again. */
function drainMember(state: RegistryState, command: DrainMemberRequest): RegistryDecision {
  const { id, expectedEpoch } = command;
  const { members, others } = state.view;
  const member = members.find((m) => m.id === id);
  const waiting = others.find((m) => m.id === id);
  if (member === undefined && waiting === undefined) {
    return refused('MEMBER_NOT_FOUND', `${id} is not a member of the chain`);
  }
  if (member === undefined && waiting?.drained === true) return isSo;
  if (isStale(state, expectedEpoch)) return stale(state, expectedEpoch);
  const drained = others.map((m) => (m === waiting ? { ...m, drained: true } : m));
  if (member !== undefined && waiting === undefined) {
    drained.push({ ...withoutLeaving(member), state: MemberState.OFFLINE, drained: true });
  }
  return left(state, id, { members: members.filter((m) => m !== member), others: drained });
}

/** V3: the detector lets a spare join, and then drains the member. */
function noteLeaving(state: RegistryState, command: DrainMemberRequest): RegistryDecision {
  const { id, expectedEpoch } = command;
  const member = servingOf(state.view).find((m) => m.id === id);
  if (member?.leaving === true) return isSo;
  if (isStale(state, expectedEpoch)) return stale(state, expectedEpoch);
  if (member === undefined) return refused('MEMBER_NOT_FOUND', `${id} does not serve`);
  return replaced(state, member, { ...member, leaving: true });
}

/** C1: a surplus member may never serve, so it counts from when it has caught up. */
function noteCopy(state: RegistryState, name: MemberName): RegistryDecision {
  const member = state.view.others.find(isNamed(name));
  if (member?.isNew !== true) return isSo;
  const { isNew: _, ...counted } = member;
  return replaced(state, member, counted);
}

/**
 * R16: the same serving members in another order. A member that is fed stays last, behind the new tail: all that it has is
 * in every serving log, and a report of the old tail names an epoch that is over (R9).
 */
function reorderChain(state: RegistryState, command: ReorderChainRequest): RegistryDecision {
  const { ids, expectedEpoch } = command;
  const { members } = state.view;
  const serving = servingOf({ members });
  const wrong = wrongOrder(ids, serving);
  if (wrong !== '') {
    const order = serving.map((m) => m.id).join(' ');
    return refused('BAD_REQUEST', `ids: ${wrong}; those that serve, head to tail: ${order}`);
  }
  const { hasManualOrder = false } = state.view;
  const endsSorting =
    !hasManualOrder &&
    rulesOf(state.view).placesMembers &&
    serving.some((m) => m.zone !== undefined);
  if (!endsSorting && serving.every((m, place) => m.id === ids[place])) return isSo;
  if (isStale(state, expectedEpoch)) return stale(state, expectedEpoch);
  const ordered = ids.flatMap((id) => serving.filter((m) => m.id === id));
  const fed = members.filter(isFed);
  return changed(state, {
    members: [...ordered, ...fed],
    ...(endsSorting && { hasManualOrder: true }),
  });
}

/** V4: a reorder that the leader has proposed. */
function sortChain(state: RegistryState, { expectedEpoch }: SortChain): RegistryDecision {
  const { view } = state;
  if (expectedEpoch !== view.epoch) return stale(state, expectedEpoch);
  if (isSortedByZone(view)) return isSo;
  return changed(state, { members: [...sortedByZone(view), ...view.members.filter(isFed)] });
}

/** V4. */
function setChainZones(state: RegistryState, command: SetChainZonesRequest): RegistryDecision {
  const { zones: names, expectedEpoch } = command;
  const { view } = state;
  const outsideIds = rulesOf(view).keepsMajority ? [] : idsOutside(view, names);
  const zones = names.length === 0 ? undefined : { names, outsideIds };
  const isSame = JSON.stringify(view.zones) === JSON.stringify(zones);
  if (isSame && view.hasManualOrder !== true) return isSo;
  if (isStale(state, expectedEpoch)) return stale(state, expectedEpoch);
  const wrong = wrongZones(names, view);
  if (wrong !== '') return refused('BAD_REQUEST', `zones: ${wrong}`);
  return changed(state, { zones, hasManualOrder: undefined });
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
function recoverChain(state: RegistryState, command: RecoverChainRequest): RegistryDecision {
  const { id, lostIds, expectedEpoch } = command;
  const { view } = state;
  const { members, others } = view;
  const serving = servingOf({ members });
  const mayBeOlder = rulesOf(view).knowsOlderCopies;
  const isBack = mayBeOlder ? others.some((m) => m.id === id) : lostIds.includes(id);
  if (isOnlyServing(members, id) && view.lineage > 1 && !isBack) return isSo;
  if (isStale(state, expectedEpoch)) return stale(state, expectedEpoch);
  const member = others.find((m) => m.id === id);
  if (member === undefined || member.state !== MemberState.WAITING) {
    const inChain = members.find((m) => m.id === id);
    const syncs = inChain !== undefined && isFed(inChain);
    const remedy = syncs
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
  return changed(state, {
    ...aloneIn(view, member),
    lineage: view.lineage + 1,
    ...(view.zones && { zones: undefined }),
    ...(mayBeOlder && { recoveredEpoch: view.epoch + 1 }),
  });
}

/** The detector then admits and evicts spares, one by one. */
function setChainLength(state: RegistryState, command: SetChainLengthRequest): RegistryDecision {
  const { length, expectedEpoch } = command;
  const { view } = state;
  const members = nodesOf(view).filter(isFullMember).length;
  const hasSurplus = rulesOf(view).placesMembers && length > 0 && members > length;
  const membersAtLength = hasSurplus ? members : undefined;
  if (view.length === length && view.membersAtLength === membersAtLength) return isSo;
  if (isStale(state, expectedEpoch)) return stale(state, expectedEpoch);
  const copies = targetCopies({ ...view, length });
  if (rulesOf(view).keepsMajority && length > 0 && length < copies) {
    const lower = commandLine(['chain', 'min-copies'], [String(length)]);
    const message = `length: a write needs ${copies} copies, so the chain needs at least ${copies} members. To risk acknowledged writes with fewer, first run \`${lower}\``;
    return refused('BAD_REQUEST', message);
  }
  return changed(state, { length, membersAtLength });
}

/** C1: a lower minimum holds at once, and a higher one when so many members serve. */
function setMinCopies(state: RegistryState, command: SetMinCopiesRequest): RegistryDecision {
  const { count, expectedEpoch } = command;
  if ((state.view.minCopiesOverride ?? 0) === count) return isSo;
  if (isStale(state, expectedEpoch)) return stale(state, expectedEpoch);
  const most = Math.max(1, intendedMembers(state.view));
  if (count > most) {
    const message = `count: at most ${most}, the number of members, not ${count}: add members first; 0: the default`;
    return refused('BAD_REQUEST', message);
  }
  return changed(state, { minCopiesOverride: count === 0 ? undefined : count });
}

/**
 * A new process was heard. Its higher incarnation proves that the older process of the same id is gone, so the old one loses
 * its place at once. If no other serving member is heard, the old place is kept instead: each member that returns may have
 * to go on alone, until one is reinstated (R10, R13).
 */
function register(state: RegistryState, command: RegisterIncarnation): RegistryDecision {
  const { id, incarnation, storeId, address, keepsPlace } = command;
  const { members, others } = state.view;
  const known = [...others, ...members].find((m) => m.id === id);
  if (known === undefined) return refused('MEMBER_NOT_FOUND', `${id} is not a member of the chain`);
  if (incarnation <= highestIncarnation(state, id)) {
    return refused('STALE_EPOCH', `a newer process of ${id} is known`);
  }
  const user = [...members, ...others].find((m) => m.address === address && m.id !== id);
  if (user !== undefined && !rulesOf(state.view).mayShareAddress) {
    return refused('ADDRESS_IN_USE', `${address} is the address of member ${user.id}`);
  }
  const process: Member = {
    ...{ id, incarnation, storeId, address, state: MemberState.WAITING, since: 0 },
    // 0: the stored command names no process.
    drained:
      (known.drained || known.leaving === true) &&
      command.process > 0 &&
      command.process <= known.incarnation,
    spare: known.spare,
    ...(command.zone !== undefined && { zone: command.zone }),
    ...(command.nonce !== undefined && { nonce: command.nonce }),
    ...(known.isNew === true && { isNew: true }),
    ...(known.surplus === true && { surplus: true }),
    ...(known.learner === true && { learner: true }),
    note: '',
  };
  const isLeft = keepsPlace || isOnlyServing(members, id);
  const kept = isLeft ? members : members.filter((m) => m.id !== id);
  const place = others.findIndex((m) => m.id === id);
  const waiting =
    place < 0 ? [...others, process] : others.map((m, index) => (index === place ? process : m));
  return changed(state, { members: kept, others: waiting }, { id, incarnation });
}

function changeView(state: RegistryState, { expectedEpoch, change }: ChangeView): RegistryDecision {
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
  return changed(state, { members: rest, others: isNewer ? others : [...others, gone] });
}

/** R9: one member at a time is SYNCING or JOINING, behind the tail. */
function startSync(state: RegistryState, name: MemberName): RegistryDecision {
  const { members, others } = state.view;
  const member = others.find(isNamed(name));
  if (member === undefined || member.state !== MemberState.WAITING) {
    return refused('MEMBER_NOT_FOUND', `${name.id} does not wait to join`);
  }
  if (member.learner === true) return refused('BAD_REQUEST', `${name.id} is a learner`);
  if (member.drained && !isShort(state.view))
    return refused('BAD_REQUEST', `${name.id} is drained`);
  if (members.length === 0 || members.some((m) => !isServing(m))) {
    return refused('BAD_REQUEST', 'another member is joining, or none serves');
  }
  if (members.some((m) => m.id === name.id)) {
    return refused('MEMBER_EXISTS', `an older process of ${name.id} has its place yet`);
  }
  const syncing = { ...member, state: MemberState.SYNCING, drained: false };
  const waiting = others.filter((m) => m !== member);
  return changed(state, { members: [...members, syncing], others: waiting });
}

function advance(
  state: RegistryState,
  name: MemberName,
  from: MemberState,
  to: MemberState,
): RegistryDecision {
  const { members } = state.view;
  const member = members.find(isNamed(name));
  if (member === undefined || member.state !== from) {
    return refused('MEMBER_NOT_FOUND', `${name.id} is not in that state`);
  }
  const next = to === MemberState.JOINING ? { ...member, state: to } : asServing(member);
  return changed(state, { members: members.map((m) => (m === member ? next : m)) });
}

function asServing({ isNew: _, ...member }: Member): Member {
  return { ...member, state: MemberState.SERVING, drained: false };
}

/** R10: makes a member with a SERVING or eligible store the only SERVING member; or begins a new chain with a member. */
function reinstate(state: RegistryState, name: MemberName): RegistryDecision {
  const { members, others } = state.view;
  const member = others.find(isNamed(name));
  if (member === undefined || member.state !== MemberState.WAITING) {
    return refused('MEMBER_NOT_FOUND', `${name.id} does not wait to join`);
  }
  if (members.length > 0 && !mayReinstate(state.view, member)) {
    return refused('LAST_SERVING', `the store of ${name.id} is not that of a serving member`);
  }
  return changed(state, aloneIn(state.view, member));
}

/** The chain of one waiting member. The former members are offline, unless a newer process of theirs waits. */
function aloneIn({ members, others }: View, member: Member): Pick<View, 'members' | 'others'> {
  const gone = members
    .filter((m) => !others.some((o) => o.id === m.id))
    .map((m) => ({ ...m, state: MemberState.OFFLINE }));
  return {
    members: [asServing(promoted(member))],
    others: [...others.filter((m) => m !== member), ...gone],
  };
}
