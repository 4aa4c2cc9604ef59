import { toMapKey } from '../../base/bytes.js';
import type { KeyValue } from '../../data/key-value.js';
import type { Member } from '../../gen/keychaindb/v1/coordinator.js';
import type { EntryId } from '../../gen/keychaindb/v1/log.js';
import { origin } from '../../log/event-log.js';
import { objectOf } from '../ledger/fold.js';
import { type Ledger, type StagedVersion, stagedVersionsOf } from '../ledger/ledger.js';
import { headerTo } from './header.js';
import { parkedReadsMax } from './limits.js';
import { whyNoState } from './local-read.js';
import type { ReadAnswer, ReadRequest } from './messages.js';
import { whyNotPermitted } from './permission.js';
import { hasReadLease } from './read-lease.js';
import { answerReplicas, confirmTickets, isConfirmed } from './replica-reads.js';
import type { ParkedRead } from './state.js';
import { showStates } from './states.js';
import type { Turn } from './turn.js';
import { isTail, memberOf, type Name, sameName, servesIn, servingOf } from './views.js';

/*
 * Reads (CRAQ §2.3, R4, R14).
 *
 * Clean key (nothing staged above the watermark): answered here.
 * Dirty key: the tail is asked for its watermark; the answer is the newest version at or below it.
 * A read that asks for the newest revision is dirty while any change is staged (R21).
 * An answer is never staged data that isn't committed, and never the last committed value while a newer one might be.
 * A local read is answered with the last committed value that this node knows.
 */

/** `now` was read after the requests were taken in and after their objects were loaded. */
export function onReadsReceived(turn: Turn, reads: readonly ReadRequest[], now: number): void {
  for (const read of reads) takeRead(turn, read, now);
  askTail(turn, now);
}

function takeRead(turn: Turn, read: ReadRequest, now: number): void {
  const { state } = turn;
  if (read.isLocal === true) {
    takeLocalRead(turn, read);
    return;
  }
  if (isConfirmed(state, read.ticket)) {
    answerCommitted(turn, read);
    return;
  }
  if (state.removed || state.active === undefined || !servesIn(state.active, state.self)) {
    answer(turn, read, {
      type: 'refused',
      reason: 'NOT_SERVING',
      message: `${state.self.id} is not a serving member of the chain`,
    });
    return;
  }
  if (!hasReadLease(state, now)) {
    parkForReadLease(turn, read);
    return;
  }
  if (isRefused(turn, read)) return;
  const { ledger } = state;
  const isDirty = read.keys.some(({ key }) => stagedVersionsOf(ledger, toMapKey(key)));
  const isCertain = !isDirty && !mayLackRevision(ledger, read);
  // The stored objects of a tail with authority are the newest committed ones (R7).
  if (isCertain || state.authority) {
    answerFound(turn, read, read.stored, read.askedTail ?? false);
    return;
  }
  // The tail has said that everything through `floor` is committed, even if the watermark of this node is still lower.
  const { floor } = read;
  if (floor === undefined) {
    parkDirty(turn, read);
    return;
  }
  const found = read.keys.map(({ key }, i) => {
    const staged = newestAt(stagedVersionsOf(ledger, toMapKey(key)), floor);
    return staged === undefined ? read.stored[i] : objectOf(staged);
  });
  answerFound(turn, read, found, true, floor);
}

/** R21: the read asks for the newest revision, and an entry that changes the data may be committed by now. */
function mayLackRevision(
  { revision, committedRevision }: Ledger,
  { withRevision = false }: ReadRequest,
): boolean {
  return withRevision && revision > committedRevision;
}

/** The stored objects are the committed state: staged versions stay out. */
function answerCommitted(turn: Turn, read: ReadRequest): void {
  if (!isRefused(turn, read)) answerFound(turn, read, read.stored, false);
}

function takeLocalRead(turn: Turn, read: ReadRequest): void {
  const missing = whyNoState(turn.state);
  if (missing === undefined) answerCommitted(turn, read);
  else answer(turn, read, { type: 'refused', reason: 'NOT_SERVING', message: missing });
}

/** Refuses a read that its sender may not send. */
function isRefused(turn: Turn, read: ReadRequest): boolean {
  const refusal = whyNotPermitted(turn.state, read.claim);
  if (refusal === undefined) return false;
  answer(turn, read, { type: 'refused', reason: refusal.reason, message: refusal.message });
  return true;
}

function answer(turn: Turn, read: ReadRequest, what: ReadAnswer): void {
  turn.effect({ type: 'answerRead', token: read.token, answer: what });
}

/** @param through the entry through which everything is committed, if the watermark of this node may be lower */
function answerFound(
  turn: Turn,
  read: ReadRequest,
  found: readonly (KeyValue | undefined)[],
  askedTail: boolean,
  through = 0,
): void {
  const { state } = turn;
  const namesRevision = read.isLocal || read.withRevision;
  answer(turn, read, {
    type: 'value',
    found,
    askedTail,
    revision: namesRevision ? committedRevisionAt(state.ledger, through) : undefined,
    epoch: state.active?.epoch ?? 0,
    watermark: state.ledger.watermark.index,
  });
}

/** Of the data after this entry, or after the watermark if that is newer. */
function committedRevisionAt({ staged, committedRevision }: Ledger, through: number): number {
  const newest = staged.findLast(({ end }) => end.index <= through);
  return newest?.revisions.after ?? committedRevision;
}

function parkForReadLease(turn: Turn, read: ReadRequest): void {
  const { awaitingReadLease, parked } = turn.state.waiting;
  if (awaitingReadLease.length + parked.length >= parkedReadsMax) overloaded(turn, read);
  else awaitingReadLease.push(read);
}

function parkDirty(turn: Turn, read: ReadRequest): void {
  const { awaitingReadLease, parked } = turn.state.waiting;
  const waiting = { read, keys: read.keys.map(({ key }) => toMapKey(key)) };
  if (awaitingReadLease.length + parked.length >= parkedReadsMax) overloaded(turn, read);
  else parked.push(waiting);
}

function overloaded(turn: Turn, read: ReadRequest): void {
  answer(turn, read, {
    type: 'refused',
    reason: 'OVERLOADED',
    message: `${parkedReadsMax} reads wait at ${turn.state.self.id} for a read lease or for the tail`,
  });
}

/**
 * Answers with the newest versions at or below `through`, which is committed. If a key has no staged version that is so old, its
 * stored object is the newest one, and is loaded again.
 */
function resolveAt(turn: Turn, { read, keys }: ParkedRead, through: number): void {
  const found: (KeyValue | undefined)[] = [];
  for (const key of keys) {
    const staged = newestAt(stagedVersionsOf(turn.state.ledger, key), through);
    if (staged === undefined) {
      turn.effect({ type: 'readAgain', read: { ...read, floor: through, askedTail: true } });
      return;
    }
    found.push(objectOf(staged));
  }
  answerFound(turn, read, found, true, through);
}

function newestAt(
  versions: readonly StagedVersion[] = [],
  through: number,
): StagedVersion | undefined {
  let newest: StagedVersion | undefined;
  for (const version of versions) {
    if (version.index > through) break;
    newest = version;
  }
  return newest;
}

/** Sends one query for all waiting reads that no query covers yet; only one query is in flight. */
export function askTail(turn: Turn, now: number): void {
  const { state } = turn;
  const { active, waiting } = state;
  if (waiting.query !== undefined || waiting.parked.length === 0) return;
  // Without a read lease this node could not use the answer, and would send the next query at once.
  if (active === undefined || !hasReadLease(state, now)) return;
  const tail = servingOf(active).at(-1);
  // A tail without authority answers its own dirty reads once it has authority.
  if (tail === undefined || sameName(tail, state.self)) return;
  const nonce = state.nextNonce;
  state.nextNonce += 1;
  waiting.query = { nonce, epoch: active.epoch, sentAt: now, covers: waiting.parked };
  waiting.parked = [];
  sendQuery(turn, tail, nonce);
}

function sendQuery(turn: Turn, tail: Member, nonce: number): void {
  const { state } = turn;
  state.counters.queriesSent += 1;
  turn.effect({
    type: 'say',
    to: tail,
    message: {
      header: headerTo(state, tail),
      message: { $case: 'watermarkQuery', value: { nonce } },
    },
  });
}

/**
 * Sends an overdue query once more, with the same nonce: an answer to either copy serves the covered reads, however far away the
 * tail is.
 */
export function repeatLateQuery(turn: Turn, now: number): void {
  const { state } = turn;
  const { query } = state.waiting;
  if (query === undefined || now - query.sentAt <= 2 * state.timing.heartbeatMs) return;
  const tail = state.active === undefined ? undefined : servingOf(state.active).at(-1);
  if (tail === undefined || !hasReadLease(state, now)) return;
  const covers = query.covers.filter(({ read }) => read.deadline > now);
  state.waiting.query = { ...query, covers, sentAt: now };
  sendQuery(turn, tail, query.nonce);
}

/** Gives up the query in flight: its reads wait for the next query. */
export function dropQuery(turn: Turn): void {
  const { waiting } = turn.state;
  if (waiting.query === undefined) return;
  waiting.parked = [...waiting.query.covers, ...waiting.parked];
  waiting.query = undefined;
}

/** At activation: reads of this node need a new query, and queries of older epochs are not answered. */
export function dropQueries(turn: Turn): void {
  dropQuery(turn);
  const { active, waiting } = turn.state;
  waiting.queries = waiting.queries.filter((query) => query.epoch >= (active?.epoch ?? 0));
}

/** The tail's side: answers only with authority in that epoch and valid promises now (R14). */
export function onWatermarkQuery(
  turn: Turn,
  from: Name,
  epoch: number,
  nonce: number,
  now: number,
): void {
  const { state } = turn;
  const { active, waiting } = state;
  if (state.removed || active === undefined) return;
  const current = epoch === active.epoch && isTail(active, state.self);
  if (current && state.authority && hasReadLease(state, now)) {
    answerQuery(turn, from, nonce);
  } else if (epoch >= active.epoch && waiting.queries.length < parkedReadsMax) {
    const isKnown = waiting.queries.some((q) => q.nonce === nonce && sameName(q.from, from));
    if (!isKnown) waiting.queries.push({ from, nonce, epoch });
  }
}

function answerQuery(turn: Turn, to: Name, nonce: number): void {
  const { state } = turn;
  const member = state.active === undefined ? undefined : memberOf(state.active, to);
  if (member === undefined) return;
  state.counters.queriesAnswered += 1;
  turn.effect({
    type: 'say',
    to: member,
    message: {
      header: headerTo(state, to),
      message: {
        $case: 'watermarkAnswer',
        value: { nonce, watermark: state.ledger.watermark },
      },
    },
  });
}

/** The reader's side: the answer counts only if the epoch is unchanged and this node has its read lease. */
export function onWatermarkAnswer(
  turn: Turn,
  epoch: number,
  nonce: number,
  watermark: EntryId | undefined,
  now: number,
): void {
  const { state } = turn;
  const { query } = state.waiting;
  if (query === undefined || query.nonce !== nonce) return;
  if (state.active?.epoch !== query.epoch || epoch !== query.epoch || !hasReadLease(state, now)) {
    dropQuery(turn);
  } else {
    state.waiting.query = undefined;
    const through = Math.max((watermark ?? origin).index, state.ledger.watermark.index);
    for (const parked of query.covers) {
      if (parked.read.deadline > now) resolveAt(turn, parked, through);
    }
  }
  askTail(turn, now);
}

/** The watermark rose or authority came: keys may be clean now, and queries of other nodes may be answered. */
export function afterCommit(turn: Turn, now: number): void {
  const { state } = turn;
  const { waiting, ledger } = state;
  showStates(turn, now);
  answerReplicas(turn, now);
  confirmTickets(turn);
  if (state.authority && hasReadLease(state, now)) answerQueries(turn);
  if (waiting.parked.length === 0 || !hasReadLease(state, now)) return;
  const still: ParkedRead[] = [];
  for (const parked of waiting.parked) {
    const isDirty = parked.keys.some((key) => stagedVersionsOf(ledger, key));
    if (state.authority || !(isDirty || mayLackRevision(ledger, parked.read))) {
      turn.effect({ type: 'readAgain', read: parked.read });
    } else still.push(parked);
  }
  waiting.parked = still;
}

function answerQueries(turn: Turn): void {
  const { state } = turn;
  const queries = state.waiting.queries;
  if (queries.length === 0) return;
  state.waiting.queries = [];
  for (const query of queries) {
    if (query.epoch === state.active?.epoch) answerQuery(turn, query.from, query.nonce);
    else if (query.epoch > (state.active?.epoch ?? 0)) state.waiting.queries.push(query);
  }
}

/** This node may have its read lease again: reads that waited for the read lease are taken up anew. */
export function afterReadLeaseChange(turn: Turn, now: number): void {
  const { state } = turn;
  const { waiting } = state;
  if (!hasReadLease(state, now)) return;
  if (state.authority) answerQueries(turn);
  if (waiting.awaitingReadLease.length > 0) {
    const reads = waiting.awaitingReadLease;
    waiting.awaitingReadLease = [];
    for (const read of reads) turn.effect({ type: 'readAgain', read });
  }
  afterCommit(turn, now);
  askTail(turn, now);
}

/** Forgets reads after their deadline: the shell has answered them already. */
export function forgetLate(turn: Turn, now: number): void {
  const { waiting } = turn.state;
  if (waiting.awaitingReadLease.length > 0) {
    waiting.awaitingReadLease = waiting.awaitingReadLease.filter((read) => read.deadline > now);
  }
  if (waiting.parked.length > 0) {
    waiting.parked = waiting.parked.filter(({ read }) => read.deadline > now);
  }
}

/** Refuses every waiting read of a removed node, so that the proxy asks another node. */
export function refuseWaitingReads(turn: Turn): void {
  dropQuery(turn);
  const { waiting, self } = turn.state;
  const reads = [...waiting.awaitingReadLease, ...waiting.parked.map((p) => p.read)];
  waiting.awaitingReadLease = [];
  waiting.parked = [];
  for (const read of reads) {
    answer(turn, read, {
      type: 'refused',
      reason: 'NOT_SERVING',
      message: `${self.id} is not a serving member of the chain any more`,
    });
  }
}
