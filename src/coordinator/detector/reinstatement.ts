import { equalBytes } from '../../base/bytes.js';
import { catchUpDetections } from '../../base/timing.js';
import type { Member } from '../../gen/keychaindb/v1/coordinator.js';
import { everyoneIn, fedOf, isShort, isSurvivor } from '../../model/view.js';
import { waitingNodes } from './admission.js';
import type { Verdict } from './evictions.js';
import { isSound } from './evidence.js';
import type { Facts } from './facts.js';
import { blockedDetections, openingMsMax, soundStoreDetections, stuckMsMax } from './limits.js';

/*
 * R10: the chain goes on from one waiting store, and the longest log wins. The verdict names that store; its cause is that of the members
 * which it replaces. A short view commits nothing, so the leader may change its mind until the view is full.
 */

export function reinstatement(facts: Facts): Verdict | undefined {
  if (!facts.isServed) return afterLoss(facts);
  facts.state.survivorSince = undefined;
  return isShort(facts.view) ? (longerLog(facts) ?? unblocking(facts)) : undefined;
}

/** No serving member is heard, or the chain is new. */
function afterLoss(facts: Facts): Verdict | undefined {
  const { view, state, timing, now, serving } = facts;
  const isFirst = serving.length === 0;
  const founders = view.others.filter((m) => !m.drained && (!m.spare || view.length > 0));
  const back = isFirst ? founders.filter((m) => facts.isPresent(m)) : facts.survivors;
  if (back.length === 0) return undefined;
  state.survivorSince ??= now;
  // A coordinator that has just started may not have heard the serving members yet.
  const waitedMs = now - Math.max(state.survivorSince, state.startedAt, state.leaderSince);
  const sound = back.filter((m) => isSound(facts.beatOf(m)));
  const first = back.find((m) => !m.spare) ?? back[0];
  const isAll = isFirst
    ? founders[0] === first
    : serving.every((s) => back.some((m) => equalBytes(s.storeId, m.storeId)));
  const detections = sound.length > 0 ? 1 : soundStoreDetections;
  if (!isAll && waitedMs < detections * timing.detectionMs) return undefined;
  if (waitedMs < openingMsMax && isAnyOpening(facts)) return undefined;
  const member = isFirst ? first : (sound[0] ?? back[0]);
  const evidence = `no serving member was heard: the chain goes on from ${member?.id}`;
  return member && { member, cause: 'silent', evidence };
}

/** A server votes at once, and its node speaks only when it has opened its store, which may have the longest log. */
function isAnyOpening({ view, state, timing, now }: Facts): boolean {
  const isHeard = ({ id }: Member): boolean =>
    now - (state.heard.get(id)?.at ?? Number.NEGATIVE_INFINITY) < timing.detectionMs;
  return everyoneIn(view).some(
    (m) => isSurvivor(view, m) && state.answering.includes(m.address) && !isHeard(m),
  );
}

/** A reinstated store never makes an eligible one cut its log. If that one has just blocked the chain, the others get their chance first. */
function longerLog(facts: Facts): Verdict | undefined {
  const { unproven, state, timing, now } = facts;
  const member = facts.survivors.find((m) => facts.isLonger(m));
  if (member === undefined || unproven === undefined) return undefined;
  const failedMs = now - state.losses.failedAt(member.id);
  if (failedMs < 2 * blockedDetections * timing.detectionMs) return undefined;
  const [own, other] = [unproven, member].map((m) => facts.lastOf(m).index);
  const evidence = `the log of ${unproven.id} ends with entry ${own}, and that of ${member.id} with ${other}`;
  return { member, cause: 'shorter-log', evidence };
}

/**
 * C4: the members of a short view are heard, but too few nodes can join them: their disk may hang, or their links may be cut. The chain
 * starts again from an eligible store that has failed there. This loses nothing, and the members stay eligible.
 */
function unblocking(facts: Facts): Verdict | undefined {
  const { view, state, timing, now, serving } = facts;
  const { minCopies = 1 } = view;
  if (fedOf(view) !== undefined || serving.length + waitingNodes(facts).length < minCopies) return;
  if (now - state.losses.servingSince < blockedDetections * timing.detectionMs) return undefined;
  const hasFailed = ({ id }: Member): boolean => Number.isFinite(state.losses.failedAt(id));
  const coming = view.others.filter(
    (m) => !hasFailed(m) && (facts.isCurrent(m) || isCatchingUp(m, facts)),
  );
  const member = facts.survivors.find((m) => hasFailed(m) && isSound(facts.beatOf(m)));
  if (member === undefined || serving.length + coming.length >= minCopies) return undefined;
  const evidence = `${member.id} could not join, and too few others can: the chain goes on from ${member.id}`;
  return { member, cause: 'blocked', evidence };
}

/** Its own catch-up may hold up the heartbeats of a node (N2). */
function isCatchingUp({ id }: Member, { state, timing, now }: Facts): boolean {
  const { beat, at = Number.NEGATIVE_INFINITY } = state.heard.get(id) ?? {};
  const source = state.heard.get(beat?.replica?.source ?? '')?.beat;
  const isRecent = now - at < catchUpDetections * timing.detectionMs;
  return isRecent && source !== undefined && source.stuckMs < stuckMsMax;
}
