import { assert } from '../../../base/assert.js';
import { toMapKey } from '../../../base/bytes.js';
import type { View } from '../../../gen/keychaindb/v1/coordinator.js';
import type { EntryId } from '../../../gen/keychaindb/v1/log.js';
import { origin } from '../../../log/event-log.js';
import { fingerprintOf, operationOf } from '../../../model/operations/lookup.js';
import type { AskedWrite } from '../../../model/operations/operation.js';
import { fingerprintOfRecord } from '../../../model/operations/records.js';
import {
  isHead,
  isShort,
  isTail,
  joiningOf,
  type Name,
  sameName,
  servingOf,
} from '../../../model/view.js';
import { holds } from '../../ledger/epoch-ranges.js';
import { outcomeOf } from '../../ledger/fold.js';
import type { Ledger, Session } from '../../ledger/ledger.js';
import { whySessionInDoubt } from '../divergence/doubts.js';
import { answerLeases, endOutdatedLeases } from '../expiry/leases.js';
import {
  blockBytesMax,
  outcomesMax,
  outcomesTotalMax,
  outdatedLeasesMin,
  stagedBytesMax,
  stagedEntriesMax,
} from '../limits.js';
import type { Evaluated, Refusal, WriteRequest } from '../messages.js';
import { afterCommit } from '../reads/read.js';
import type { NodeState } from '../state.js';
import { notHead, type Turn, viewAsHead } from '../turn.js';
import { Draft } from './draft.js';
import { stampOf } from './own-entry.js';
import { ifCertain, whyNotPermitted } from './permission.js';
import { forget, waitFor } from './waiting-writes.js';

/*
 * Writes: admitted at the head (R12), committed by the tail (R7, R9, R11), and acknowledged by a server that knows of the
 * commit (R15).
 */

/** The head decides a batch: one block, one group commit. */
export function onWritesReceived(
  turn: Turn,
  writes: readonly WriteRequest[],
  now: number,
  wall: number,
): void {
  const { state } = turn;
  if (viewAsHead(state) === undefined) {
    for (const { token } of writes) turn.refuse(token, notHead(state));
    return;
  }
  if (state.leaseTimes.keyLeases.outdated.size >= outdatedLeasesMin)
    endOutdatedLeases(turn, now, wall);
  const draft = new Draft(state, stampOf(state, wall), now);
  const { alarm } = state.space;
  for (const write of writes) {
    if (now >= write.deadline) continue;
    const refusal = whyNotPermitted(state, write.claim) ?? whySessionInDoubt(state, write.request);
    if (refusal === undefined) admit(turn, draft, write);
    else turn.refuse(write.token, ifCertain(state, refusal, now));
  }
  if (state.space.alarm !== alarm) turn.effect({ type: 'beat' });
  draft.appendTo(turn);
  commitWhatMay(turn, now);
}

/** One write: refused, answered from its recorded outcome, joined to its staged entry, or drafted. */
function admit(turn: Turn, draft: Draft, write: WriteRequest): void {
  const { ledger } = turn.state;
  const client = toMapKey(write.request.clientId);
  const session = ledger.sessions.get(client);
  if (session !== undefined && answerRepeated(turn, session, write)) return;
  // A write staged after the expiry would give an outcome to a client that must have none.
  if (ledger.expired.has(client) || ledger.expiring.has(client)) {
    turn.refuse(write.token, {
      reason: 'SESSION_EXPIRED',
      message: 'the session of this client was expired after a long silence: its outcomes are gone',
    });
    return;
  }
  const drafted = draft.requestOf(client, write.request.seq);
  if (drafted !== undefined) {
    if (fingerprintOf(drafted.write.asked) === fingerprintOf(write.asked)) {
      draft.join(drafted, write);
    } else turn.refuse(write.token, reused(write));
    return;
  }
  const full = whatIsFull(turn.state, draft, write, session);
  if (full !== undefined) {
    turn.refuse(write.token, { reason: 'OVERLOADED', message: full });
    return;
  }
  const isAlone = operationOf(write.asked).needsOwnBlock === true;
  if (isAlone) draft.appendTo(turn);
  const refusal = draft.add(write, client);
  if (refusal !== undefined) turn.refuse(write.token, refusal);
  if (isAlone || draft.bytes >= blockBytesMax) draft.appendTo(turn);
}

/** Answers a request that came before, or lets it wait for its staged entry. False: the request is new. */
function answerRepeated(turn: Turn, session: Session, write: WriteRequest): boolean {
  const { state } = turn;
  const { seq } = write.request;
  const outcome = session.outcomes.get(seq);
  if (outcome !== undefined) {
    const { fingerprint } = outcome;
    if (fingerprint !== 0 && fingerprint !== fingerprintOf(write.asked)) {
      turn.refuse(write.token, reused(write));
      return true;
    }
    const evaluated = evaluatedEarlier(write.asked);
    turn.effect({ type: 'answerWrite', token: write.token, outcome, evaluated });
    return true;
  }
  const staged = session.staged.get(seq);
  if (staged !== undefined) {
    if (!isStagedFor(state.ledger, staged.index, write)) {
      turn.refuse(write.token, reused(write));
      return true;
    }
    waitFor(state, staged, evaluatedEarlier(write.asked), write.token);
    return true;
  }
  if (seq < session.answeredBelow) {
    turn.refuse(write.token, {
      reason: 'SESSION_EXPIRED',
      message: `request ${seq} was answered already: the client said so (answered_below ${session.answeredBelow})`,
    });
    return true;
  }
  return false;
}

/** Says which limit leaves no room for one more write. Undefined: there is room. */
function whatIsFull(
  { ledger, waiting: { resultBytes } }: NodeState,
  draft: Draft,
  write: WriteRequest,
  session: Session | undefined,
): string | undefined {
  const outstanding = (session?.outcomes.size ?? 0) + (session?.staged.size ?? 0);
  if (outstanding >= outcomesMax) {
    return `a client may have ${outcomesMax} requests whose answers it hasn't confirmed (answered_below)`;
  }
  const bytes = ledger.stagedBytes + draft.bytes + resultBytes;
  if (ledger.stagedEntries + draft.size >= stagedEntriesMax || bytes >= stagedBytesMax) {
    return `${ledger.stagedEntries} writes wait for their commit: at most ${stagedEntriesMax}, or ${stagedBytesMax} bytes`;
  }
  const crowd = outcomesInTheWay(ledger, draft.size, write, session);
  if (crowd > 0) {
    return `${crowd} outcomes wait for clients to confirm their answers (answered_below) and the limit is ${outcomesTotalMax}: this client has ${outstanding} of them`;
  }
  return undefined;
}

/**
 * The number of outcomes of all clients if it leaves no room for another outcome of this client; else 0. An outcome is never
 * forgotten for want of room: its request could run twice (R12).
 */
function outcomesInTheWay(
  ledger: Ledger,
  drafted: number,
  { request }: WriteRequest,
  session: Session | undefined,
): number {
  const total = ledger.outcomeCount + ledger.stagedEntries + drafted;
  if (total < outcomesTotalMax) return 0;
  const [oldest] = session?.outcomes.keys() ?? [];
  // This request confirms old answers, and so makes room for its own outcome.
  if (oldest !== undefined && oldest < request.answeredBelow) return 0;
  const own = (session?.outcomes.size ?? 0) + (session?.staged.size ?? 0);
  const isWithinShare = own < shareOfOutcomes(ledger);
  return isWithinShare && total < 2 * outcomesTotalMax ? 0 : total;
}

/** Outcomes that each client may have while all clients together have too many. */
export function shareOfOutcomes({ sessions }: Ledger): number {
  return Math.max(1, outcomesTotalMax / Math.max(1, sessions.size));
}

/** Whether the staged entry of a request holds this very operation. */
function isStagedFor(ledger: Ledger, index: number, write: WriteRequest): boolean {
  const block = ledger.staged.find(({ end }) => end.index >= index);
  const entry = block?.entries.find(({ envelope }) => envelope.index === index);
  assert(entry !== undefined, 'a staged request has its entry', { index });
  return fingerprintOfRecord(entry.record) === fingerprintOf(write.asked);
}

/** A request id names one operation: if another operation were answered with its outcome, that operation would be lost (R12). */
function reused({ request }: WriteRequest): Refusal {
  return {
    reason: 'REQUEST_ID_REUSED',
    message: `request ${request.seq} of this client was another operation; this one was not applied: give it a request id of its own`,
  };
}

/** Results are kept until the commit only: afterwards history has the state that gives them again (R22). */
function evaluatedEarlier(asked: AskedWrite): Evaluated | undefined {
  return operationOf(asked).hasResults ? { asked, results: undefined } : undefined;
}

/** The tail has the token: it takes authority once everything that its log has now is committed (R7). */
export function takeToken(turn: Turn): void {
  turn.emit({ type: 'TokenReceived', through: turn.state.ledger.last.index });
}

/** Everything up to here is synced at this node and at every member before it (R11). */
export function syncedThrough({ ledger, up, active, self }: NodeState): EntryId {
  if (active !== undefined && isHead(active, self)) return ledger.synced;
  if (up === undefined || !up.reconciled) return origin;
  return up.syncedThrough.index < ledger.synced.index ? up.syncedThrough : ledger.synced;
}

/** The tail commits the entries that it, all members before it and the JOINING member have synced (R9, R11). */
export function commitWhatMay(turn: Turn, now: number): void {
  const { state } = turn;
  const { active, ledger } = state;
  if (active === undefined || state.removed || state.authorityAt === undefined) return;
  if (!isTail(active, state.self)) return;
  // C2: an eligible store may lack what this tail holds.
  if (isShort(active)) return;
  let limit = syncedThrough(state);
  const joining = joiningOf(active);
  if (joining !== undefined) {
    const { down } = state;
    const acked = down !== undefined && sameName(down.from, joining) ? (down.acked?.index ?? 0) : 0;
    if (acked < limit.index) limit = down?.acked ?? origin;
  }
  if (limit.index > ledger.watermark.index) commit(turn, endAtOrBelow(state, limit.index), now);
  if (!state.authority && ledger.watermark.index >= state.authorityAt) {
    turn.emit({ type: 'AuthorityTaken' });
    turn.effect({ type: 'beat' });
    afterCommit(turn, now);
  }
}

/** The newest block's end at or below an index. */
function endAtOrBelow(state: NodeState, index: number): EntryId {
  let end = state.ledger.watermark;
  for (const block of state.ledger.staged) {
    if (block.end.index > index) break;
    end = block.end;
  }
  return end;
}

/** Commits through a watermark that came over a reconciled link of this epoch. */
export function commitThroughKnown(turn: Turn, watermark: EntryId, now: number): void {
  const { state } = turn;
  const { ledger } = state;
  if (watermark.index <= ledger.watermark.index) return;
  if (watermark.index > ledger.last.index) {
    // The watermark is ahead of this log, which is a prefix of the predecessor's: everything in it is committed.
    commit(turn, ledger.last, now);
    return;
  }
  assert(holds(ledger.epochRanges, watermark), 'a watermark names an entry of the same log', {
    watermark,
    last: ledger.last,
  });
  commit(turn, endAtOrBelow(state, watermark.index), now);
}

function commit(turn: Turn, through: EntryId, now: number): void {
  const { state } = turn;
  const { ledger } = state;
  if (through.index <= ledger.watermark.index) return;
  answerCommitted(turn, through);
  turn.emit({ type: 'Committed', through });
  // The source of a spare knows of the commit.
  if (state.up?.reconciled === true && !state.up.isSpare) {
    turn.effect({ type: 'acknowledge', dial: state.up.dial });
  }
  const { active, down } = state;
  if (active !== undefined && isTail(active, state.self)) {
    sendCommitNotices(turn, active, through);
    if (down !== undefined) turn.effect({ type: 'refreshFollower', link: down.link });
  }
  afterCommit(turn, now);
  answerLeases(turn, now);
}

/** R15. The predecessor has the acknowledgment. The head comes last, so that the others mostly know before its clients do. */
function sendCommitNotices(turn: Turn, active: View, watermark: EntryId): void {
  for (const member of servingOf(active).slice(0, -2).reverse()) {
    turn.say(member, { $case: 'committed', value: watermark });
  }
}

/** R15: a notice only overtakes the acknowledgment on the link, so a member may ignore any notice. */
export function onCommitNotice(
  turn: Turn,
  { from, epoch }: { readonly from: Name; readonly epoch: number },
  watermark: EntryId,
  now: number,
): void {
  const { active, ledger, self, up } = turn.state;
  if (active?.epoch !== epoch || !isTail(active, from)) return;
  if (up?.reconciled !== true && !isHead(active, self)) return;
  if (!holds(ledger.epochRanges, watermark)) return;
  commitThroughKnown(turn, watermark, now);
}

/** Answers the requests that wait for these entries. Effects leave after the events of their step, so after the commit. */
function answerCommitted(turn: Turn, through: EntryId): void {
  const { state } = turn;
  const { writes } = state.waiting;
  if (writes.size === 0) return;
  for (const block of state.ledger.staged) {
    if (block.end.index > through.index) break;
    for (const entry of block.entries) {
      const { index, generation } = entry.envelope;
      const waiting = writes.get(index);
      if (waiting === undefined) continue;
      const { id, tokens, evaluated } = waiting;
      assert(id.generation === generation, 'a waiting request is that of the entry', { id });
      forget(state, waiting);
      const outcome = outcomeOf(entry);
      for (const token of tokens) turn.effect({ type: 'answerWrite', token, outcome, evaluated });
    }
  }
}

const unknown: Refusal = {
  reason: 'OUTCOME_UNKNOWN',
  message: 'the node left the chain before the write was committed: it may be applied yet',
};

/** Answers requests that have lost their entry to a cut: they may have been sent again elsewhere, so the outcome is unknown. */
export function failCutWrites(turn: Turn, after: number): void {
  for (const [index, waiting] of turn.state.waiting.writes) {
    if (index <= after) continue;
    forget(turn.state, waiting);
    for (const token of waiting.tokens) turn.refuse(token, unknown);
  }
}
