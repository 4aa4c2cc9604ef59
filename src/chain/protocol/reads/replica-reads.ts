import type { EntryId } from '../../../gen/keychaindb/v1/log.js';
import { type Name, processIn, sameName, servesIn, servingOf } from '../../../model/view.js';
import { holds } from '../../ledger/epoch-ranges.js';
import type { NodeState, Replica, ReplicaQuery } from '../state.js';
import type { Turn } from '../turn.js';
import { nearestFirst } from '../views.js';
import { awaitsLossEntry } from './loss.js';
import { hasReadLease } from './read-lease.js';

/*
 * Strong reads at a replica: a node that is fed, and does not serve in the chain (R33).
 *
 * A read takes a ticket: the number of the next query. A serving member answers the query with a watermark that covers every write
 * which was acknowledged before. The ticket is confirmed when the replica has committed that entry, too.
 */

/** Queries of one replica that may wait at a member. */
const waitingQueriesMax = 4;

/** Detection times after which a replica asks the nearest member again, although that one was late. */
const missDetections = 5;

export function newReplica(now: number): Replica {
  const never = Number.NEGATIVE_INFINITY;
  return {
    ...{ queries: [], sent: 0, isWanted: false, misses: 0, missedAt: never },
    disk: { index: 0, at: now },
    ...{ confirmed: 0, confirmedAt: never, isCurrent: false, known: 0 },
  };
}

export function isReplica({ active, removed, self }: NodeState): boolean {
  return active !== undefined && !removed && !servesIn(active, self);
}

/** Is this node in touch with the chain, as a serving member or as a replica? */
export function isUpToDate(state: NodeState, now: number): boolean {
  return state.replica.isCurrent || hasReadLease(state, now);
}

/** The ticket of a read that arrives now. A query in flight may have been answered before a write that this read must see. */
export function nextTicket({ replica }: NodeState): number {
  return replica.sent + 1;
}

export function isConfirmed({ replica, removed }: NodeState, ticket: number | undefined): boolean {
  return ticket !== undefined && ticket <= replica.confirmed && !removed;
}

/**
 * The newest entry that may have been committed when a read arrived (invariant 3). Undefined: this node can't tell yet, for want of its
 * read lease, or as a replica of the confirmation of the read's ticket.
 */
export function newestCommittable(
  state: NodeState,
  now: number,
  ticket?: number,
): number | undefined {
  const { ledger } = state;
  if (isConfirmed(state, ticket)) return ledger.watermark.index;
  if (!hasReadLease(state, now)) return undefined;
  // R27: clients may know later revisions, from the members that were given up.
  if (!state.authority && awaitsLossEntry(state)) return ledger.last.index;
  // The tail with authority knows what is committed. It commits no entry before this node has said that it is on its disk (R11).
  return (state.authority ? ledger.watermark : ledger.synced).index;
}

/** A read has taken the next ticket. Its query leaves when the one before is answered. */
export function onTicketTaken(turn: Turn, now: number): void {
  const { replica } = turn.state;
  replica.isWanted = true;
  if (!awaitsAnswer(replica)) ask(turn, now);
}

function awaitsAnswer({ queries }: Replica): boolean {
  const last = queries.at(-1);
  return last !== undefined && last.watermark === undefined;
}

/** A replica without reads asks, too: its watches must end if it is cut off. */
export function tickReplica(turn: Turn, now: number): void {
  const { state } = turn;
  if (!isReplica(state)) return;
  const { replica, timing, ledger } = state;
  const oldest = now - lagMsMax(state);
  const { index } = ledger.synced;
  if (index !== replica.disk.index || index >= ledger.watermark.index)
    replica.disk = { index, at: now };
  // Watches hear only of entries that are on the disk.
  const isHung = replica.disk.at < oldest;
  if (replica.isCurrent && (replica.confirmedAt < oldest || isHung)) fallBehind(turn);
  replica.queries = replica.queries.filter(({ sentAt }) => sentAt >= oldest && !isHung);
  if (isHung) return;
  const sentAt = replica.queries.at(-1)?.sentAt ?? replica.confirmedAt;
  const isUnanswered = awaitsAnswer(replica);
  if (now - sentAt < (isUnanswered ? 2 * timing.heartbeatMs : timing.detectionMs / 2)) return;
  if (isUnanswered) [replica.misses, replica.missedAt] = [replica.misses + 1, now];
  ask(turn, now);
}

/** A replica is current while its newest confirmed query is younger than this. */
function lagMsMax({ timing }: NodeState): number {
  return 2 * timing.detectionMs;
}

/** The reads that wait are refused, so that the proxy asks a member. */
export function fallBehind(turn: Turn): void {
  turn.emit({ type: 'ReplicaFellBehind' });
  turn.effect({ type: 'releaseReads' });
}

function ask(turn: Turn, now: number): void {
  const { state } = turn;
  const { active, replica, self, up, timing } = state;
  if (active === undefined || !isReplica(state) || state.incomplete) return;
  const members = nearestFirst(servingOf(active), self.zone);
  // The answer of the source comes together with the entries that it names.
  const source = members.filter((member) => up !== undefined && sameName(member, up.to));
  const order = [...new Set([...source, ...members])];
  if (now - replica.missedAt > missDetections * timing.detectionMs) replica.misses = 0;
  const to = order[replica.misses % order.length];
  if (to === undefined) return;
  const nonce = nextTicket(state);
  replica.sent = nonce;
  replica.isWanted = false;
  replica.queries = [...replica.queries, { nonce, sentAt: now, watermark: undefined }];
  turn.say(to, { $case: 'replicaQuery', value: { nonce } });
}

/** An answer counts also if it is late, and a later query went to another member. */
export function onReplicaAnswer(turn: Turn, nonce: number, watermark: EntryId, now: number): void {
  const { replica } = turn.state;
  replica.known = Math.max(replica.known, watermark.index);
  replica.queries = replica.queries.map((query) =>
    query.nonce === nonce ? { ...query, watermark } : query,
  );
  confirmTickets(turn);
  if (replica.isWanted && !awaitsAnswer(replica)) ask(turn, now);
}

/** Call this after commits. A confirmed query confirms all earlier ones: their reads had arrived before it left. */
export function confirmTickets(turn: Turn): void {
  const { state } = turn;
  const { replica, ledger } = state;
  if (replica.queries.length === 0 || !isReplica(state)) return;
  const isReached = ({ watermark }: ReplicaQuery): boolean =>
    watermark !== undefined &&
    watermark.index <= ledger.watermark.index &&
    holds(ledger.epochRanges, watermark);
  const query = replica.queries.findLast(isReached);
  if (query === undefined) return;
  turn.emit({ type: 'TicketConfirmed', ticket: query.nonce, askedAt: query.sentAt });
  if (!replica.isCurrent) turn.emit({ type: 'ReplicaCaughtUp' });
  turn.effect({ type: 'releaseReads' });
}

/** The member's side. A query that finds no room is dropped: the replica asks another member. */
export function onReplicaQuery(turn: Turn, name: Name, nonce: number, now: number): void {
  const { seen, waiting } = turn.state;
  const from = processIn(seen, name);
  const same = waiting.replicaQueries.filter((query) => query.from.id === name.id);
  if (from === undefined || same.length >= waitingQueriesMax) return;
  waiting.replicaQueries = [...waiting.replicaQueries, { from, nonce, through: undefined }];
  answerReplicas(turn, now);
}

/** Answers each query once all is committed that was synced at its arrival. Call this after commits. */
export function answerReplicas(turn: Turn, now: number): void {
  const { state } = turn;
  const { waiting, ledger } = state;
  if (waiting.replicaQueries.length === 0) return;
  const newest = newestCommittable(state, now);
  if (newest === undefined) return;
  const { watermark } = ledger;
  waiting.replicaQueries = waiting.replicaQueries.flatMap(({ from, nonce, through = newest }) => {
    // A cut may have taken the entry back.
    if (watermark.index < Math.min(through, ledger.last.index)) return { from, nonce, through };
    turn.say(from, { $case: 'replicaAnswer', value: { nonce, watermark } });
    return [];
  });
}
