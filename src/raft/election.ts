import { noBytes } from '../base/bytes.js';
import type { GroupMember } from '../gen/keychaindb/v1/log.js';
import type { VoteRequest, VoteResponse } from '../gen/keychaindb/v1/raft.js';
import { followGroup, markSeen } from './change.js';
import { isMajority, isVoter, votersOf } from './group.js';
import { deferredRoundsMax, learnerSilenceMs, standApart } from './limits.js';
import { abandonForwarded, abandonProposers } from './proposal.js';
import { abandonAskedReads, abandonReads } from './reads.js';
import { appendAsLeader, broadcast } from './replication.js';
import {
  currentGroup,
  type ElectionDoubt,
  electionMsOf,
  groupAt,
  hearsLeader,
  isUpToDate,
  others,
  type RaftState,
  sponsorOf,
} from './state.js';
import { settleTransfer } from './transfer.js';
import type { Turn } from './turn.js';

export function restTimer({ state, now, chance }: Turn): void {
  state.electionAt = now + untilElection(state, chance);
}

/**
 * An election timeout in [E, 2E), in milliseconds (§5.2). In a new group there is no leader to wait for: until its first election one
 * voter after the other asks soon, and again and again, since the others may still be starting.
 */
export function untilElection(state: RaftState, chance: number): number {
  const timeout = electionMsOf(state);
  if (state.durable.term > 0) return timeout * (1 + chance);
  const place = votersOf(currentGroup(state.durable).group).indexOf(state.id);
  return timeout * standApart * (1 + Math.max(0, place) + chance / 2);
}

/** Follows the leader of a term, if it is known. Requests that wait for the previous leader are refused. */
export function becomeFollower(turn: Turn, term: number, leader: string | undefined): void {
  const { state } = turn;
  if (term > state.durable.term) turn.emit({ type: 'TermVoted', term, vote: '' });
  if (state.role === 'leader') {
    abandonProposers(turn);
    abandonReads(turn);
  }
  if (state.leader !== leader) {
    abandonForwarded(turn);
    abandonAskedReads(turn);
  }
  state.role = 'follower';
  state.leader = leader;
  state.votes.clear();
  state.progress.clear();
  if (leader !== undefined) meetLeader(turn, leader);
}

function meetLeader(turn: Turn, leader: string): void {
  turn.state.hasKnownLeader = true;
  turn.state.doubt = noDoubt();
  settleTransfer(turn, leader);
}

export function noDoubt(): ElectionDoubt {
  return { hasRestartedVoter: false, isBehind: false, rounds: 0 };
}

/**
 * The leader's process is gone: this member grants pre-votes from now on, and stands for election soon. One voter after the
 * other does so, because candidates of the same moment would take each other's votes. If the leader lives after all, its
 * next message ends this.
 */
export function onLeaderRefused(turn: Turn, leader: string): void {
  const { state, now } = turn;
  if (state.role !== 'follower' || state.leader !== leader) return;
  becomeFollower(turn, state.durable.term, undefined);
  state.heardLeaderAt = Number.NEGATIVE_INFINITY;
  const voters = votersOf(currentGroup(state.durable).group).filter((id) => id !== leader);
  const place = Math.max(0, voters.indexOf(state.id));
  state.electionAt = now + place * standApart * state.limits.electionMs;
  if (mayStartElection(state, now)) startPreVote(turn);
}

/** First asks whether an election could be won (thesis §9.6), so that a member that was cut off disturbs nobody. */
export function startPreVote(turn: Turn): void {
  const { state } = turn;
  if (state.role === 'pre-candidate' && hasMajority(state, true)) state.doubt.rounds += 1;
  becomeFollower(turn, state.durable.term, undefined);
  state.role = 'pre-candidate';
  restTimer(turn);
  askForVotes(turn, { preVote: true, transfer: false });
}

/** `transfer`: the leader asked for this election (thesis §3.10). */
export function startElection(turn: Turn, transfer: boolean): void {
  const { state } = turn;
  becomeFollower(turn, state.durable.term, undefined);
  turn.emit({ type: 'TermVoted', term: state.durable.term + 1, vote: state.id });
  state.role = 'candidate';
  restTimer(turn);
  askForVotes(turn, { preVote: false, transfer });
}

function askForVotes(
  turn: Turn,
  kind: { readonly preVote: boolean; readonly transfer: boolean },
): void {
  const { state } = turn;
  const { preVote } = kind;
  state.votes = new Map(preVote ? [[state.id, true]] : []);
  const term = state.durable.term + (preVote ? 1 : 0);
  const request = { ...kind, last: state.durable.log.last };
  for (const { id, learner } of others(state)) {
    if (learner) continue;
    turn.send(id, { $case: 'voteRequest', value: request }, { term, afterSync: !preVote });
  }
  countVotes(turn);
}

/** A candidate's own vote, like any other, counts only when it is on the disk: else one term could have two leaders (B3). */
export function countOwnVote(turn: Turn): void {
  const { state } = turn;
  if (state.role !== 'candidate' || state.storedTerm !== state.durable.term) return;
  if (state.votes.has(state.id)) return;
  state.votes.set(state.id, true);
  countVotes(turn);
}

/**
 * `term`: the term of the request, not below the own term. A learner votes too: it may have become a voter without
 * knowing it yet (B7).
 */
export function onVoteRequest(turn: Turn, from: string, term: number, request: VoteRequest): void {
  const { state, now } = turn;
  const { durable } = state;
  const { preVote } = request;
  const last = request.last ?? { generation: 0, index: 0 };
  const isOpen = preVote
    ? term > durable.term && !hearsLeader(state, now)
    : durable.vote === from || (durable.vote === '' && state.leader === undefined);
  const free = isOpen && (sponsorOf(durable) ?? from) === from;
  const isAhead = !isUpToDate(last, durable.log.last);
  const granted = free && !isAhead;
  if (granted && !preVote) {
    if (durable.vote !== from) turn.emit({ type: 'TermVoted', term: durable.term, vote: from });
    restTimer(turn);
  }
  const doubts = preVote && { hasRestarted: !state.hasKnownLeader, isAhead };
  turn.send(
    from,
    { $case: 'voteResponse', value: { preVote, granted, ...doubts } },
    { term: granted ? term : durable.term, afterSync: true },
  );
}

export function onVoteResponse(turn: Turn, from: string, term: number, vote: VoteResponse): void {
  const { state } = turn;
  const asked = state.role === 'pre-candidate' ? state.durable.term + 1 : state.durable.term;
  const isMine = vote.preVote === (state.role === 'pre-candidate');
  if (state.role !== 'candidate' && state.role !== 'pre-candidate') return;
  if (!isMine || (vote.granted && term !== asked)) return;
  state.votes.set(from, vote.granted);
  state.doubt.hasRestartedVoter ||= vote.granted && vote.hasRestarted === true;
  state.doubt.isBehind ||= vote.isAhead === true;
  countVotes(turn);
}

function countVotes(turn: Turn): void {
  const { state } = turn;
  if (hasMajority(state, false)) becomeFollower(turn, state.durable.term, undefined);
  if (!hasMajority(state, true)) return;
  if (state.role !== 'pre-candidate') becomeLeader(turn);
  else if (!defers(state)) startElection(turn, false);
}

function hasMajority({ durable, votes }: RaftState, answer: boolean): boolean {
  return isMajority(currentGroup(durable).group, (id) => votes.get(id) === answer);
}

/**
 * The longest log wins (decision 18). Raft trusts that a majority includes a holder of each committed entry. After a power cut that holder
 * may have forgotten the entry, and vote for a member that never had it. So a majority with a restarted voter waits one round for the
 * other voters, and gives way to one with a newer log. It gives way only for a while, because that voter may be unable to win.
 */
function defers({ durable, votes, doubt, hasKnownLeader }: RaftState): boolean {
  if (durable.term === 0 || (hasKnownLeader && !doubt.hasRestartedVoter)) return false;
  if (doubt.isBehind) return doubt.rounds < deferredRoundsMax;
  return doubt.rounds === 0 && !votersOf(currentGroup(durable).group).every((id) => votes.has(id));
}

/** The no-op of the new term lets entries of older terms be committed (§5.4.2, §8). */
function becomeLeader(turn: Turn): void {
  const { state, now } = turn;
  state.role = 'leader';
  state.leader = state.id;
  state.votes.clear();
  state.progress.clear();
  followGroup(turn);
  state.proposers.clear();
  state.uncommittedBytes = 0;
  meetLeader(turn, state.id);
  appendAsLeader(turn, noBytes);
  markSeen(turn, state.id);
  state.heartbeatAt = now + state.limits.heartbeatMs;
  broadcast(turn);
}

/** Has this member answered the leader lately? A learner counts only if it has taken entries. */
export function isAnswering(state: RaftState, { id, learner }: GroupMember, now: number): boolean {
  const { heardAt = Number.NEGATIVE_INFINITY, match = 0 } = state.progress.get(id) ?? {};
  if (learner) return match > 0 && now - heardAt < learnerSilenceMs;
  return id === state.id || now - heardAt < 2 * electionMsOf(state);
}

/** A member that stands for no election would otherwise name a dead leader for ever. */
export function forgetSilentLeader(turn: Turn): void {
  const { state, now } = turn;
  const silenceMs = Math.max(learnerSilenceMs, 2 * electionMsOf(state));
  if (state.leader !== undefined && now - state.heardLeaderAt >= silenceMs)
    becomeFollower(turn, state.durable.term, undefined);
}

/** A leader steps down when no majority answers it (check-quorum, thesis §6.2). */
export function checkQuorum(turn: Turn): void {
  const { state, now } = turn;
  const { group } = currentGroup(state.durable);
  const answering = group.members.filter((m) => !m.learner && isAnswering(state, m, now));
  if (isMajority(group, (id) => answering.some((m) => m.id === id))) return;
  becomeFollower(turn, state.durable.term, undefined);
  restTimer(turn);
}

/**
 * Only voters stand for election. A voter may do so until its removal is committed: it may be the only member with the
 * entry that removes it (thesis §4.2.2). It then leads without counting itself.
 */
export function mayStartElection(state: RaftState, now: number): boolean {
  if (state.role === 'leader' || now < state.electionAt) return false;
  // This process may have become late since the timer was set, with a message of the leader still unread.
  if (now - state.heardLeaderAt < electionMsOf(state)) return false;
  return mayLead(state);
}

export function mayLead({ durable, commit, id }: RaftState): boolean {
  if (sponsorOf(durable) !== undefined) return false;
  return isVoter(currentGroup(durable).group, id) || isVoter(groupAt(durable, commit), id);
}
