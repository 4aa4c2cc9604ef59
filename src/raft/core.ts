import { assert } from '../base/assert.js';
import { noBytes } from '../base/bytes.js';
import type { EntryId } from '../gen/keychaindb/v1/log.js';
import type { RaftMessage } from '../gen/keychaindb/v1/raft.js';
import type { LogBlock } from '../log/event-log.js';
import type { Decision } from '../log/loop/loop.js';
import {
  continueVoterChange,
  expireVoterChange,
  followAddress,
  isSurelyRemoved,
  leaveIfRemoved,
  markSeen,
  tellRemoved,
} from './change.js';
import {
  becomeFollower,
  checkQuorum,
  countOwnVote,
  forgetSilentLeader,
  mayLead,
  mayStartElection,
  noDoubt,
  onLeaderRefused,
  onVoteRequest,
  onVoteResponse,
  restTimer,
  startElection,
  startPreVote,
  untilElection,
} from './election.js';
import type { Admission, RaftEffect, RaftInput } from './inputs.js';
import { isFromOlderCopy, provesOlderCopy } from './lone-voter.js';
import { freeOne, mayCarry } from './progress.js';
import { onProposal, onProposalResult, propose } from './proposal.js';
import { askRead, confirmReads, onReadRequest, onReadResult, releaseReads } from './reads.js';
import {
  advanceCommit,
  broadcast,
  onAppendRequest,
  onAppendResponse,
  syncsFirst,
} from './replication.js';
import { isSnapshotDue, onSnapshotMade, onSnapshotRequest } from './snapshot.js';
import {
  currentGroup,
  type DurableState,
  hearsLeader,
  type RaftEvent,
  type RaftLimits,
  type RaftState,
  snapshotId,
} from './state.js';
import { continueTransfer, expireTransfer } from './transfer.js';
import { refuse, settle, Turn } from './turn.js';

/**
 * The number of the first question to a leader: random, so that no number is used again after a restart. Else a late answer
 * to the previous process would answer the wrong question (B6). `chance`: in [0, 1); the numbers stay exact.
 */
function firstQuestion(chance: number): number {
  return 1 + Math.floor(chance * 2 ** 32) * 2 ** 20;
}

/** A member that has just started: it has no leader and knows of no commit after its snapshot. */
export function startState(
  own: { readonly id: string; readonly address: string; readonly unsure?: boolean },
  limits: RaftLimits,
  durable: DurableState,
  now: number,
  chance: number,
): RaftState {
  const { id, address, unsure = false } = own;
  const last = durable.log.last.index;
  const [newest] = last > durable.log.base.index ? durable.log.between(last, last) : [];
  const at = snapshotId(durable.snapshot).index;
  const state: RaftState = {
    id,
    address,
    limits,
    durable,
    role: 'follower',
    leader: undefined,
    unsure,
    commit: at,
    applied: at,
    caughtUpAt: Number.POSITIVE_INFINITY,
    synced: last,
    storedTerm: durable.term,
    storing: [],
    nextStore: 1,
    votes: new Map(),
    hasKnownLeader: false,
    doubt: noDoubt(),
    progress: new Map(),
    round: 0,
    electionAt: now,
    heartbeatAt: now,
    heardLeaderAt: Number.NEGATIVE_INFINITY,
    proposers: new Map(),
    uncommittedBytes: 0,
    forwarded: new Map(),
    nextQuestion: firstQuestion(chance),
    reads: [],
    askedReads: new Map(),
    readyReads: [],
    voterChange: undefined,
    transfer: undefined,
    removed: false,
    lateMs: 0,
    snapshotAsked: at,
    lastAt: Math.max(newest?.entries[0]?.at ?? 0, durable.snapshot?.time ?? 0),
  };
  state.electionAt += untilElection(state, chance);
  return state;
}

/** Decides one input: pure but for `state`, which it alone owns. Ongaro & Ousterhout 2014, §5. */
export function step(state: RaftState, input: RaftInput): Decision<RaftEvent, RaftEffect> {
  const turn = new Turn(state, input);
  if (!state.removed) decide(turn, input);
  return turn.finish();
}

function decide(turn: Turn, input: RaftInput): void {
  switch (input.type) {
    case 'Ticked':
      turn.state.lateMs = input.lateMs ?? 0;
      onTick(turn);
      break;
    case 'Admitted':
      onAdmitted(turn, input);
      break;
    case 'LeaderRefused':
      onLeaderRefused(turn, input.leader);
      break;
    case 'MessageReceived':
      if (!turn.state.unsure) onMessage(turn, input.message, input.blocks);
      break;
    case 'Proposed':
      propose(turn, { type: 'local', token: input.token }, input);
      break;
    case 'ChangeProposed': {
      const { token, change } = input;
      propose(turn, { type: 'local', token }, { payload: noBytes, change });
      break;
    }
    case 'ReadAsked':
      askRead(turn, input.token);
      break;
    case 'Stored':
      onStored(turn, input.id);
      break;
    case 'SnapshotMade':
      onSnapshotMade(turn, input.index, input.state);
      break;
  }
  leaveIfRemoved(turn);
}

/**
 * The other members have shown that nothing depends on data that this folder may have lost (decision 16). A vote in the
 * newest term may be forgotten too: this member gives that vote to itself, so that no other candidate gets it.
 */
function onAdmitted(turn: Turn, { group, term }: Admission): void {
  const { state } = turn;
  if (!state.unsure) return;
  state.unsure = false;
  if (group.members.length > 0) turn.emit({ type: 'GroupFounded', group });
  if (term > 0) turn.emit({ type: 'TermVoted', term, vote: state.id });
  restTimer(turn);
}

/** Would a tick change nothing? So it is at a follower that hears its leader. */
export function isIdle(state: RaftState, now: number, lateMs: number): boolean {
  const waits = state.transfer !== undefined || state.voterChange !== undefined;
  return state.role !== 'leader' && !waits && now < state.electionAt && lateMs === state.lateMs;
}

function onTick(turn: Turn): void {
  const { state, now } = turn;
  expireTransfer(turn);
  expireVoterChange(turn);
  if (state.role === 'leader') checkQuorum(turn);
  else if (mayStartElection(state, now)) startPreVote(turn);
  else forgetSilentLeader(turn);
  if (state.role !== 'leader' || now < state.heartbeatAt) return;
  // The tick that is due next may come a little early.
  state.heartbeatAt = now + 0.75 * state.limits.heartbeatMs;
  for (const progress of state.progress.values()) {
    progress.probed = false;
    if (!mayCarry(progress)) freeOne(progress);
  }
  broadcast(turn);
  followAddress(turn, state.id, state.address);
}

/**
 * Terms by which a message may be ahead. Elections never get that far, and one message with a much larger term would use up
 * the range of terms: nobody could lead again.
 */
const termLeapMax = 2 ** 32;

type MessageBody = NonNullable<RaftMessage['message']>;

/** Decides whether a message counts, by its sender and its term. */
function onMessage(turn: Turn, message: RaftMessage, blocks: readonly LogBlock[]): void {
  const { state } = turn;
  const { from, term, to } = message;
  const body = message.message;
  if (from === state.id || body === undefined) return;
  const { durable } = state;
  if (term > durable.term + termLeapMax || isFromOlderCopy(state, message)) return;
  // The voter may mean a directory that has replaced this one at its address.
  if (provesOlderCopy(state, message)) {
    state.removed = true;
    turn.effect({ type: 'outgrown', by: { id: from, address: message.address } });
    return;
  }
  if (to !== state.id) return;
  if (body.$case === 'removed') {
    // Believe this only from a member of the current group.
    if (!currentGroup(durable).group.members.some(({ id }) => id === from)) return;
    turn.effect({ type: 'removed' });
    state.removed = true;
    return;
  }
  // A removed member may not know of its removal, so tell it (B12). Still accept `timeoutNow`, the last message of a leader
  // that leaves. An unknown sender may be new.
  if (isSurelyRemoved(state, from) && body.$case !== 'timeoutNow') {
    turn.send(from, { $case: 'removed', value: {} }, { afterSync: false });
    return;
  }
  if (term < durable.term) {
    answerOldTerm(turn, from, body);
    return;
  }
  if (term > durable.term && !acceptNewerTerm(turn, from, term, body)) return;
  handle(turn, message, blocks);
}

/** A newer term makes this member a follower, unless the message asks for a pre-vote or grants one. False: ignore the message. */
function acceptNewerTerm(turn: Turn, from: string, term: number, body: MessageBody): boolean {
  const isVote = body.$case === 'voteRequest';
  // A member that hears its leader does not vote for another one, unless the leader hands over.
  if (isVote && hearsLeader(turn.state, turn.now) && !body.value.transfer) return false;
  const keepsTerm =
    (isVote && body.value.preVote) ||
    (body.$case === 'voteResponse' && body.value.preVote && body.value.granted);
  if (keepsTerm) return true;
  const isLeaders = body.$case === 'appendRequest' || body.$case === 'snapshotRequest';
  becomeFollower(turn, term, isLeaders ? from : undefined);
  if (isVote) restTimer(turn);
  return true;
}

/** Handles a message of the present term, or of a pre-vote for a newer one. */
function handle(turn: Turn, message: RaftMessage, blocks: readonly LogBlock[]): void {
  const { from, term, message: body } = message;
  switch (body?.$case) {
    case 'voteRequest':
      onVoteRequest(turn, from, term, body.value);
      return;
    case 'voteResponse':
      onVoteResponse(turn, from, term, body.value);
      return;
    case 'appendRequest':
    case 'snapshotRequest':
      hearLeader(turn, from, term);
      if (leaveIfOlder(turn, body.value.acknowledged)) return;
      if (body.$case === 'appendRequest') onAppendRequest(turn, from, body.value, blocks);
      else onSnapshotRequest(turn, from, body.value);
      return;
    case 'appendResponse':
      if (turn.state.role !== 'leader') return;
      onAppendResponse(turn, from, body.value);
      markSeen(turn, from);
      confirmReads(turn);
      continueVoterChange(turn);
      followAddress(turn, from, message.address);
      continueTransfer(turn);
      return;
    case 'timeoutNow':
      if (from === turn.state.leader && mayLead(turn.state)) startElection(turn, true);
      return;
    case 'proposal':
      onProposal(turn, from, body.value);
      return;
    case 'proposalResult':
      onProposalResult(turn, body.value);
      return;
    case 'readRequest':
      onReadRequest(turn, from, body.value.id);
      return;
    case 'readResult':
      onReadResult(turn, body.value);
      return;
  }
}

function hearLeader(turn: Turn, from: string, term: number): void {
  const { state, now } = turn;
  if (state.role !== 'follower' || state.leader !== from) becomeFollower(turn, term, from);
  state.heardLeaderAt = now;
  restTimer(turn);
}

/** A sender that is behind learns the term from the answer. A result of an older term is still a result. */
function answerOldTerm(turn: Turn, from: string, body: MessageBody): void {
  const options = { afterSync: true };
  if (body.$case === 'appendRequest' || body.$case === 'snapshotRequest') {
    // Don't return the round: the sender may have restarted since, and would confirm its new reads with an old round (B6).
    const value = { accepted: false, match: 0, conflict: undefined, round: 0 };
    turn.send(from, { $case: 'appendResponse', value }, options);
  } else if (body.$case === 'voteRequest') {
    const value = { preVote: body.value.preVote, granted: false };
    turn.send(from, { $case: 'voteResponse', value }, options);
  } else if (body.$case === 'proposalResult') {
    onProposalResult(turn, body.value);
  } else if (body.$case === 'proposal') {
    refuse(turn, { type: 'remote', from, id: body.value.id }, 'NO_LEADER');
  } else if (body.$case === 'readRequest') {
    const value = { id: body.value.id, reason: 'NO_LEADER', index: 0 };
    turn.send(from, { $case: 'readResult', value }, options);
  }
}

/** This write and all before it are on the own disk. Entries that were cut since don't count. */
function onStored(turn: Turn, id: number): void {
  const { state } = turn;
  while ((state.storing[0]?.id ?? Number.POSITIVE_INFINITY) <= id) {
    const stored = state.storing.shift();
    if (stored === undefined) break;
    state.synced = Math.max(state.synced, stored.through);
    state.storedTerm = stored.term;
    for (const effect of stored.effects) turn.effect(effect);
  }
  countOwnVote(turn);
  advanceCommit(turn);
  // A promotion is not committed by this disk alone, and has waited for it.
  if (state.role === 'leader' && state.commit < state.synced && syncsFirst(state)) broadcast(turn);
  continueTransfer(turn);
}

/** After an entry was applied: its proposer gets the result, and reads that waited for the entry go on. */
export function answerApplied(
  state: RaftState,
  index: number,
  result: Uint8Array,
): readonly RaftEffect[] {
  state.applied = index;
  const turn = new Turn(state, { now: 0, chance: 0, wall: 0 });
  const proposer = state.proposers.get(index);
  if (proposer !== undefined) {
    state.proposers.delete(index);
    settle(turn, proposer, index, result);
  }
  tellRemoved(turn, index);
  releaseReads(turn);
  // Ask once, even if more entries are applied before the snapshot is made.
  if (isSnapshotDue(state)) {
    state.snapshotAsked = index;
    turn.effect({ type: 'takeSnapshot' });
  }
  return turn.effects;
}

/** After the state machine was restored from a snapshot. */
export function answerRestored(state: RaftState, index: number): readonly RaftEffect[] {
  state.applied = index;
  const turn = new Turn(state, { now: 0, chance: 0, wall: 0 });
  releaseReads(turn);
  return turn.effects;
}

/**
 * Does the log lack an entry that this member has acknowledged in the present term? Then its folder is an older copy, and votes
 * may be missing too: this member takes no part any more (decision 18). Within a term a follower never cuts entries that it has
 * acknowledged, so late, repeated or reordered messages cause no false alarm. `acknowledged`: from the present term's leader.
 */
function leaveIfOlder(turn: Turn, acknowledged: EntryId | undefined): boolean {
  const { state } = turn;
  const { log } = state.durable;
  const { index, generation } = acknowledged ?? { index: 0, generation: 0 };
  if (index <= log.base.index) return false;
  const isThere = generation === 0 ? index <= log.last.index : log.termAt(index) === generation;
  if (isThere) return false;
  state.removed = true;
  turn.effect({ type: 'forgot', index });
  return true;
}

/** Checks one member after every step (Raft figure 3; the TLA+ specification's state invariants). */
export function assertInvariants(state: RaftState): void {
  const { durable, commit, applied, synced, role } = state;
  const { term } = durable;
  const { last, base } = durable.log;
  const snapshot = snapshotId(durable.snapshot);
  assert(applied <= commit, 'only committed entries are applied', { applied, commit });
  assert(commit <= last.index, 'what is committed is in the log', { commit, last });
  assert(synced <= last.index, 'what is synced is in the log', { synced, last });
  assert(last.generation <= term, 'no entry is of a later term', { last, term });
  assert(base.index <= snapshot.index, 'a snapshot stands for what is not kept', {
    base,
    snapshot,
  });
  assert(snapshot.index <= commit, 'a snapshot is of what is committed', { snapshot, commit });
  if (role === 'leader') {
    assert(durable.vote === state.id, 'a leader voted for itself', { vote: durable.vote });
    assert(state.leader === state.id, 'a leader follows itself', { leader: state.leader });
    for (const [peer, { match, next }] of state.progress) {
      const isWithin = match < next && next <= last.index + 1;
      assert(isWithin, 'a follower is within the log', { peer, match, next, last });
    }
  }
}
