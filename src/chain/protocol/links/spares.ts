import type { Member, View } from '../../../gen/keychaindb/v1/coordinator.js';
import { origin } from '../../../log/event-log.js';
import {
  isEligible,
  isShort,
  type Name,
  processIn,
  sameName,
  servesIn,
  sparesOf,
} from '../../../model/view.js';
import { isDamaged } from '../divergence/disputes.js';
import { closeUp, startOver } from '../divergence/give-up.js';
import { hasReadLease } from '../reads/read-lease.js';
import { isUpToDate } from '../reads/replica-reads.js';
import type { NodeState, ParkedHello, SpareLink } from '../state.js';
import type { Turn } from '../turn.js';
import { followsIn, sourceOf } from '../views.js';
import { isTooFullToFollow } from '../writes/space.js';
import { isFedSlowly } from './catch-up.js';
import { feed, startOfFeed } from './downstream.js';

/*
 * Which links the followers outside the chain keep (R32): spares, and members that catch up. In the names of links and events, "spare"
 * stands for both. The links themselves are those of the chain (upstream.ts, downstream.ts), with two differences: they carry committed
 * entries only, and so they outlast epochs.
 */

/** Detection times between two offers to a spare that follows another node than it should. */
const offerDetections = 5;
/** State transfers that one node sends at a time. Those to spares do not keep a full member waiting. */
export const transfersMax = 3;

export function tickSpares(turn: Turn, now: number): void {
  watchSource(turn, now);
  feedSpares(turn, now);
  offerFeeds(turn, now);
}

/** A follower leaves a source that doesn't answer its hello, or sends nothing although the chain has committed more: it may be cut off itself. */
function watchSource(turn: Turn, now: number): void {
  const { state } = turn;
  const { up, ledger, replica, sparing, timing } = state;
  if (up?.isSpare !== true) return;
  const { index } = ledger.watermark;
  const { dial, heard, reconciled } = up;
  const waits = !heard || (reconciled && index < replica.known && !isFedSlowly(state, now));
  if (!waits || dial !== sparing.progress.dial || index > sparing.progress.index) {
    sparing.progress = { dial, index, at: now };
  }
  // R18: beside a damaged source, the store of a full member may have the only good copy of a record.
  const mayRefill = !up.isSourceDamaged || processIn(state.active, state.self)?.spare === true;
  if (reconciled && mayRefill && isDamaged(state)) startOver(turn, 'its store is damaged');
  else if (isTooFullToFollow(state)) closeUp(turn, 'the disk of this node is full');
  else if (now - sparing.progress.at > timing.detectionMs) closeUp(turn, 'the feed stands still');
}

/** Answers the hellos of followers. One that can't be answered for a detection time is sent on to its next source. */
export function feedSpares(turn: Turn, now: number): void {
  const { state } = turn;
  for (const hello of state.hellos.filter(({ isSpare }) => isSpare)) {
    const isFed = canFeed(state, hello, now);
    if (!isFed && now - hello.at <= state.timing.detectionMs) continue;
    state.hellos.splice(state.hellos.indexOf(hello), 1);
    if (isFed) feed(turn, hello);
    else turn.effect({ type: 'hangUpFollower', link: hello.link, why: 'this node is behind' });
  }
}

function canFeed(state: NodeState, hello: ParkedHello, now: number): boolean {
  const { seen, active, ledger, self } = state;
  const follower = processIn(seen, hello.from);
  if (seen === undefined || follower === undefined || !followsIn(seen, follower)) return false;
  // A short view gives nobody a read lease (C3), and its members are the best source.
  const servesShort = active !== undefined && isShort(active) && servesIn(active, self);
  if (!servesShort && !isUpToDate(state, now)) return false;
  if (startOfFeed(state, hello).isSnapshot && isBusy(state, follower)) return false;
  const [last = origin, watermark = origin] = [hello.ends[0], hello.ends.at(-1)];
  // C4: an eligible store keeps every entry that may be committed.
  if (isEligible(seen, follower)) return last.index <= ledger.watermark.index;
  // A follower that has committed more than its source would take that for another history, and empty its store (R6).
  const isOtherHistory = hasReadLease(state, now) && watermark.index > ledger.last.index;
  return watermark.index <= ledger.watermark.index || isOtherHistory;
}

function isBusy({ spares, seen }: NodeState, follower: Member): boolean {
  const counts = ({ from, isTransfer }: SpareLink): boolean =>
    isTransfer === true &&
    from.id !== follower.id &&
    (follower.spare || !processIn(seen, from)?.spare);
  return [...spares.values()].filter(counts).length >= transfersMax;
}

/** Otherwise a spare would stay with the member that it turned to when its source failed, and in the end members would feed all. */
function offerFeeds(turn: Turn, now: number): void {
  const { state } = turn;
  const { active, self, sparing, timing } = state;
  if (!active || now - sparing.offeredAt < offerDetections * timing.detectionMs) return;
  sparing.offeredAt = now;
  if (!isUpToDate(state, now)) return;
  for (const to of sparesOf(active)) {
    const isFed = [...state.spares.values()].some(({ from }) => sameName(from, to));
    if (!isFed && isMeantFor(active, to, self)) turn.say(to, { $case: 'feedOffer', value: {} });
  }
}

function isMeantFor(view: View, spare: Name, source: Name): boolean {
  const meant = sourceOf(view, spare, 0);
  return meant !== undefined && sameName(meant, source);
}

/** A state transfer is not interrupted: another source may have to begin again. */
export function onFeedOffer(turn: Turn, from: Name): void {
  const { active, self, up, sparing } = turn.state;
  if (active === undefined || up?.isSpare !== true || !up.reconciled) return;
  if (sameName(up.to, from) || !isMeantFor(active, self, from)) return;
  closeUp(turn, `${from.id} feeds this spare from now on`);
  sparing.dials = 0;
}

/** Does the link of this follower to its source go on in the view? */
export function keepsSource({ up, self }: NodeState, view: View): boolean {
  if (up?.isSpare !== true || !followsIn(view, self)) return false;
  return servesIn(view, up.to) || followsIn(view, up.to);
}
