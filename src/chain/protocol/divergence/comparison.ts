import { equalBytes } from '../../../base/bytes.js';
import { compareSettings, defaultsOf, type SettingsOf } from '../../../base/settings.js';
import type { SelfCheck } from '../../../gen/keychaindb/v1/chain.js';
import type { View } from '../../../gen/keychaindb/v1/coordinator.js';
import type { EntryId } from '../../../gen/keychaindb/v1/log.js';
import { endOfPrefix, objectPrefix, sessionPrefix } from '../../../log/engine/keys.js';
import type { Kinds, Rules } from '../../../log/loop/subscribers.js';
import { everyoneIn, type Name, servesIn } from '../../../model/view.js';
import type { Dispute } from './findings.js';

/*
 * How far a node has compared its state with its neighbours' (R18). A comparison belongs to one incarnation, a round to one
 * epoch. Never changed in place.
 */

/** How much of a node's time goes into comparisons and scrubs. Each gets half of the share; with 0 they run only after a difference. */
export interface ComparePace extends SettingsOf<typeof compareSettings> {
  /** Milliseconds from the end of one scrub to the next; absent: `compareInterval`. */
  readonly scrubIntervalMs?: number;
  /** Records and bytes that one round reads at most. */
  readonly records: number;
  readonly bytes: number;
}

export const comparePaceDefault: ComparePace = {
  ...defaultsOf(compareSettings),
  records: 1_024,
  bytes: 1 << 20,
};

/** The keys that hold a node's state: objects, then users, tokens, leases and sessions. */
const stateBegin = objectPrefix;
export const stateEnd = endOfPrefix(sessionPrefix);

/** A part of the state, as keys of the store. */
export interface StateRange {
  readonly from: Uint8Array;
  /** Exclusive. */
  readonly to: Uint8Array;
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

/** What a member has answered. */
export interface PeerHash extends RangeHash {
  /** Undefined: its release does not check itself. */
  readonly selfCheck?: SelfCheck | undefined;
  readonly abstains?: boolean | undefined;
}

/** The answer of a member, compared with the own part. */
export interface Vote extends PeerHash {
  readonly by: Name;
  readonly isEqual: boolean;
}

/** Compares one range with a neighbour. The poll of a dispute compares it with every serving member. */
export interface Round {
  readonly nonce: number;
  readonly epoch: number;
  /** Monotonic milliseconds. */
  readonly since: number;
  /** How long the own part took to read, in milliseconds. */
  readonly tookMs: number;
  /** As it was when the round began; undefined: the round is no poll. */
  readonly disputed: Dispute | undefined;
  /** The member that owes an answer. */
  readonly asked: Name;
  /** Undefined until the own part has been read. */
  readonly range: StateRange | undefined;
  /** An answer that names an entry which this replica has not synced yet. */
  readonly early: PeerHash | undefined;
  readonly votes: readonly Vote[];
}

export interface Comparison {
  readonly pace: ComparePace;
  /** The first key of the next round. */
  readonly from: Uint8Array;
  /** While a difference is narrowed down: where the next rounds end, the nearest end last. */
  readonly ends: readonly Uint8Array[];
  /** Monotonic milliseconds before which the pass does not go on. */
  readonly nextAt: number;
  readonly round: Round | undefined;
  /** The log index of the first round of this pass; undefined before that round; 0: a part has differed. */
  readonly passFrom: number | undefined;
  /** Every part of the state was equal to the neighbour's at this log index or later; 0: not known. */
  readonly through: number;
  /** Passes until a store that came by a state transfer has a vote. By then the members have compared its source. */
  readonly passesUntilVote: number;
}

export type ComparisonEvent = Kinds<{
  RoundBegan: Pick<Round, 'nonce' | 'epoch' | 'asked' | 'disputed'> & { now: number };
  RangeRead: { range: StateRange; now: number };
  RangeAsked: { of: Name };
  AnswerKept: { early: PeerHash | undefined };
  VoteTaken: { vote: Vote };
  /** The part differs: the next rounds compare its halves. */
  RangeHalved: { middle: Uint8Array; to: Uint8Array };
  /** The part equals the neighbour's: the next round goes on after it. */
  RoundEqual: { at: EntryId; to: Uint8Array; nextAt: number };
  /** The part differs, and is not narrowed down further: the next round goes on after it. */
  RoundDiffered: { to: Uint8Array; nextAt: number };
  /** A poll is over, or a round ended without a verdict. */
  RoundEnded: { nextAt: number };
}>;

export function emptyComparison(pace: ComparePace, now: number, isCopy = false): Comparison {
  return {
    pace,
    from: stateBegin,
    ends: [],
    nextAt: now + pace.compareInterval,
    round: undefined,
    passFrom: undefined,
    through: 0,
    passesUntilVote: isCopy ? passesOfCopy : 0,
  };
}

/** Two passes of a node span a whole pass of each other member. */
export const passesOfCopy = 2;

/** A state transfer replaces the content of the store. */
export function afterCopy(comparison: Comparison): Comparison {
  const begun = { from: stateBegin, ends: [], round: undefined, passFrom: undefined, through: 0 };
  return { ...comparison, ...begun, passesUntilVote: passesOfCopy };
}

interface Comparing {
  readonly active: View | undefined;
  comparison: Comparison;
}

export const comparisonRules: Rules<Comparing, ComparisonEvent> = {
  RoundBegan: (node, { nonce, epoch, asked, disputed, now: since }) => {
    const answers = { range: undefined, early: undefined, votes: [] };
    const round = { nonce, epoch, asked, disputed, since, tookMs: 0, ...answers };
    node.comparison = { ...node.comparison, round };
  },
  RangeRead: (node, { range, now }) =>
    change(node, ({ since }) => ({ range, tookMs: now - since })),
  RangeAsked: (node, { of }) => change(node, () => ({ asked: of })),
  AnswerKept: (node, { early }) => change(node, () => ({ early })),
  VoteTaken: (node, { vote }) => change(node, ({ votes }) => ({ votes: [...votes, vote] })),
  RangeHalved: (node, { middle, to }) => {
    const ends = [...beyond(node.comparison.ends, to), to, middle];
    node.comparison = { ...node.comparison, round: undefined, ends };
  },
  RoundEqual: (node, { at, to, nextAt }) => {
    const { passFrom = at.index } = node.comparison;
    node.comparison = after({ ...node.comparison, passFrom, nextAt }, to, node.active);
  },
  RoundDiffered: (node, { to, nextAt }) => {
    node.comparison = after({ ...node.comparison, passFrom: 0, nextAt }, to, node.active);
  },
  RoundEnded: (node, { nextAt }) => {
    node.comparison = { ...node.comparison, round: undefined, nextAt };
  },
};

function change(node: Comparing, changed: (round: Round) => Partial<Round>): void {
  const { round } = node.comparison;
  if (round) node.comparison = { ...node.comparison, round: { ...round, ...changed(round) } };
}

export function beyond(ends: readonly Uint8Array[], key: Uint8Array): readonly Uint8Array[] {
  return ends.filter((end) => Buffer.compare(end, key) > 0);
}

/** The pass has come to this key. */
function after(comparison: Comparison, to: Uint8Array, view: View | undefined): Comparison {
  const { ends, passFrom = 0, passesUntilVote } = comparison;
  const over = { ...comparison, round: undefined, from: to, ends: beyond(ends, to) };
  if (!equalBytes(to, stateEnd)) return over;
  // A member that is away has not been compared with the source of a copy.
  const isFull = view !== undefined && everyoneIn(view).every((m) => m.spare || servesIn(view, m));
  return {
    ...over,
    from: stateBegin,
    passFrom: undefined,
    through: passFrom,
    passesUntilVote: Math.max(0, passesUntilVote - Number(isFull)),
  };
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
