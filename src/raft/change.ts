import { type GroupMember, RaftGroup } from '../gen/keychaindb/v1/log.js';
import type { GroupChange } from '../gen/keychaindb/v1/raft.js';
import { isMajority, isSeen, isVoter, withLearner, withMember, withoutMember } from './group.js';
import type { Refusal } from './inputs.js';
import { learnerLagMax } from './limits.js';
import { newProgress } from './progress.js';
import { appendAsLeader, broadcast } from './replication.js';
import {
  currentGroup,
  electionMsOf,
  groupAt,
  knowsCommits,
  others,
  type Proposer,
  type RaftState,
} from './state.js';
import { beginTransfer, nextInLine } from './transfer.js';
import { refuse, settle, type Turn } from './turn.js';

/** A change of the group, one server at a time (thesis §4.1), decided by the leader. */
export function proposeChange(turn: Turn, proposer: Proposer, change: GroupChange['change']): void {
  if (change?.$case === 'add') addLearner(turn, proposer, change.value);
  else if (change?.$case === 'promote') promoteLearner(turn, proposer, change.value);
  else if (change?.$case === 'remove') removeMember(turn, proposer, change.value);
  else if (change?.$case === 'transfer') beginTransfer(turn, proposer, change.value);
  else refuse(turn, proposer, 'MEMBER_NOT_FOUND');
}

function addLearner(turn: Turn, proposer: Proposer, { id, address }: GroupMember): void {
  const { group } = currentGroup(turn.state.durable);
  const isAdded = group.members.some((m) => m.id === id && m.address === address);
  const refusal = whyNotAdded(turn.state, id, address);
  if (isAdded) settleWithGroup(turn, proposer);
  else if (refusal !== undefined) refuse(turn, proposer, refusal);
  else appendGroup(turn, withLearner(group, id, address), proposer);
}

function whyNotAdded(state: RaftState, id: string, address: string): Refusal | undefined {
  const { group } = currentGroup(state.durable);
  if (group.members.some((m) => m.id === id)) return 'MEMBER_EXISTS';
  if (group.removed.includes(id)) return 'MEMBER_REMOVED';
  if (group.members.some((m) => m.address === address)) return 'ADDRESS_IN_USE';
  return notNow(state) ?? (lacksVoter(group) ? 'MEMBER_BEHIND' : undefined);
}

function promoteLearner(turn: Turn, proposer: Proposer, id: string): void {
  const { state } = turn;
  const { group } = currentGroup(state.durable);
  const isMember = group.members.some((m) => m.id === id);
  const refusal = isMember ? notNow(state) : 'MEMBER_NOT_FOUND';
  if (refusal !== undefined) refuse(turn, proposer, refusal);
  else if (isVoter(group, id)) settleWithGroup(turn, proposer);
  else if (lacksVoter(group)) refuse(turn, proposer, 'MEMBER_BEHIND');
  else changeVoters(turn, proposer, id);
}

function removeMember(turn: Turn, proposer: Proposer, id: string): void {
  const { state } = turn;
  const { group } = currentGroup(state.durable);
  const isMember = group.members.some((m) => m.id === id);
  if (!isMember && group.removed.includes(id)) {
    settleWithGroup(turn, proposer);
    return;
  }
  const refusal = isMember ? notNow(state) : 'MEMBER_NOT_FOUND';
  if (refusal !== undefined) refuse(turn, proposer, refusal);
  else if (!isVoter(group, id)) appendGroup(turn, withoutMember(group, id), proposer);
  else changeVoters(turn, proposer, id);
}

/**
 * Removes a voter or promotes a learner, but only when a majority of the next voters has answered a new message. Otherwise the group might
 * be unable to decide anything any more, even to undo the change.
 */
function changeVoters(turn: Turn, proposer: Proposer, id: string): void {
  const { state, now } = turn;
  state.voterChange = { id, proposer, round: state.round + 1, until: now + electionMsOf(state) };
  broadcast(turn);
  continueVoterChange(turn);
}

export function continueVoterChange(turn: Turn): void {
  const { state } = turn;
  const { voterChange: change, durable } = state;
  if (change === undefined || state.role !== 'leader') return;
  const { group } = currentGroup(durable);
  const next = isVoter(group, change.id)
    ? withoutMember(group, change.id)
    : withMember(group, change.id, { learner: false, seen: true });
  const hasAnswered = (id: string): boolean => {
    const { round = 0, match = 0 } = state.progress.get(id) ?? {};
    const hasLog = match > 0 && match + learnerLagMax >= durable.log.last.index;
    return id === state.id || (round >= change.round && (hasLog || isVoter(group, id)));
  };
  if (!isMajority(next, hasAnswered)) return;
  state.voterChange = undefined;
  appendGroup(turn, next, change.proposer);
}

/** Too few of the next voters have answered in time. */
export function expireVoterChange(turn: Turn): void {
  const { state, now } = turn;
  const { voterChange: change } = state;
  if (change === undefined || now < change.until) return;
  state.voterChange = undefined;
  refuse(turn, change.proposer, 'LAST_MAJORITY');
}

/**
 * One change at a time, and none before an entry of the own term is committed: else two leaders could each make a
 * change that the other one doesn't know, and their majorities would not overlap (B1).
 */
function notNow(state: RaftState): Refusal | undefined {
  const isPending = currentGroup(state.durable).index > state.commit;
  const isBusy = state.transfer !== undefined || state.voterChange !== undefined;
  return !knowsCommits(state) || isPending || isBusy ? 'CHANGE_PENDING' : undefined;
}

/**
 * While a founder has not been heard, no new member gets a vote: that founder may later start with an empty folder and ask
 * only the founders about itself (decision 16), and a majority with new voters need not include one that answers.
 */
function lacksVoter({ members }: RaftGroup): boolean {
  return members.some(({ learner, seen }) => !learner && !seen);
}

/** The group is already as requested: the request succeeds if that group is committed. */
function settleWithGroup(turn: Turn, proposer: Proposer): void {
  const { state } = turn;
  const { index } = currentGroup(state.durable);
  if (index <= state.commit) settle(turn, proposer, index);
  else refuse(turn, proposer, 'CHANGE_PENDING');
}

function appendGroup(turn: Turn, group: RaftGroup, proposer?: Proposer): void {
  const { state } = turn;
  const { index } = appendAsLeader(turn, RaftGroup.encode(group).finish(), true);
  if (proposer !== undefined) state.proposers.set(index, proposer);
  followGroup(turn);
  broadcast(turn);
}

/** A leader sends entries to every other member of the current group, and to nobody else. */
export function followGroup(turn: Turn): void {
  const { state, now } = turn;
  const ids = new Set(others(state).map(({ id }) => id));
  for (const id of [...state.progress.keys()]) if (!ids.has(id)) state.progress.delete(id);
  for (const id of ids) {
    if (state.progress.has(id)) continue;
    state.progress.set(id, newProgress(state.durable.log.last.index + 1, now));
  }
}

/**
 * The leader hears a voter for the first time, and logs this before it counts on the voter (decision 16). An uncommitted
 * change need not delay the mark: the voters stay those of the newest group in the log, even if another leader wrote it.
 */
export function markSeen(turn: Turn, id: string): void {
  const { state } = turn;
  const { group } = currentGroup(state.durable);
  if (state.role !== 'leader' || !isVoter(group, id) || isSeen(group, id)) return;
  appendGroup(turn, withMember(group, id, { seen: true }));
}

/**
 * A member's address differs from the one in the group: the leader changes the group, so that all members learn it. The group may
 * still have that address for another member, as when two have swapped theirs.
 */
export function followAddress(turn: Turn, id: string, address: string): void {
  const { state } = turn;
  const { group } = currentGroup(state.durable);
  const known = group.members.find((m) => m.id === id);
  if (address === '' || known === undefined || known.address === address) return;
  if (state.role !== 'leader' || notNow(state) !== undefined) return;
  appendGroup(turn, withMember(group, id, { address }));
}

/** Was this member removed by an entry at or before `index`? */
function isRemoved({ durable }: RaftState, id: string, index: number): boolean {
  const { members, removed } = groupAt(durable, index);
  return removed.includes(id) && !members.some((m) => m.id === id);
}

/**
 * Is the removal of this member known to be committed? After a restart `commit` is old. But a leader adds a member only when all earlier
 * changes are committed, so the log proves each removal that a replacement has followed.
 */
export function isSurelyRemoved(state: RaftState, id: string): boolean {
  const added = state.durable.groups.findLast(
    ({ group }, at, all) => group.members.length > (all[at - 1]?.group.members.length ?? Infinity),
  );
  return isRemoved(state, id, Math.max(state.commit, added?.index ?? 0));
}

/** A leader that has applied an entry tells the members that were removed by it. */
export function tellRemoved(turn: Turn, index: number): void {
  const { role, durable } = turn.state;
  if (role !== 'leader' || !durable.groups.some((g) => g.index === index)) return;
  for (const { id } of groupAt(durable, index - 1).members) {
    if (id === turn.state.id || !isRemoved(turn.state, id, index)) continue;
    turn.send(id, { $case: 'removed', value: {} }, { afterSync: false });
  }
}

/** A member that has applied its own removal hands over leadership and takes no part any more (thesis §4.2.2). */
export function leaveIfRemoved(turn: Turn): void {
  const { state } = turn;
  if (state.removed || !isRemoved(state, state.id, state.applied)) return;
  if (state.role === 'leader') {
    const to = nextInLine(turn);
    if (to !== '') turn.send(to, { $case: 'timeoutNow', value: {} }, { afterSync: false });
  }
  state.removed = true;
  turn.effect({ type: 'removed' });
}
