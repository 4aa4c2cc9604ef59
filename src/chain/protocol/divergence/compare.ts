import { equalBytes, fromMapKey } from '../../../base/bytes.js';
import {
  type PeerMessage,
  SelfCheck,
  type StateAnswer,
  type StateQuery,
} from '../../../gen/keychaindb/v1/chain.js';
import type { View } from '../../../gen/keychaindb/v1/coordinator.js';
import type { EntryId } from '../../../gen/keychaindb/v1/log.js';
import {
  followersOf,
  type Name,
  processIn,
  sameName,
  servesIn,
  servingOf,
} from '../../../model/view.js';
import { holds } from '../../ledger/epoch-ranges.js';
import type { Input } from '../inputs.js';
import type { NodeState } from '../state.js';
import type { Turn } from '../turn.js';
import { nearestFirst } from '../views.js';
import {
  type AskedRange,
  beyond,
  type PeerHash,
  type RangeHash,
  type Round,
  type StateRange,
  stateEnd,
  type Vote,
} from './comparison.js';
import { disputesMax, judge, openDispute, postponePoll, selfCheckOf } from './disputes.js';
import { partOf } from './findings.js';

/*
 * Neighbours compare their states (R18) one part after the other, each as of one entry that both have committed. A part is read
 * while commits go on, so it mixes the states of several entries. The log then brings the part to the agreed entry, and no commit
 * waits for a comparison. A round has no verdict if the answer doesn't come, the epoch changes, or a log doesn't reach back far
 * enough: the part is then compared again.
 *
 * A part that differs is halved until one record is left, so that only the requests for that record are refused. disputes.ts decides
 * which side is right.
 */

/** Milliseconds that a round may take before it ends without a verdict. */
const roundMsMax = 10_000;
/** Fewest milliseconds between two rounds. */
const pauseMsMin = 20;

/** Begins the next round if it is due; ends a round that takes too long. */
export function compareOnTick(turn: Turn, now: number): void {
  const { round } = turn.state.comparison;
  if (round === undefined) beginRound(turn, now);
  else if (now - round.since > roundMsMax) endRound(turn, round, now);
  else if (round.early !== undefined && mayHash(turn.state, round.early.at)) {
    turn.emit({ type: 'AnswerKept', early: undefined });
    turn.effect({ type: 'rollRange', nonce: round.nonce, theirs: round.early });
  }
}

/** Begins what has been due for the longest time: the poll of a dispute, or the next round of the pass. */
function beginRound(turn: Turn, now: number): void {
  const { state } = turn;
  const { comparison, active, self, findings } = state;
  if (active === undefined || state.removed || findings.damage !== undefined) return;
  if (!servesIn(active, self) && !state.replica.isCurrent) return;
  const neighbour = neighbourOf(state, active);
  const passAt = neighbour && comparison.pace.compareShare > 0 ? comparison.nextAt : Infinity;
  const [polled] = findings.disputes
    .filter(({ pollAt }) => pollAt <= Math.min(now, passAt))
    .sort((a, b) => a.pollAt - b.pollAt);
  if (polled === undefined && now < passAt) return;
  const asked = polled === undefined ? neighbour : nextVoter(state, []);
  if (asked === undefined) {
    if (polled !== undefined) judge(turn, polled, [], now);
    return;
  }
  const nonce = state.nextNonce;
  state.nextNonce += 1;
  turn.emit({ type: 'RoundBegan', nonce, epoch: active.epoch, asked, disputed: polled, now });
  const [from, to] =
    polled === undefined
      ? [comparison.from, comparison.ends.at(-1) ?? stateEnd]
      : [fromMapKey(polled.pollFrom), fromMapKey(polled.to)];
  turn.effect({ type: 'readRange', nonce, from, to });
}

/**
 * The serving members form a ring, so that a head finds a difference itself, also if its successor announces no dispute.
 * A replica asks its source, or else the nearest member.
 */
function neighbourOf({ self, up }: NodeState, active: View): Name | undefined {
  const serving = servingOf(active);
  const place = serving.findIndex((m) => sameName(m, self));
  if (place >= 0) return serving.length > 1 ? serving.at(place - 1) : undefined;
  return up !== undefined && servesIn(active, up.to) ? up.to : nearestFirst(serving, self.zone)[0];
}

function nextVoter({ active, self }: NodeState, votes: readonly Vote[]): Name | undefined {
  const heard = [self, ...votes.map(({ by }) => by)];
  return active && servingOf(active).find((m) => !heard.some((name) => sameName(name, m)));
}

/** The present round, if it has this nonce and its epoch is still active. */
function roundOf({ state }: Turn, nonce: number): Round | undefined {
  const { round } = state.comparison;
  if (round === undefined || round.nonce !== nonce || state.removed) return undefined;
  return state.active?.epoch === round.epoch ? round : undefined;
}

/** The own part was read; `range` undefined: the read failed. */
export function onRangeRead(turn: Turn, { nonce, range, now }: Input<'RangeRead'>): void {
  const round = roundOf(turn, nonce);
  if (round === undefined) return;
  if (range === undefined) {
    endRound(turn, round, now);
    return;
  }
  turn.emit({ type: 'RangeRead', range, now });
  ask(turn, round.asked, nonce, range);
}

function ask(turn: Turn, of: Name, nonce: number, { from, to, through }: StateRange): void {
  turn.emit({ type: 'RangeAsked', of });
  const value = { nonce, from, to, atLeast: through };
  sayTo(turn, of, { $case: 'stateQuery', value });
}

function sayTo(turn: Turn, to: Name, message: PeerMessage['message']): void {
  const member = turn.state.active && processIn(turn.state.active, to);
  if (member !== undefined) turn.say(member, message);
}

/** A node of this epoch asks for the hash of a part. This node serves, so its log has the asker's committed entries (R11). */
export function onStateQuery(turn: Turn, by: Name, epoch: number, query: StateQuery): void {
  const { state } = turn;
  const { active } = state;
  if (active?.epoch !== epoch || !servesIn(active, state.self) || !processIn(active, by)) return;
  const { nonce, from, to, atLeast } = query;
  if (atLeast === undefined || !mayHash(state, atLeast)) return;
  turn.effect({ type: 'hashRange', asked: { by, epoch, nonce, from, to, atLeast } });
}

/** Is this a synced entry of this log? */
function mayHash({ ledger }: NodeState, at: EntryId): boolean {
  return at.index <= ledger.synced.index && holds(ledger.epochRanges, at);
}

/** The part that a neighbour asked about was hashed; undefined: the read failed. */
export function onRangeHashed(turn: Turn, asked: AskedRange, hash: RangeHash | undefined): void {
  const { state } = turn;
  if (hash === undefined || state.removed || state.active?.epoch !== asked.epoch) return;
  const value = { nonce: asked.nonce, ...hash, ...selfCheckOf(state, partOf(asked)) };
  sayTo(turn, asked.by, { $case: 'stateAnswer', value });
}

export function onStateAnswer(
  turn: Turn,
  from: Name,
  epoch: number,
  { nonce, at, ...answer }: StateAnswer,
  now: number,
): void {
  const { state } = turn;
  const round = roundOf(turn, nonce);
  if (round?.range === undefined || round.epoch !== epoch || !sameName(round.asked, from)) return;
  const { range } = round;
  // An answer may cover less than the asked range.
  const isWithin =
    Buffer.compare(answer.to, range.from) > 0 && Buffer.compare(answer.to, range.to) <= 0;
  if (at === undefined || at.index < range.through.index || !isWithin) endRound(turn, round, now);
  else if (mayHash(state, at)) turn.effect({ type: 'rollRange', nonce, theirs: { at, ...answer } });
  else if (state.replica.isCurrent) turn.emit({ type: 'AnswerKept', early: { at, ...answer } });
  else endRound(turn, round, now);
}

/** The own part as of the same entry; `own` undefined: the log doesn't reach back that far. */
export function onRangeRolled(turn: Turn, input: Input<'RangeRolled'>): void {
  const { nonce, theirs, own, middle, now } = input;
  const round = roundOf(turn, nonce);
  if (round?.range === undefined) return;
  if (own === undefined) {
    endRound(turn, round, now);
    return;
  }
  const isEqual = own.hash === theirs.hash;
  if (round.disputed !== undefined) poll(turn, round, { ...theirs, by: round.asked, isEqual }, now);
  else if (isEqual) {
    turn.emit({ type: 'RoundEqual', at: own.at, to: own.to, nextAt: nextRoundAt(turn, own, now) });
  } else narrow(turn, round, theirs, middle, now);
  if (turn.state.comparison.round === undefined) beginRound(turn, now);
}

/** The pass keeps to half of the share. All followers together ask a member for no more than that. */
function nextRoundAt({ state }: Turn, { to }: RangeHash, now: number): number {
  const { comparison, active, replica } = state;
  const { pace, round, ends } = comparison;
  if (beyond(ends, to).length > 0) return now;
  const askers = replica.isCurrent && active ? Math.max(1, followersOf(active).length) : 1;
  const pause = Math.max(pauseMsMin, (round?.tookMs ?? 0) * ((2 * askers) / pace.compareShare - 1));
  return now + (equalBytes(to, stateEnd) ? Math.max(pause, pace.compareInterval) : pause);
}

/** The part differs from the neighbour's. @param middle undefined: the own part is one record, or the gap between two */
function narrow(
  turn: Turn,
  { asked }: Round,
  theirs: PeerHash,
  middle: Uint8Array | undefined,
  now: number,
): void {
  const { comparison, findings } = turn.state;
  const { to } = theirs;
  const isExplained = theirs.selfCheck === SelfCheck.FAILED;
  if (!isExplained && middle !== undefined && findings.disputes.length < disputesMax) {
    turn.emit({ type: 'RangeHalved', middle, to });
    return;
  }
  turn.emit({ type: 'RoundDiffered', to, nextAt: nextRoundAt(turn, theirs, now) });
  if (!isExplained) openDispute(turn, partOf({ from: comparison.from, to }), asked);
}

function poll(turn: Turn, round: Round, vote: Vote, now: number): void {
  const { nonce, range, disputed } = round;
  if (range === undefined || disputed === undefined) return;
  const votes = [...round.votes, vote];
  const next = nextVoter(turn.state, votes);
  if (next === undefined) {
    turn.emit({ type: 'RoundEnded', nextAt: turn.state.comparison.nextAt });
    judge(turn, disputed, votes, now);
  } else {
    turn.emit({ type: 'VoteTaken', vote });
    ask(turn, next, nonce, range);
  }
}

function endRound(turn: Turn, { disputed }: Round, now: number): void {
  const { nextAt, pace } = turn.state.comparison;
  turn.emit({ type: 'RoundEnded', nextAt: disputed ? nextAt : now + pace.compareInterval });
  if (disputed !== undefined) postponePoll(turn, disputed, now);
}
