import { noBytes } from '../base/bytes.js';
import type { GroupChange, Proposal, ProposalResult } from '../gen/keychaindb/v1/raft.js';
import { proposeChange } from './change.js';
import type { Refusal } from './inputs.js';
import { proposalsMax, uncommittedBytesMax, uncommittedEntriesMax } from './limits.js';
import { appendAsLeader, broadcast } from './replication.js';
import { keep, others, type Proposer } from './state.js';
import { refuse, type Turn } from './turn.js';

interface Asked {
  readonly payload: Uint8Array;
  readonly change?: GroupChange | undefined;
}

/** A leader appends the proposal to its log; a follower passes the proposal on, once. */
export function propose(turn: Turn, proposer: Proposer, { payload, change }: Asked): void {
  const { state } = turn;
  if (state.role === 'leader') {
    if (change !== undefined) proposeChange(turn, proposer, change.change);
    else append(turn, proposer, payload);
    return;
  }
  // A follower refuses proposals that another follower has passed on.
  if (proposer.type === 'remote' || state.leader === undefined) {
    refuse(turn, proposer, 'NO_LEADER');
    return;
  }
  const id = state.nextQuestion;
  state.nextQuestion += 1;
  keep(state.forwarded, id, proposer.token, proposalsMax);
  const value = { id, request: undefined, payload, trace: noBytes, change };
  turn.send(state.leader, { $case: 'proposal', value }, { afterSync: false });
}

function append(turn: Turn, proposer: Proposer, payload: Uint8Array): void {
  const { state } = turn;
  const uncommitted = state.durable.log.last.index - state.commit;
  const bytes = state.uncommittedBytes + payload.byteLength;
  if (uncommitted >= uncommittedEntriesMax || bytes > uncommittedBytesMax) {
    refuse(turn, proposer, 'OVERLOADED');
    return;
  }
  // Append nothing during a transfer: the next leader has to have the whole log before it takes over.
  if (state.transfer !== undefined) {
    refuse(turn, proposer, 'NO_LEADER');
    return;
  }
  const { index } = appendAsLeader(turn, payload);
  state.proposers.set(index, proposer);
  broadcast(turn);
}

export function onProposal(turn: Turn, from: string, proposal: Proposal): void {
  const proposer: Proposer = { type: 'remote', from, id: proposal.id };
  if (others(turn.state).some(({ id }) => id === from)) propose(turn, proposer, proposal);
  else refuse(turn, proposer, 'NO_LEADER');
}

export function onProposalResult(turn: Turn, { id, reason, index, result }: ProposalResult): void {
  const token = turn.state.forwarded.get(id);
  if (token === undefined) return;
  turn.state.forwarded.delete(id);
  if (reason === '') turn.effect({ type: 'resolve', token, index, result });
  else turn.effect({ type: 'refuse', token, reason: reason as Refusal });
}

/** The next leader may still commit the entries of these proposers, so their outcome is unknown. */
export function abandonProposers(turn: Turn): void {
  const { state } = turn;
  for (const proposer of state.proposers.values()) refuse(turn, proposer, 'OUTCOME_UNKNOWN');
  state.proposers.clear();
  state.uncommittedBytes = 0;
  const { voterChange } = state;
  state.voterChange = undefined;
  if (voterChange !== undefined) refuse(turn, voterChange.proposer, 'NO_LEADER');
}

/** The leader that got these proposals no longer leads. */
export function abandonForwarded(turn: Turn): void {
  for (const token of turn.state.forwarded.values()) {
    turn.effect({ type: 'refuse', token, reason: 'OUTCOME_UNKNOWN' });
  }
  turn.state.forwarded.clear();
}
