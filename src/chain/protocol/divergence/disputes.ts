import { toMapKey } from '../../../base/bytes.js';
import { type Disputed, type OutlierFound, SelfCheck } from '../../../gen/keychaindb/v1/chain.js';
import { MemberState, Standing, type View } from '../../../gen/keychaindb/v1/coordinator.js';
import { overlaps } from '../../../model/operations/key-range.js';
import {
  everyoneIn,
  followersOf,
  isServing,
  type Name,
  processIn,
  servesIn,
} from '../../../model/view.js';
import type { Input } from '../inputs.js';
import type { NodeState } from '../state.js';
import type { Turn } from '../turn.js';
import type { PeerHash, Vote } from './comparison.js';
import {
  type Dispute,
  describePart,
  disputeOf,
  messageOf,
  nodeOf,
  partOf,
  type StatePart,
  type StoreDamage,
  type StoreName,
  storeNameOf,
} from './findings.js';

/*
 * No store is discarded without evidence (R18). A difference alone does not say which side is wrong, so it only opens a dispute.
 *
 * Every node that learns of a dispute refuses the requests that depend on the part (doubts.ts), and checks its own store. It then
 * polls the serving members again and again, and sends each result to all nodes. So each node judges only by what it has compared
 * itself, and a lost message is made up for by the next poll. Three things are evidence against a store: it fails its own check,
 * a majority of checked stores differs from it, or an operator chooses another one. Without any of them the dispute is a tie, and
 * lasts until the part is overwritten.
 *
 * A dispute is stored, and names stores, not processes. So it outlasts epochs and restarts, and a member that is left alone with its
 * side of a tie does not begin to serve that side.
 */

/** Disputes of one node. A further difference widens one of them. */
export const disputesMax = 32;
/** A side without a majority waits for so many polls before it calls that a tie: the other side may have one. */
const pollsUntilTie = 4;
/** Detection times between two polls of a tie. */
const tiePollDetections = 4;

/** This node has found that a part differs from that of a neighbour. */
export function openDispute(turn: Turn, part: StatePart, neighbour: Name): void {
  const { active, self } = turn.state;
  const rival = active && processIn(active, neighbour);
  if (active === undefined || rival === undefined) return;
  // A spare outside the chain votes only in its own dispute: the members do not poll spares, and many spares have one source.
  const members = everyoneIn(active).filter((m) => !m.spare || isServing(m));
  const voters = union([...members, self].map(storeNameOf));
  const rivals = [storeNameOf(rival)];
  const dispute = adopt(turn, { ...part, epoch: active.epoch, voters, rivals, isChosen: false });
  if (dispute !== undefined) announce(turn, dispute);
}

type Learned = StatePart & Pick<Dispute, 'epoch' | 'voters' | 'rivals' | 'isChosen'>;

/** Adds a dispute, or adds its part and its rivals to one that this node has. */
function adopt(turn: Turn, learned: Learned): Dispute | undefined {
  const { findings, self, comparison, active } = turn.state;
  const { disputes, checksWanted, checksPassed } = findings;
  const own = storeNameOf(self);
  const rivals = learned.rivals.filter((store) => store !== own && isIn(active, store));
  const known = disputeIn(turn.state, learned) ?? nearestIfFull(disputes, learned);
  if (known !== undefined) {
    const [from = ''] = [known.from, learned.from].sort();
    const [, to = ''] = [known.to, learned.to].sort();
    const isChosen = known.isChosen || learned.isChosen;
    const pollFrom = from === known.from ? known.pollFrom : from;
    const all = union(known.rivals, rivals);
    return replace(turn, known, { ...known, from, to, pollFrom, isChosen, rivals: all });
  }
  if (rivals.length === 0) return undefined;
  const voters = learned.voters.filter(
    (store) => store !== own || comparison.passesUntilVote === 0,
  );
  const message = messageOf({ ...learned, voters, rivals, allies: [] });
  // A check that runs may have passed the part before the difference was found.
  const dispute = disputeOf(message, Math.max(checksWanted, checksPassed) + 1);
  turn.emit({ type: 'DisputesChanged', disputes: [...disputes, dispute], isNews: true });
  turn.effect({ type: 'beat' });
  return dispute;
}

function disputeIn({ findings }: NodeState, part: StatePart): Dispute | undefined {
  const { disputes } = findings;
  const same = disputes.find(({ from, to }) => from === part.from && to === part.to);
  return same ?? disputes.find((dispute) => overlaps(dispute, part));
}

function nearestIfFull(disputes: readonly Dispute[], { from }: StatePart): Dispute | undefined {
  if (disputes.length < disputesMax) return undefined;
  const sorted = disputes.toSorted((a, b) => (a.from < b.from ? -1 : 1));
  return sorted.findLast((dispute) => dispute.from <= from) ?? sorted[0];
}

/** A dispute without rivals is over. */
function replace(turn: Turn, old: Dispute, changed: Dispute): Dispute {
  const next = changed.isChosen ? { ...changed, standing: Standing.UPHELD } : changed;
  const disputes = turn.state.findings.disputes.flatMap((each) => {
    if (each !== old) return each;
    return next.rivals.length === 0 ? [] : next;
  });
  const textOf = (dispute: Dispute): string =>
    JSON.stringify({
      ...dispute,
      undecidedPolls: 0,
      pollAt: 0,
      pollFrom: '',
      outvotedBy: undefined,
    });
  const isNews = textOf(old) !== textOf(next);
  turn.emit({ type: 'DisputesChanged', disputes, isNews });
  if (isNews) turn.effect({ type: 'beat' });
  return next;
}

function announce(turn: Turn, dispute: Dispute): void {
  const { active, self } = turn.state;
  const value = messageOf(dispute);
  for (const to of active === undefined ? [] : everyoneIn(active)) {
    const isUp = to.state !== MemberState.OFFLINE;
    if (isUp && to.id !== self.id) turn.say(to, { $case: 'disputed', value });
  }
}

/** Another node has opened a dispute, or has polled the members. */
export function onDisputed(turn: Turn, by: Name, epoch: number, message: Disputed): void {
  const { state } = turn;
  const { active } = state;
  const member = processIn(active, by);
  const part = partOf(message);
  if (active?.epoch !== epoch || member === undefined || part.from >= part.to) return;
  const [own, sender] = [storeNameOf(state.self), storeNameOf(member)];
  const isAlly = message.allies.includes(own);
  // The members do not poll a replica, so only the replica can say that it has become equal.
  if (isAlly || message.rivals.length === 0) {
    for (const dispute of state.findings.disputes) {
      if (dispute.from < part.from || dispute.to > part.to) continue;
      replace(turn, dispute, { ...dispute, rivals: without(dispute.rivals, [sender]) });
    }
  }
  if (message.rivals.length === 0) return;
  const isKnown = disputeIn(state, part) !== undefined;
  const supposed = isKnown ? [] : supposedRivals(active, sender, message, isAlly);
  const rivals = message.rivals.includes(own) ? [sender] : supposed;
  adopt(turn, { ...message, ...part, rivals, isChosen: isAlly && message.chosen });
}

/**
 * A node that the sender has not compared does not know its side until its first poll. No poll reaches a follower, so what others say about
 * one is not taken over: the nodes would pass it on to each other for ever.
 */
function supposedRivals(
  view: View,
  sender: StoreName,
  { rivals }: Disputed,
  isAlly: boolean,
): readonly StoreName[] {
  const followers = followersOf(view).map(storeNameOf);
  const named = followers.includes(sender) ? [] : without(rivals, followers);
  return named.length === 0 || isAlly ? named : [...named, sender];
}

/** What this node adds to the hash of a part. */
export function selfCheckOf(
  state: NodeState,
  part: StatePart,
): Pick<PeerHash, 'selfCheck' | 'abstains'> {
  const { damage, checksPassed } = state.findings;
  if (damage !== undefined) return { selfCheck: SelfCheck.FAILED };
  const dispute = disputeIn(state, part);
  if (dispute === undefined || checksPassed < dispute.check)
    return { selfCheck: SelfCheck.PENDING };
  return { selfCheck: SelfCheck.PASSED, abstains: !isVoter(state, dispute) };
}

function isVoter({ self }: NodeState, { voters }: Dispute): boolean {
  return voters.includes(storeNameOf(self));
}

/** A poll has ended without a verdict. */
export function postponePoll(turn: Turn, part: StatePart, now: number): void {
  const dispute = disputeIn(turn.state, part);
  const pollAt = now + turn.state.timing.detectionMs;
  if (dispute !== undefined) replace(turn, dispute, { ...dispute, pollAt });
}

/** Every other serving member has answered a poll. */
export function judge(turn: Turn, polled: Dispute, votes: readonly Vote[], now: number): void {
  const { state } = turn;
  const { active, findings, timing } = state;
  const old = disputeIn(state, polled);
  if (active === undefined || old === undefined) return;
  const [end = old.to] = votes.map(({ to }) => toMapKey(to)).sort();
  if (end < old.to && votes.every(({ isEqual }) => isEqual)) {
    replace(turn, old, { ...old, pollFrom: old.from === polled.from ? end : old.from });
    return;
  }
  const counted = withVotes(active, old, votes);
  const isChecked =
    findings.checksPassed >= old.check &&
    votes.every(({ selfCheck }) => selfCheck !== SelfCheck.PENDING);
  const isUpheld = isChecked && hasMajority(state, counted);
  const undecidedPolls = isChecked && !isUpheld ? old.undecidedPolls + 1 : 0;
  // A tie stays one while a member that has returned checks itself.
  const isTied = undecidedPolls >= pollsUntilTie || old.standing === Standing.TIED;
  const standing = isUpheld ? Standing.UPHELD : isTied ? Standing.TIED : Standing.CHECKING;
  const pollAt = now + timing.detectionMs * (standing === Standing.TIED ? tiePollDetections : 1);
  const outvotedBy = old.outvotedBy === polled.outvotedBy ? undefined : old.outvotedBy;
  const polls = {
    undecidedPolls,
    pollAt: outvotedBy ? now : pollAt,
    pollFrom: old.from,
    outvotedBy,
  };
  const dispute = replace(turn, old, { ...counted, ...polls, standing });
  announce(turn, dispute);
  if (dispute.standing === Standing.UPHELD) outvote(turn, dispute);
  else if (isOutvoted(polled, votes)) {
    concede(turn, dispute);
  }
}

/** A member that has failed its own check is no rival any more. An answer that covers less than the part shows no equality. */
function withVotes(view: View, dispute: Dispute, votes: readonly Vote[]): Dispute {
  const storesOf = (isMeant: (vote: Vote) => boolean): readonly StoreName[] =>
    votes.filter(isMeant).flatMap(({ by }) => {
      const member = processIn(view, by);
      return member === undefined ? [] : storeNameOf(member);
    });
  const failed = storesOf(({ selfCheck }) => selfCheck === SelfCheck.FAILED);
  const equal = storesOf(({ isEqual, to }) => isEqual && toMapKey(to) === dispute.to);
  const differing = storesOf(({ isEqual }) => !isEqual);
  const abstaining = storesOf(({ abstains }) => abstains === true);
  return {
    ...dispute,
    allies: without(equal, failed),
    rivals: without(union(dispute.rivals, differing), [...equal, ...failed]),
    voters: without(dispute.voters, abstaining),
  };
}

/** One store never outvotes another, not even a copy of itself: it may have changed after it was copied. */
function hasMajority({ self }: NodeState, { voters, allies, rivals }: Dispute): boolean {
  const votesOf = (stores: readonly StoreName[]): number =>
    stores.filter((store) => voters.includes(store)).length;
  return votesOf([storeNameOf(self), ...allies]) > Math.max(1, votesOf(rivals));
}

/** The part may have been overwritten since the rival compared it, so only a poll that began after its word counts. */
function isOutvoted({ outvotedBy }: Dispute, votes: readonly Vote[]): boolean {
  const rival = votes.find(({ by }) => outvotedBy !== undefined && by.id === nodeOf(outvotedBy));
  return rival?.isEqual === false && rival.selfCheck !== SelfCheck.FAILED;
}

function outvote(turn: Turn, dispute: Dispute): void {
  const { active, self, ledger } = turn.state;
  if (active === undefined || !servesIn(active, self)) return;
  const value = { index: ledger.watermark.index, dispute: messageOf(dispute) };
  for (const to of everyoneIn(active)) {
    if (dispute.rivals.includes(storeNameOf(to))) turn.say(to, { $case: 'outlierFound', value });
  }
}

/** A serving member says that its side is upheld against this store. */
export function onOutlierFound(turn: Turn, by: Name, epoch: number, found: OutlierFound): void {
  const { state } = turn;
  const { active } = state;
  const member = active?.epoch === epoch ? processIn(active, by) : undefined;
  if (active === undefined || member === undefined || !isServing(member)) return;
  if (found.dispute === undefined) return;
  const dispute = disputeIn(state, partOf(found.dispute));
  const outvotedBy = storeNameOf(member);
  if (dispute?.rivals.includes(outvotedBy) !== true) return;
  if (dispute.standing !== Standing.UPHELD) {
    replace(turn, dispute, { ...dispute, outvotedBy, pollAt: Number.NEGATIVE_INFINITY });
  } else if (dispute.isChosen) {
    // Operators have chosen both sides. One of them must choose again.
    replace(turn, dispute, { ...dispute, isChosen: false, standing: Standing.TIED });
  }
}

function concede(turn: Turn, dispute: Dispute): void {
  const rivals = dispute.rivals.map(nodeOf).join(' and ');
  nameSelf(turn, `its state differs from that of ${rivals} in ${describePart(dispute)}`);
}

function nameSelf(turn: Turn, what: string): void {
  const { findings, self } = turn.state;
  if (findings.damage === undefined) reportDamage(turn, { what, outlier: self.id });
}

/** This store is nobody's rival any more. The node says so at once: it may be evicted before the next poll asks it. */
function reportDamage(turn: Turn, damage: StoreDamage): void {
  turn.emit({ type: 'DamageFound', damage });
  for (const dispute of turn.state.findings.disputes) {
    announce(turn, { ...dispute, allies: [], rivals: [] });
  }
  turn.effect({ type: 'beat' });
}

/** An operator has chosen the state of this node, wherever it is tied with another. */
export function onChosen(turn: Turn): void {
  const { findings, removed } = turn.state;
  if (removed || findings.damage !== undefined) return;
  for (const dispute of findings.disputes) {
    if (dispute.standing !== Standing.TIED) continue;
    replace(turn, dispute, { ...dispute, isChosen: true, pollAt: Number.NEGATIVE_INFINITY });
  }
}

/** At activation: stores that the view lacks, or that a recovery gave up, are no rivals. New members learn of the other disputes. */
export function renewDisputes(turn: Turn, view: View): void {
  for (const dispute of turn.state.findings.disputes) {
    const isOfLineage = dispute.epoch >= (view.recoveredEpoch ?? 0);
    const rivals = dispute.rivals.filter((store) => isOfLineage && isIn(view, store));
    const allies = dispute.allies.filter((store) => isIn(view, store));
    replace(turn, dispute, { ...dispute, rivals, allies, pollAt: Number.NEGATIVE_INFINITY });
  }
}

export function votesInDispute(state: NodeState): boolean {
  return state.findings.disputes.some((dispute) => isVoter(state, dispute));
}

/** This store becomes a copy of another one, and so has no vote. */
export function abstain(turn: Turn): void {
  const own = [storeNameOf(turn.state.self)];
  for (const dispute of turn.state.findings.disputes) {
    replace(turn, dispute, { ...dispute, voters: without(dispute.voters, own) });
  }
}

/** A record of the own store can't be read, or contradicts the log: the coordinators evict this member, if they may. */
export function onDamageFound(turn: Turn, { what, parts }: Input<'DamageFound'>): void {
  const { removed, findings } = turn.state;
  if (removed || findings.damage?.outlier === '') return;
  reportDamage(turn, { what, outlier: '', parts: parts ?? findings.suspicion?.parts });
}

/** Must this store be emptied once the node is out of the chain? Other members then have every committed entry. */
export function isDamaged({ findings }: NodeState): boolean {
  return findings.damage !== undefined;
}

/** Is there evidence against this store, also from an earlier incarnation? */
export function isSuspect({ findings }: NodeState): boolean {
  return (findings.damage ?? findings.suspicion) !== undefined;
}

function isIn(view: View | undefined, store: StoreName): boolean {
  return view !== undefined && everyoneIn(view).some((member) => storeNameOf(member) === store);
}

function union(...lists: readonly (readonly StoreName[])[]): readonly StoreName[] {
  return [...new Set(lists.flat())];
}

function without(stores: readonly StoreName[], others: readonly StoreName[]): readonly StoreName[] {
  return stores.filter((store) => !others.includes(store));
}
