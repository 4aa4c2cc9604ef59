import type { View } from '../../gen/keychaindb/v1/coordinator.js';
import { origin } from '../../log/event-log.js';
import { type Name, sameName, servesIn, sparesOf } from '../../model/view.js';
import { isFedSlowly } from './catch-up.js';
import { isDamaged } from './disputes.js';
import { feed } from './downstream.js';
import { closeUp, startOver } from './give-up.js';
import { hasReadLease } from './read-lease.js';
import { isUpToDate } from './replica-reads.js';
import { isDiskFull } from './space.js';
import type { NodeState, ParkedHello } from './state.js';
import type { Turn } from './turn.js';
import { isSpareIn, sourceOf } from './views.js';

/*
 * Which links spares keep (R32). The links themselves are those of the chain (upstream.ts, downstream.ts), with two differences: they
 * carry committed entries only, and so they outlast epochs.
 */

/** Detection times between two offers to a spare that follows another node than it should. */
const offerDetections = 5;

export function tickSpares(turn: Turn, now: number): void {
  watchSource(turn, now);
  feedSpares(turn, now);
  offerFeeds(turn, now);
}

/** A spare leaves a source that doesn't answer its hello, or sends nothing although the chain has committed more: it may be cut off itself. */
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
  if (reconciled && isDamaged(state)) startOver(turn, 'the store of this spare is damaged');
  else if (isDiskFull(state)) closeUp(turn, 'the disk of this spare is full');
  else if (now - sparing.progress.at > timing.detectionMs) closeUp(turn, 'the feed stands still');
}

/** Answers the hellos of spares. One that can't be answered for a detection time is sent on to its next source. */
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

/** A spare that has committed more than its source would take that for another history, and empty its store (R6). */
function canFeed(state: NodeState, { from, ends }: ParkedHello, now: number): boolean {
  const { seen, ledger } = state;
  if (seen === undefined || !isSpareIn(seen, from) || !isUpToDate(state, now)) return false;
  const [{ index } = origin] = ends;
  const isOtherHistory = hasReadLease(state, now) && index > ledger.last.index;
  return index <= ledger.watermark.index || isOtherHistory;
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

/** Does the link of this spare to its source go on in the view? */
export function keepsSource({ up, self }: NodeState, view: View): boolean {
  if (up?.isSpare !== true || !isSpareIn(view, self)) return false;
  return servesIn(view, up.to) || isSpareIn(view, up.to);
}
