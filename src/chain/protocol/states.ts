import { awaitsLossEntry } from './history.js';
import { parkedReadsMax } from './limits.js';
import { whyNoState } from './local-read.js';
import type { Refusal, StateRequest, Token } from './messages.js';
import { whyNotPermitted } from './permission.js';
import { hasReadLease } from './read-lease.js';
import { isConfirmed, newestCommittable } from './replica-reads.js';
import type { NodeState, WaitingState } from './state.js';
import type { Turn } from './turn.js';
import { servesIn } from './views.js';

/*
 * Reads of whole states, e.g. ranges (R20).
 *
 * A state is that of one revision, and does not change any more once it is committed. A read of the newest state waits until
 * everything is committed that was in this node's log when the read came. A serving node with a read lease has every entry
 * that was acknowledged before. So the read needs no message, and sees no half of an entry.
 */

export function onStatesAsked(turn: Turn, asked: readonly StateRequest[], now: number): void {
  const { waiting } = turn.state;
  for (const state of asked) {
    if (waiting.states.length < parkedReadsMax)
      waiting.states.push({ ...state, through: undefined });
    else refuse(turn, state.token, 'OVERLOADED', `${parkedReadsMax} reads wait for a commit`);
  }
  showStates(turn, now);
}

/** Answers each read as soon as its state is committed here. Call this after commits, and when the read lease may have changed. */
export function showStates(turn: Turn, now: number): void {
  const { state } = turn;
  const { waiting } = state;
  if (waiting.states.length === 0) return;
  const asked = waiting.states;
  waiting.states = [];
  for (const each of asked) {
    if (each.deadline <= now) continue;
    const left = show(turn, each, now);
    if (left !== undefined) waiting.states.push(left);
  }
}

/** Returns the read if it has to wait. */
function show(turn: Turn, asked: WaitingState, now: number): WaitingState | undefined {
  const { state } = turn;
  const { ledger, self, active } = state;
  const { token, revision, ticket } = asked;
  if (asked.isLocal === true) {
    showLocally(turn, asked);
    return undefined;
  }
  const isSure = isConfirmed(state, ticket);
  if (!isSure && (state.removed || active === undefined || !servesIn(active, self))) {
    refuse(turn, token, 'NOT_SERVING', `${self.id} is not a serving member of the chain`);
    return undefined;
  }
  // The past does not change, but rights do.
  if (ledger.users.enabled && !isSure && !hasReadLease(state, now)) return asked;
  const isKnown = revision <= ledger.committedRevision && !awaitsLossEntry(state);
  const isPast = revision > 0 && isKnown && !asked.withRevision;
  if (!isPast) {
    const newest = newestCommittable(state, now, ticket);
    if (newest === undefined) return asked;
    const { through = newest } = asked;
    // A cut may have taken the entry back.
    if (ledger.watermark.index < Math.min(through, ledger.last.index)) return { ...asked, through };
    if (revision > ledger.committedRevision) {
      const message = `there is no revision ${revision} yet: the newest one is ${ledger.committedRevision}`;
      refuse(turn, token, 'REVISION_NOT_FOUND', message);
      return undefined;
    }
  }
  showCommitted(turn, asked);
  return undefined;
}

/** If this node is behind the revision, another one may have it. */
function showLocally(turn: Turn, asked: StateRequest): void {
  const { self, ledger } = turn.state;
  const newest = ledger.committedRevision;
  const missing =
    whyNoState(turn.state) ??
    (asked.revision > newest ? `${self.id} has only the revisions up to ${newest}` : undefined);
  if (missing === undefined) showCommitted(turn, asked);
  else refuse(turn, asked.token, 'NOT_SERVING', missing);
}

/** A list that began within history goes on until the node gives its state up (R20). */
export function oldestReadable({ ledger, kept }: NodeState, isHeld = false): number {
  return isHeld ? kept.base.revision : ledger.historyFrom;
}

function showCommitted(turn: Turn, { token, revision, claim, isHeld }: StateRequest): void {
  const { state } = turn;
  const { ledger } = state;
  const refusal = whyNotPermitted(state, claim);
  if (refusal !== undefined) {
    refuse(turn, token, refusal.reason, refusal.message);
    return;
  }
  const at = revision === 0 ? ledger.committedRevision : revision;
  if (at < oldestReadable(state, isHeld)) {
    const message = `revision ${at} can't be read any more: history begins at revision ${ledger.historyFrom}`;
    refuse(turn, token, 'COMPACTED', message);
  } else {
    turn.effect({ type: 'showState', token, revision: at, ...servedBy(state) });
  }
}

function servedBy({ active, ledger }: NodeState): {
  readonly epoch: number;
  readonly watermark: number;
} {
  return { epoch: active?.epoch ?? 0, watermark: ledger.watermark.index };
}

function refuse(turn: Turn, token: Token, reason: Refusal['reason'], message: string): void {
  turn.effect({ type: 'answerRead', token, answer: { type: 'refused', reason, message } });
}
