import { equalBytes } from '../../base/bytes.js';
import type { PeerMessage, StateAnswer, StateQuery } from '../../gen/keychaindb/v1/chain.js';
import type { EntryId } from '../../gen/keychaindb/v1/log.js';
import { nameOf } from '../../log/record.js';
import { holds } from '../ledger/epoch-ranges.js';
import {
  type AskedRange,
  endingAt,
  type RangeHash,
  type Round,
  type StateRange,
} from './comparison.js';
import type { Input } from './inputs.js';
import type { NodeState } from './state.js';
import type { Turn } from './turn.js';
import { memberOf, type Name, predecessorOf, sameName, servesIn, servingOf } from './views.js';

/*
 * Neighbours compare their states (R18) one part after the other, each as of one entry that both have committed. A part is read
 * while commits go on, so it mixes the states of several entries. The log then brings the part to the agreed entry, and no commit
 * waits for a comparison. A round has no verdict if the answer doesn't come, the epoch changes, or a log doesn't reach back far
 * enough: the part is then compared again.
 */

/** Milliseconds that a round may take before it ends without a verdict. */
const roundMsMax = 10_000;
/** Fewest milliseconds between two rounds. */
const pauseMsMin = 20;

/** Begins the next round if it is due; ends a round that takes too long. */
export function compareOnTick(turn: Turn, now: number): void {
  const { state } = turn;
  const { comparison, active } = state;
  const { round, pace } = comparison;
  if (round !== undefined) {
    if (now - round.since > roundMsMax) endRound(turn, now);
    return;
  }
  if (pace.share <= 0 || now < comparison.nextAt || state.damage !== undefined) return;
  if (active === undefined || state.removed || !servesIn(active, state.self)) return;
  const predecessor = predecessorOf(active, state.self);
  if (predecessor === undefined || state.up?.reconciled !== true) return;
  const nonce = state.nextNonce;
  state.nextNonce += 1;
  turn.emit({ type: 'RoundBegan', nonce, epoch: active.epoch, predecessor, now });
  turn.effect({ type: 'readRange', nonce, from: comparison.from });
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
    endRound(turn, now);
    return;
  }
  turn.emit({ type: 'RangeRead', range, now });
  ask(turn, round.predecessor, nonce, range);
}

function ask(turn: Turn, of: Name, nonce: number, { from, to, through }: StateRange): void {
  turn.emit({ type: 'RangeAsked', of });
  const value = { nonce, from, to, atLeast: through };
  sayTo(turn, of, { $case: 'stateQuery', value });
}

function sayTo(turn: Turn, to: Name, message: PeerMessage['message']): void {
  const member = turn.state.active && memberOf(turn.state.active, to);
  if (member !== undefined) turn.say(member, message);
}

/** A neighbour asks for the hash of a part. Both nodes serve in one epoch, so this log has the neighbour's committed entries (R11). */
export function onStateQuery(turn: Turn, by: Name, epoch: number, query: StateQuery): void {
  const { state } = turn;
  const { active } = state;
  if (active?.epoch !== epoch || !servesIn(active, state.self) || !servesIn(active, by)) return;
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
  sayTo(turn, asked.by, { $case: 'stateAnswer', value: { nonce: asked.nonce, ...hash } });
}

export function onStateAnswer(
  turn: Turn,
  from: Name,
  epoch: number,
  { nonce, at, to, hash }: StateAnswer,
  now: number,
): void {
  const round = roundOf(turn, nonce);
  if (round?.range === undefined || round.epoch !== epoch || !sameName(round.asked, from)) return;
  const isOfLog = at !== undefined && at.index >= round.range.through.index;
  if (!isOfLog || !mayHash(turn.state, at) || !isWithin(round, to)) {
    endRound(turn, now);
    return;
  }
  turn.effect({ type: 'rollRange', nonce, theirs: { at, to, hash } });
}

/** The first answer may cover less than the asked range; later answers must cover the same part as the first. */
function isWithin({ range, differ }: Round, to: Uint8Array): boolean {
  if (range === undefined || Buffer.compare(to, range.from) <= 0) return false;
  return differ.length > 0 ? equalBytes(to, range.to) : Buffer.compare(to, range.to) <= 0;
}

/** The own part as of the same entry; `own` undefined: the log doesn't reach back that far. */
export function onRangeRolled(turn: Turn, { nonce, theirs, own, now }: Input<'RangeRolled'>): void {
  const round = roundOf(turn, nonce);
  if (round === undefined) return;
  if (own === undefined) {
    endRound(turn, now);
    return;
  }
  const isEqual = own.hash === theirs.hash;
  const { asked, predecessor, range } = round;
  if (isEqual && sameName(asked, predecessor)) {
    const { pace } = turn.state.comparison;
    const pause = Math.max(pauseMsMin, round.tookMs * (1 / pace.share - 1));
    const isLast = range !== undefined && endingAt(range, own.to).isLast;
    const nextAt = now + (isLast ? Math.max(pause, pace.intervalMs) : pause);
    turn.emit({ type: 'RoundEqual', at: own.at, to: own.to, nextAt });
    return;
  }
  if (isEqual) turn.emit({ type: 'RangeAgreed', from: asked });
  else turn.emit({ type: 'RangeDiffered', from: asked, to: own.to });
  askNextOrJudge(turn, own.at, now);
}

/** The own part differs from the predecessor's: the other members tell which of the two is wrong. */
function askNextOrJudge(turn: Turn, at: EntryId, now: number): void {
  const { state } = turn;
  const { active, self, comparison } = state;
  const { round } = comparison;
  if (active === undefined || round?.range === undefined) return;
  const { agree, differ, predecessor, nonce, range } = round;
  const heard = [...agree, ...differ];
  const next = servingOf(active).find(
    (m) => !sameName(m, self) && !heard.some((name) => sameName(name, m)),
  );
  if (next !== undefined) {
    ask(turn, next, nonce, range);
    return;
  }
  const isMost = agree.length + 1 > differ.length;
  const outlier = isMost ? predecessor.id : self.id;
  endRound(turn, now);
  if (isMost && memberOf(active, predecessor)?.spare === true) {
    // If this message is lost, the next round finds the same.
    sayTo(turn, predecessor, { $case: 'outlierFound', value: { index: at.index } });
    return;
  }
  turn.emit({ type: 'DamageFound', damage: { what: differenceOf(round, range, at), outlier } });
  turn.effect({ type: 'beat' });
}

/**
 * A serving spare names itself as the outlier, and so empties its store when it is evicted. Another spare may take its place for good:
 * then it would never be compared again, and would answer reads from a wrong state.
 */
export function onOutlierFound(turn: Turn, by: Name, epoch: number, index: number): void {
  const { active, self, damage } = turn.state;
  if (active?.epoch !== epoch || damage?.outlier === '' || servingOf(active).length < 3) return;
  const accused = servesIn(active, by) ? predecessorOf(active, by) : undefined;
  if (accused?.spare !== true || !sameName(accused, self)) return;
  const what = `its state at entry ${index} differs from that of most members, as ${by.id} has found`;
  turn.emit({ type: 'DamageFound', damage: { what, outlier: self.id } });
  turn.effect({ type: 'beat' });
}

function differenceOf({ agree, differ }: Round, { from, to }: StateRange, at: EntryId): string {
  const ids = (names: readonly Name[]): string => names.map(({ id }) => id).join(' and ');
  const like = agree.length > 0 ? `, and is that of ${ids(agree)}` : '';
  const where = `between the records ${nameOf(from)} and ${nameOf(to)}`;
  return `its state at entry ${at.index} differs from that of ${ids(differ)}${like}, ${where}`;
}

function endRound(turn: Turn, now: number): void {
  turn.emit({ type: 'RoundEnded', nextAt: now + turn.state.comparison.pace.intervalMs });
}

/** A record of the own store can't be read, now or later: the coordinators take this member out, if they may. */
export function onDamageFound(turn: Turn, what: string): void {
  const { state } = turn;
  if (state.removed || state.damage?.outlier === '') return;
  turn.emit({ type: 'DamageFound', damage: { what, outlier: '' } });
  turn.effect({ type: 'beat' });
}

/** Must this store be emptied once the node is out of the chain? Other members then have every committed entry. */
export function isDamaged({ damage, self }: NodeState): boolean {
  return damage !== undefined && (damage.outlier === '' || damage.outlier === self.id);
}
