import { noBytes } from '../../base/bytes.js';
import { commandLine } from '../../base/shell-command.js';
import {
  type AddFounders,
  type AddMemberRequest,
  type AddWitnessRequest,
  type ChangeEtcdMemberRequest,
  type CreateCluster,
  type Member,
  type MemberName,
  MemberState,
  type ReadmitMemberRequest,
  type RemovedMember,
  type RemoveMemberRequest,
  type View,
} from '../../gen/keychaindb/v1/coordinator.js';
import { rulesOf } from '../../migrate/registry-rules.js';
import { formerlyRemoved } from '../../migrate/removed-members.js';
import { hasAllVoters, hasMemberIds, serverNamed } from '../../model/servers.js';
import {
  etcdMembersOf,
  everyoneIn,
  isFullMember,
  isKeptOut,
  kindOf,
  listedIn,
  nodesOf,
  removedIn,
  sameName,
} from '../../model/view.js';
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
import { changedEtcdMembers } from './etcd-members.js';
import { targetCopies } from './min-copies.js';
import type { RegistryState } from './registry-state.js';
import { keptOutMax, withFounders, withoutServer, withServer } from './server-table.js';

/* The commands that decide who belongs to the cluster (S1 to S5). Each change of members is one of them. */

/** S5, at any record level. */
export function removedMembers({
  view,
  incarnations,
}: Pick<RegistryState, 'view' | 'incarnations'>): readonly RemovedMember[] {
  return rulesOf(view).listsRemoved ? removedIn(view) : formerlyRemoved(view, incarnations);
}

export function keptOut(removed: readonly RemovedMember[]): Pick<View, 'removed'> {
  return { removed: removed.length === 0 ? undefined : { members: removed.slice(-keptOutMax) } };
}

export function withoutRemoval(view: View, id: string): Pick<View, 'removed'> | undefined {
  return view.removed && keptOut(removedIn(view).filter((each) => each.id !== id));
}

export function createCluster(state: RegistryState, command: CreateCluster): RegistryDecision {
  if (state.clusterId.byteLength > 0) return refused('BAD_REQUEST', 'the cluster exists');
  const { clusterId, chainId, strictFlags, records = 0, founders } = command;
  const view = { ...state.view, clusterId, chainId, records, ...(strictFlags && { strictFlags }) };
  if (founders.length === 0) return accepted({ type: 'ClusterCreated', view });
  const others = founders.map(({ id, address }) => unseenMember(id, address, false));
  const founded = { ...withFounders(view, founders), ofServers: true, others };
  return accepted({ type: 'ClusterCreated', view: founded });
}

/** C1: a restored chain has no clients yet, so it gets its minimum at once, as a new one does. */
export function addFounders(state: RegistryState, { founders }: AddFounders): RegistryDecision {
  const { view } = state;
  if (view.ofServers === true) return isSo;
  const added = founders
    .filter(({ id, address }) => !listedIn(view).some((m) => m.id === id || m.address === address))
    .map(({ id, address }) => unseenMember(id, address, false));
  const counted = view.others.map(({ isNew: _, ...member }) => member);
  const change = { ofServers: true, others: [...counted, ...added] };
  const minCopies = targetCopies({ ...view, ...change });
  // The restored directory turns out to be a server's only now. Unlisted, it gets a number of this cluster in etcd's API.
  const { servers } = withFounders({ ...view, members: [] }, [...view.members, ...added]);
  return changed({ ...state, view: { ...view, minCopies, ...(servers && { servers }) } }, change);
}

export function addMember(state: RegistryState, command: AddMemberRequest): RegistryDecision {
  const { id, address, expectedEpoch } = command;
  const { view } = state;
  const known = everyoneIn(view).find((m) => m.id === id);
  const hasTable = view.ofServers === true && hasMemberIds(view);
  const hasNoVote =
    hasTable && hasAllVoters(view) && (known === undefined || kindOf(known) === 'replica');
  const spare = command.spare || hasNoVote;
  if (known !== undefined && known.address !== address) {
    return refused('MEMBER_EXISTS', `${id} is a member of the chain already, at ${known.address}`);
  }
  if (known !== undefined && (kindOf(known) === 'replica') !== spare && known.surplus !== true) {
    const what = spare ? 'and no spare' : 'as a spare';
    return refused('MEMBER_EXISTS', `${id} is a member already, ${what}: remove it first`);
  }
  if (known !== undefined && !known.drained && known.leaving !== true) return isSo;
  if (isStale(state, expectedEpoch)) return stale(state, expectedEpoch);
  if (known !== undefined)
    return replaced(state, known, { ...withoutLeaving(known), drained: false });
  if (id === view.witness?.id)
    return refused('MEMBER_EXISTS', `${id} is the witness: remove it first, or choose another id`);
  const user = listedIn(view).find((m) => m.address === address);
  if (user !== undefined) {
    return refused('ADDRESS_IN_USE', `${address} is the address of member ${user.id}`);
  }
  const { marksNewMembers, hasLearners } = rulesOf(view);
  // The members of a chain that has not begun count at once, so that the first write has its copies.
  const isLate = view.members.length > 0;
  // An earlier process of this id can't come back: only a higher incarnation registers.
  const added: Member = {
    ...unseenMember(id, address, spare),
    ...(marksNewMembers && isLate && { isNew: true }),
    ...(hasLearners && isLate && command.learner && !spare && { spare: true, learner: true }),
  };
  const { servers } = hasTable && !serverNamed(view, id) ? withServer(view, id, '') : view;
  const others = [...view.others, added];
  return changed(state, { others, ...withoutRemoval(view, id), ...(servers && { servers }) });
}

function unseenMember(id: string, address: string, spare: boolean): Member {
  return {
    ...{ id, incarnation: 0, address, state: MemberState.OFFLINE, storeId: noBytes },
    ...{ drained: false, spare, note: '', since: 0 },
  };
}

/** V1. */
export function addWitness(state: RegistryState, witness: AddWitnessRequest): RegistryDecision {
  const { id, address, zone } = witness;
  const { view } = state;
  if (isKeptOut(view, witness)) return refused('MEMBER_REMOVED', `${id} was removed`);
  const known = view.witness;
  if (known !== undefined && known.id !== id) {
    const remove = commandLine(['member', 'remove'], [known.id]);
    return refused(
      'MEMBER_EXISTS',
      `a cluster has one witness, and this has ${known.id}: ${remove}`,
    );
  }
  // A list of founders does not say which one is the witness.
  const isUnseen = (m: Member): boolean => m.incarnation === 0 && rulesOf(view).keepsMajority;
  if (everyoneIn(view).some((m) => m.id === id && !isUnseen(m)))
    return refused(
      'MEMBER_EXISTS',
      `${id} is a server with data: remove it first, or give the witness another --id`,
    );
  if (known?.address === address && known.zone === zone) return isSo;
  const others = view.others.some((m) => m.id === id)
    ? view.others.filter((m) => m.id !== id)
    : view.others;
  return changed(state, { witness, others, ...withoutRemoval(view, id) });
}

/** S3: a learner always becomes a full member. A length that has no room for it makes one member surplus (V3). */
export function promoteLearner(state: RegistryState, name: MemberName): RegistryDecision {
  const { view } = state;
  const learner = view.others.find((m) => m.learner === true && sameName(m, name));
  if (learner === undefined) return isSo;
  const count = nodesOf(view).filter(isFullMember).length + 1;
  const hasSurplus = view.length > 0 && count > (view.membersAtLength ?? view.length);
  const others = view.others.map((m) => (m === learner ? promoted(m) : m));
  return changed(state, { others, ...(hasSurplus && { membersAtLength: count }) });
}

export function promoted(member: Member): Member {
  const { learner, ...rest } = member;
  return learner ? { ...rest, spare: false } : member;
}

/** S4. Below record level 6 a founder that has never run may have a vote, and no node. */
export function removeMember(state: RegistryState, command: RemoveMemberRequest): RegistryDecision {
  const { id, expectedEpoch, coordinator } = command;
  const { view } = state;
  const { listsRemoved } = rulesOf(view);
  const listed = listedIn(view).findLast((m) => m.id === id);
  if (listed === undefined) {
    const isKnown = state.incarnations.has(id) || removedIn(view).some((each) => each.id === id);
    if (isKnown || (coordinator !== undefined && !listsRemoved)) return isSo;
    if (coordinator === undefined)
      return refused('MEMBER_NOT_FOUND', `${id} is not a member of the chain`);
  }
  if (isStale(state, expectedEpoch)) return stale(state, expectedEpoch);
  const server = serverNamed(view, id);
  const etcdId = etcdMembersOf(view).find(({ node }) => node === id)?.id ?? server?.etcdId;
  const gone = { id, address: listed?.address ?? '', coordinator, etcdId };
  const memberId = server?.memberId || (coordinator ?? '');
  const retired = { name: id, memberId, address: gone.address };
  const { servers } = view.ofServers === true ? withoutServer(view, retired) : view;
  const noted = listsRemoved && {
    ...keptOut([...removedIn(view), gone]),
    ...(servers && { servers }),
  };
  if (id === view.witness?.id) return changed(state, { witness: undefined, ...noted });
  const stays = (m: Member): boolean => m.id !== id;
  const [members, others] = [view.members.filter(stays), view.others.filter(stays)];
  return left(state, id, { members, others, ...noted });
}

export function readmitMember(
  state: RegistryState,
  { id }: ReadmitMemberRequest,
): RegistryDecision {
  const isRemoved = removedIn(state.view).some((each) => each.id === id);
  return isRemoved ? changed(state, { ...withoutRemoval(state.view, id) }) : isSo;
}

export function changeEtcdMember(
  state: RegistryState,
  command: ChangeEtcdMemberRequest,
): RegistryDecision {
  const members = changedEtcdMembers(state.view, command);
  if ('reason' in members) return refused(members.reason, members.message);
  const before = etcdMembersOf(state.view);
  if (members === before) return isSo;
  // S5: the server of a withdrawn member may still start, with the flags that it was given.
  const withdrawn = before.flatMap(({ id, address }) =>
    command.change?.$case === 'withdraw' && id === command.id
      ? { id: '', address, etcdId: id }
      : [],
  );
  const staysOut = hasMemberIds(state.view) && withdrawn.length > 0;
  const removed = staysOut && keptOut([...removedIn(state.view), ...withdrawn]);
  return changed(state, { etcdMembers: { members }, ...removed });
}
