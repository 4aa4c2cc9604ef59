import { equalBytes } from '../../base/bytes.js';
import type { Kinds, OfKind, Rules } from '../../flow/subscribers.js';
import type { EntryId } from '../../gen/keychaindb/v1/log.js';
import { objectPrefix } from '../../log/keys.js';
import type { Name } from './views.js';

/*
 * How far a node has compared its state with its neighbours' (R18). A comparison belongs to one incarnation, a round to one
 * epoch. Never changed in place.
 */

/** How much of a node's time goes into comparisons. */
export interface ComparePace {
  /** Milliseconds from the end of one pass over the state to the begin of the next. */
  readonly intervalMs: number;
  /** Share of the time, between 0 and 1; 0: nothing is compared. */
  readonly share: number;
  /** Records and bytes that one round reads at most. */
  readonly records: number;
  readonly bytes: number;
}

export const comparePaceDefault: ComparePace = {
  intervalMs: 60_000,
  share: 0.02,
  records: 1_024,
  bytes: 1 << 20,
};

/** A part of the state, as keys of the store. */
export interface StateRange {
  readonly from: Uint8Array;
  /** Exclusive. */
  readonly to: Uint8Array;
  /** The range ends where the state ends. */
  readonly isLast: boolean;
  /** The part contains no write that was committed after this entry. */
  readonly through: EntryId;
}

/** The hash of a part of the state as it was after one entry. */
export interface RangeHash {
  readonly at: EntryId;
  /** Where the part ends, exclusive. */
  readonly to: Uint8Array;
  /** Hex. */
  readonly hash: string;
}

/** Compares one range with the predecessor and, if the two differ, with the other members. */
export interface Round {
  readonly nonce: number;
  readonly epoch: number;
  /** Monotonic milliseconds. */
  readonly since: number;
  /** How long the own part took to read, in milliseconds. */
  readonly tookMs: number;
  readonly predecessor: Name;
  /** The member that owes an answer. */
  readonly asked: Name;
  /** Undefined until the own part has been read. */
  readonly range: StateRange | undefined;
  /** Members that have answered, by the result of the comparison. */
  readonly agree: readonly Name[];
  readonly differ: readonly Name[];
}

/** What is wrong with a store. */
export interface StoreDamage {
  readonly what: string;
  /** Id of the member with the odd state; empty: a record of the own store can't be read. */
  readonly outlier: string;
}

export interface Comparison {
  readonly pace: ComparePace;
  /** The first key of the next round. */
  readonly from: Uint8Array;
  /** Monotonic milliseconds before which no round begins. */
  readonly nextAt: number;
  readonly round: Round | undefined;
  /** The revision of the first round of this pass; undefined before that round. */
  readonly passFrom: number | undefined;
  /** Every part of the state was equal to the predecessor's at this revision or later; 0: not known yet. */
  readonly through: number;
}

export type ComparisonEvent = Kinds<{
  RoundBegan: { nonce: number; epoch: number; predecessor: Name; now: number };
  RangeRead: { range: StateRange; now: number };
  /** `to`: the end of the part that differs. */
  RangeDiffered: { from: Name; to: Uint8Array };
  RangeAgreed: { from: Name };
  RangeAsked: { of: Name };
  /** The part equals the predecessor's: the next round goes on after it. */
  RoundEqual: { at: EntryId; to: Uint8Array; nextAt: number };
  /** The round ended without a verdict: the range is compared again. */
  RoundEnded: { nextAt: number };
}>;

const stateBegin = objectPrefix;

export function emptyComparison(pace: ComparePace, now: number): Comparison {
  return {
    pace,
    from: stateBegin,
    nextAt: now + pace.intervalMs,
    round: undefined,
    passFrom: undefined,
    through: 0,
  };
}

interface Comparing {
  comparison: Comparison;
}

export const comparisonRules: Rules<Comparing, ComparisonEvent> = {
  RoundBegan: (node, { nonce, epoch, predecessor, now: since }) => {
    const answers = { asked: predecessor, range: undefined, agree: [], differ: [] };
    const round = { nonce, epoch, predecessor, since, tookMs: 0, ...answers };
    node.comparison = { ...node.comparison, round };
  },
  RangeRead: (node, { range, now }) =>
    change(node, ({ since }) => ({ range, tookMs: now - since })),
  RangeDiffered: (node, { from, to }) =>
    change(node, ({ range, differ }) => ({
      range: range && endingAt(range, to),
      differ: [...differ, from],
    })),
  RangeAgreed: (node, { from }) => change(node, ({ agree }) => ({ agree: [...agree, from] })),
  RangeAsked: (node, { of }) => change(node, () => ({ asked: of })),
  RoundEqual: (node, event) => (node.comparison = afterEqual(node.comparison, event)),
  RoundEnded: (node, { nextAt }) => {
    node.comparison = { ...node.comparison, round: undefined, nextAt };
  },
};

function change(node: Comparing, changed: (round: Round) => Partial<Round>): void {
  const { round } = node.comparison;
  if (round) node.comparison = { ...node.comparison, round: { ...round, ...changed(round) } };
}

/** The range, cut off at `to`. */
export function endingAt(range: StateRange, to: Uint8Array): StateRange {
  return { ...range, to, isLast: range.isLast && equalBytes(range.to, to) };
}

function afterEqual(
  comparison: Comparison,
  { at, to, nextAt }: OfKind<ComparisonEvent, 'RoundEqual'>,
): Comparison {
  const { round } = comparison;
  if (round?.range === undefined) return comparison;
  const range = endingAt(round.range, to);
  const passFrom = comparison.passFrom ?? at.index;
  const over = { ...comparison, round: undefined, nextAt };
  return range.isLast
    ? { ...over, from: stateBegin, passFrom: undefined, through: passFrom }
    : { ...over, from: range.to, passFrom };
}

/** The range that a neighbour asked about. */
export interface AskedRange {
  readonly by: Name;
  readonly epoch: number;
  readonly nonce: number;
  readonly from: Uint8Array;
  readonly to: Uint8Array;
  readonly atLeast: EntryId;
}
