import type { Member } from '../../../gen/keychaindb/v1/coordinator.js';
import { isTail, memberOf, type Name, sameName, servesIn, tailOf } from '../../../model/view.js';
import { type Ledger, stagedVersionsOf } from '../../ledger/ledger.js';
import { historyFromAfter } from '../compaction/history.js';
import { parkedReadsMax } from '../limits.js';
import type { ReadRequest, Refusal } from '../messages.js';
import type { NodeState, WaitingRead } from '../state.js';
import type { Turn } from '../turn.js';
import { whyNotPermitted, whyStandby } from '../writes/permission.js';
import { awaitsLossEntry } from './loss.js';
import { hasReadLease } from './read-lease.js';
import { answerReplicas, confirmTickets, isConfirmed, newestCommittable } from './replica-reads.js';

/*
 * Reads (CRAQ §2.3, R4, R14, R20, R21). The core names a revision, and the shell reads the index at that revision.
 *
 * A serving node with a read lease has every committed entry in its log (invariant 3). So a read is clean, and answered at once, if
 * nothing that it depends on is staged. A dirty read is answered when the entries that were synced at its arrival are committed, or
 * those of them that the tail says are: whichever comes first. Every answer is from the committed state of this node.
 */

/** `now` was read after the requests were taken in. */
export function onReadsReceived(turn: Turn, reads: readonly ReadRequest[], now: number): void {
  const { waiting, counters, self, nextNonce: firstNonce } = turn.state;
  for (const read of reads) {
    const left = advance(turn, { read, through: undefined, firstNonce, askedTail: false }, now);
    if (left === undefined) continue;
    counters.readsWaited += 1;
    if (waiting.reads.length < parkedReadsMax) waiting.reads.push(left);
    else {
      const message = `${parkedReadsMax} reads wait at ${self.id} for a read lease or for the tail`;
      turn.refuse(read.token, { reason: 'OVERLOADED', message });
    }
  }
  askTail(turn, now);
}

/** Answers the reads that need not wait any longer, and forgets those that nobody waits for. */
export function advanceReads(turn: Turn, now: number): void {
  const { waiting } = turn.state;
  if (waiting.reads.length === 0) return;
  const { reads } = waiting;
  waiting.reads = [];
  for (const each of reads) {
    const left = each.read.deadline > now ? advance(turn, each, now) : undefined;
    if (left !== undefined) waiting.reads.push(left);
  }
}

/** Answers or refuses a read. Returns it if it has to wait. */
function advance(turn: Turn, waiting: WaitingRead, now: number): WaitingRead | undefined {
  const { state } = turn;
  const { read } = waiting;
  const through = waiting.through ?? newestCommittable(state, now, read.ticket);
  const verdict = verdictOn(state, read, through);
  if (verdict === 'wait') return through === waiting.through ? waiting : { ...waiting, through };
  if (verdict === 'show') {
    const revision = revisionOf(state.ledger, read);
    turn.effect({ type: 'showRead', read, revision, askedTail: waiting.askedTail });
  } else turn.refuse(read.token, verdict);
  return undefined;
}

/**
 * The revision at which a read that arrives now is answered without waiting. Undefined: it has to wait, or is refused. This changes
 * nothing, so the shell may ask between two steps.
 */
export function revisionNow(state: NodeState, read: ReadRequest, now: number): number | undefined {
  const verdict = verdictOn(state, read, newestCommittable(state, now, read.ticket));
  return verdict === 'show' ? revisionOf(state.ledger, read) : undefined;
}

/**
 * R21: the same for a read of the newest state that has shared the wait of another. That one began after this one had arrived, and this
 * node has answered it at the revision `newest`. So the node has every write and every change of rights that this read must see.
 */
export function revisionAfter(
  state: NodeState,
  read: ReadRequest,
  newest: number,
): number | undefined {
  const { committedRevision } = state.ledger;
  const isShown = committedRevision >= newest && showOrRefuse(state, read) === 'show';
  return isShown ? committedRevision : undefined;
}

/** The one rule for all reads. @param through the newest entry that may have been committed when the read arrived */
function verdictOn(
  state: NodeState,
  read: ReadRequest,
  through: number | undefined,
): 'show' | 'wait' | Refusal {
  const refusal = read.isLocal ? whyNoState(state, read) : whyNotServing(state, read);
  if (refusal !== undefined) return refusal;
  if (!read.isLocal && !isAnswerable(state, read, through)) return 'wait';
  return showOrRefuse(state, read);
}

/** For a read that need not wait any longer. */
function showOrRefuse(state: NodeState, read: ReadRequest): 'show' | Refusal {
  const refusal =
    whyNotPermitted(state, read.claim) ?? whyStale(state, read) ?? whyNoRevision(state, read);
  return refusal ?? 'show';
}

function whyNotServing(state: NodeState, { ticket }: ReadRequest): Refusal | undefined {
  const { active, self, removed } = state;
  if (active !== undefined && !removed && servesIn(active, self)) return undefined;
  if (isConfirmed(state, ticket)) return undefined;
  return { reason: 'NOT_SERVING', message: `${self.id} is not a serving member of the chain` };
}

/**
 * A local read shows the committed state of this node, however old, so a node that is cut off or evicted answers it. It refuses if
 * another node may know more: its store is new or takes in a snapshot, or it lacks the revision.
 */
function whyNoState({ self, ledger, active }: NodeState, read: ReadRequest): Refusal | undefined {
  const hasCopy = ledger.watermark.index > 0 || (active !== undefined && servesIn(active, self));
  if (hasCopy && read.revision <= ledger.committedRevision) return undefined;
  const message = hasCopy
    ? `${self.id} has only the revisions up to ${ledger.committedRevision}`
    : `${self.id} has no whole copy of the data yet`;
  return { reason: 'NOT_SERVING', message };
}

/** Is the committed state of this node new enough for a strong read? */
function isAnswerable(state: NodeState, read: ReadRequest, through: number | undefined): boolean {
  const { ledger } = state;
  const { key, revision, withRevision } = read;
  const isPast = revision > 0 && revision <= ledger.committedRevision && !awaitsLossEntry(state);
  // The past does not change, but rights do. And a staged compaction may be acknowledged already (R15).
  if (isPast && !withRevision && !isBeingCompacted(ledger, read))
    return through !== undefined || !ledger.users.enabled;
  if (through === undefined) return false;
  // A cut may have taken the entry back.
  if (ledger.watermark.index >= Math.min(through, ledger.last.index)) return true;
  // R21: an entry that changes the data may be committed by now.
  const mayLackRevision = withRevision && ledger.revision > ledger.committedRevision;
  return key !== undefined && !mayLackRevision && stagedVersionsOf(ledger, key) === undefined;
}

function isBeingCompacted(ledger: Ledger, { revision, isHeld }: ReadRequest): boolean {
  return isHeld !== true && revision >= ledger.historyFrom && revision < historyFromAfter(ledger);
}

/** The newest state of a standby may be behind etcd's. Its past is the same. */
function whyStale(
  { ledger }: NodeState,
  { showsKeys, isLocal, revision }: ReadRequest,
): Refusal | undefined {
  const isPast = revision > 0 && revision <= ledger.committedRevision;
  return showsKeys && !isLocal && !isPast ? whyStandby(ledger) : undefined;
}

function whyNoRevision(state: NodeState, { revision, isHeld }: ReadRequest): Refusal | undefined {
  const { committedRevision, historyFrom } = state.ledger;
  if (revision > committedRevision) {
    const message = `there is no revision ${revision} yet: the newest one is ${committedRevision}`;
    return { reason: 'REVISION_NOT_FOUND', message };
  }
  if (revision === 0 || revision >= oldestReadable(state, isHeld)) return undefined;
  const message = `revision ${revision} can't be read any more: history begins at revision ${historyFrom}`;
  return { reason: 'COMPACTED', message };
}

/** A list that began within history goes on until the node gives its state up (R20). */
export function oldestReadable({ ledger, kept }: NodeState, isHeld = false): number {
  return isHeld ? kept.base.revision : ledger.historyFrom;
}

function revisionOf({ committedRevision }: Ledger, { revision }: ReadRequest): number {
  return revision > 0 ? revision : committedRevision;
}

/** Sends one query for all reads that wait by now; only one query is in flight. */
export function askTail(turn: Turn, now: number): void {
  const { state } = turn;
  const { active, waiting } = state;
  if (waiting.query !== undefined || !needsQuery(state)) return;
  const tail = tailToAsk(state, now);
  if (active === undefined || tail === undefined) return;
  waiting.query = { nonce: state.nextNonce, epoch: active.epoch, sentAt: now };
  state.nextNonce += 1;
  sendQuery(turn, tail, waiting.query.nonce);
}

function needsQuery({ waiting: { reads, leases }, ledger }: NodeState): boolean {
  return (
    reads.some(({ askedTail }) => !askedTail) ||
    leases.some(({ askedTail, through = 0 }) => !askedTail && through > ledger.watermark.index)
  );
}

/** Without a read lease this node could not use the answer. A tail answers its own dirty reads once it has authority. */
function tailToAsk(state: NodeState, now: number): Member | undefined {
  const tail = state.active && tailOf(state.active);
  return tail && !sameName(tail, state.self) && hasReadLease(state, now) ? tail : undefined;
}

function sendQuery(turn: Turn, tail: Member, nonce: number): void {
  turn.state.counters.queriesSent += 1;
  turn.say(tail, { $case: 'watermarkQuery', value: { nonce } });
}

/** Repeats an overdue query with the same nonce: an answer to either copy serves the reads, however far away the tail is. */
export function repeatLateQuery(turn: Turn, now: number): void {
  const { state } = turn;
  const { query } = state.waiting;
  if (query === undefined || now - query.sentAt <= 2 * state.timing.heartbeatMs) return;
  const tail = tailToAsk(state, now);
  if (tail === undefined) return;
  state.waiting.query = { ...query, sentAt: now };
  sendQuery(turn, tail, query.nonce);
}

/** At activation: reads of this node need a new query, and queries of older epochs are not answered. */
export function dropQueries({ active, waiting }: NodeState): void {
  waiting.query = undefined;
  waiting.queries = waiting.queries.filter((query) => query.epoch >= (active?.epoch ?? 0));
}

/** The tail's side. A query waits until it can be answered, or its epoch is over. */
export function onWatermarkQuery(
  turn: Turn,
  query: { readonly from: Name; readonly epoch: number; readonly nonce: number },
  now: number,
): void {
  const { active, waiting } = turn.state;
  if (active === undefined || query.epoch < active.epoch) return;
  const { from, nonce } = query;
  const isKnown = waiting.queries.some((q) => q.nonce === nonce && sameName(q.from, from));
  if (!isKnown && waiting.queries.length < parkedReadsMax) waiting.queries.push(query);
  answerQueries(turn, now);
}

/** R14: the tail answers only with authority in the epoch of the query, and with valid promises now. */
function answerQueries(turn: Turn, now: number): void {
  const { state } = turn;
  const { active, waiting, ledger } = state;
  if (waiting.queries.length === 0 || active === undefined) return;
  if (!state.authority || !hasReadLease(state, now)) return;
  const { queries } = waiting;
  waiting.queries = queries.filter(({ epoch }) => epoch > active.epoch);
  for (const { from, epoch, nonce } of queries) {
    const to = epoch === active.epoch ? memberOf(active, from) : undefined;
    if (to === undefined) continue;
    state.counters.queriesAnswered += 1;
    turn.say(to, { $case: 'watermarkAnswer', value: { nonce, watermark: ledger.watermark } });
  }
}

/** The reader's side: the answer counts only if the epoch is unchanged and this node has its read lease. */
export function onWatermarkAnswer(
  turn: Turn,
  answer: { readonly from: Name; readonly epoch: number; readonly nonce: number },
  through: number,
  now: number,
): void {
  const { state } = turn;
  const { active, waiting } = state;
  const { query } = waiting;
  if (query?.nonce !== answer.nonce || active === undefined || !isTail(active, answer.from)) return;
  waiting.query = undefined;
  if (active.epoch === query.epoch && answer.epoch === query.epoch && hasReadLease(state, now)) {
    // The tail may have answered before a write that a later read must see.
    const told = <Request>(each: WaitingRead<Request>): WaitingRead<Request> =>
      each.firstNonce <= query.nonce ? withAnswer(each, through) : each;
    waiting.reads = waiting.reads.map(told);
    waiting.leases = waiting.leases.map(told);
    advanceReads(turn, now);
  }
  askTail(turn, now);
}

function withAnswer<Request>(each: WaitingRead<Request>, through: number): WaitingRead<Request> {
  return { ...each, through: Math.min(through, each.through ?? through), askedTail: true };
}

/** The watermark rose, or authority came: reads may be clean now, and queries of other nodes may be answered. */
export function afterCommit(turn: Turn, now: number): void {
  advanceReads(turn, now);
  answerReplicas(turn, now);
  confirmTickets(turn);
  answerQueries(turn, now);
}

/** This node may have its read lease again. */
export function afterReadLeaseChange(turn: Turn, now: number): void {
  if (!hasReadLease(turn.state, now)) return;
  afterCommit(turn, now);
  askTail(turn, now);
}
