import { patienceMsMax, type Timing } from '../../base/timing.js';
import {
  type ChangeView,
  type Member,
  MemberState,
  type NodeHeartbeat,
  type RegistryCommand,
  type View,
} from '../../gen/keychaindb/v1/coordinator.js';
import { hasMemberIds } from '../../model/servers.js';
import {
  awaitsPromotion,
  everyoneIn,
  fedOf,
  isKeptOut,
  isServing,
  isShort,
  listedIn,
  sameName,
  tailOf,
} from '../../model/view.js';
import { isChainFull, whyFull } from '../registry/member-name.js';
import { removedMembers } from '../registry/membership.js';
import { isSortedByZone } from '../registry/placement.js';
import { highestIncarnation, type RegistryState } from '../registry/registry-state.js';
import { nextToJoin, obstaclesOf } from './admission.js';
import { eviction, type Verdict } from './evictions.js';
import { Facts } from './facts.js';
import { awaitsHeartbeat, isOutlived } from './last-copy.js';
import { dueDrain } from './leavers.js';
import { settledMs } from './limits.js';
import { isOfOtherDirectory } from './notices.js';
import { reinstatement } from './reinstatement.js';
import { type DetectorState, patientTiming } from './state.js';
import { isFilling } from './stores.js';

/**
 * The command that the leader proposes now, if any. One command at a time: the next one is decided after the outcome is known.
 * Pure but for the waiting times that `state` keeps.
 */
export function detect(facts: Facts): RegistryCommand | undefined {
  if (facts.now - facts.state.leaderSince < facts.timing.heartbeatMs) return undefined;
  return (
    newProcess(facts) ??
    verdict('reinstate', reinstatement(facts), facts) ??
    verdict('evict', eviction(facts), facts) ??
    dueDrain(facts) ??
    joinStep(facts) ??
    duePromotion(facts) ??
    firstCopy(facts) ??
    dueSort(facts)
  );
}

export function factsOf(
  registry: RegistryState,
  state: DetectorState,
  timing: Timing,
  now: number,
): Facts {
  return new Facts(registry, state, patientTiming(registry.view, state, timing, now), now);
}

/**
 * Does the chain serve, with nothing wrong and nobody waiting? Then `detect` has nothing to do that is urgent, and it is enough to
 * call it once a second. Each of its rules that waits for a time begins with a sign that is checked here.
 */
export function isSteady(view: View, state: DetectorState, timing: Timing, now: number): boolean {
  if (now - Math.max(state.viewSince, state.leaderSince) < timing.detectionMs) return false;
  let heardLately = 0;
  for (const { at } of state.heard.values()) if (now - at < patienceMsMax) heardLately += 1;
  if (heardLately !== view.members.length || heardLately === 0) return false;
  for (const member of view.members) {
    const heard = state.heard.get(member.id);
    if (heard === undefined || now - heard.at >= 2 * timing.heartbeatMs) return false;
    const { incarnation, activeEpoch, silentPeers, stuckMs, damage, outlier } = heard.beat;
    const serves = isServing(member) && incarnation === member.incarnation;
    const isConnected = silentPeers.length === 0 && !state.probes.hasEnded(member);
    const isQuiet = stuckMs < timing.heartbeatMs && damage === '' && outlier === '';
    const isWell = serves && activeEpoch === view.epoch && isConnected && isQuiet;
    if (!isWell || isFilling(state, member)) return false;
  }
  return true;
}

/** Registers a process of a higher incarnation. Adds a separate node that asks to join, unless it was removed. */
export function newProcess(facts: Facts): RegistryCommand | undefined {
  const { registry, view, state, timing, now } = facts;
  const all = everyoneIn(view);
  for (const { beat, at, since } of state.heard.values()) {
    if (now - at >= timing.detectionMs || isOfOtherDirectory(registry, beat)) continue;
    const { id, incarnation, storeId, address, process, zone, nonce } = beat;
    const isKnown = all.some((m) => m.id === id);
    if (isKnown && incarnation > highestIncarnation(registry, id)) {
      const holders = all.filter((m) => m.address === address && m.id !== id);
      if (holders.some((m) => facts.hears(m))) continue;
      // All members may have died together: then each store that returns may have the longest log.
      const keepsPlace = facts.serving.some((m) => m.id === id) && !isOutlived(facts, beat, since);
      if (keepsPlace && awaitsHeartbeat(facts, since)) continue;
      const value = { id, incarnation, storeId, address, keepsPlace, process, zone, nonce };
      return { command: { $case: 'register', value } };
    }
    // A server of the previous release asks like a separate node.
    const isFrozen = view.ofServers === true && !hasMemberIds(view);
    if (isKnown || !beat.join || isFrozen || whyFull(view) !== '') continue;
    const isTaken = listedIn(view).some((m) => m.id === id || m.address === address);
    if (!isTaken && !isKeptOut(view, beat, removedMembers(registry))) return addition(view, beat);
  }
  return undefined;
}

/** A full chain makes a replica of a node. */
function addition(view: View, { id, address, spare }: NodeHeartbeat): RegistryCommand {
  const value = { id, address, spare: spare || isChainFull(view), expectedEpoch: view.epoch };
  return { command: { $case: 'addMember', value } };
}

/** S3: the leader promotes a learner, unless `MemberAdd` has reserved that for `MemberPromote`. */
function duePromotion(facts: Facts): RegistryCommand | undefined {
  const { view } = facts;
  const learner = view.others.find(
    (m) => m.learner === true && facts.hasCaughtUp(m) && !awaitsPromotion(view, m.id),
  );
  if (learner === undefined) return undefined;
  const { id, incarnation } = learner;
  return { command: { $case: 'promoteLearner', value: { id, incarnation } } };
}

/** R9: gives the place behind the tail to the next node, or follows the tail's report if it is of exactly this epoch. */
function joinStep(facts: Facts): RegistryCommand | undefined {
  const { view } = facts;
  const [tail, fed] = [tailOf(view), fedOf(view)];
  if (tail === undefined) return undefined;
  if (fed === undefined) {
    const next = nextToJoin(facts);
    return next && change('startSync', next, facts);
  }
  const report = facts.beatOf(tail)?.report;
  if (report?.epoch !== view.epoch || !sameName(report, fed) || !facts.hears(fed)) return undefined;
  const obstacles = obstaclesOf(fed, facts).map(({ kind }) => kind);
  // The tail knows better than the heartbeats how far behind the member is.
  if (fed.state === MemberState.SYNCING && report.next === MemberState.JOINING)
    return obstacles.every((kind) => kind === 'behind')
      ? change('startJoin', fed, facts)
      : undefined;
  // Before its boot wait is over, the member could not activate a view in which it serves (R5): the chain would stand still.
  const mayServe = facts.beatOf(fed)?.bootWaitMs === 0;
  const isDoubted = obstacles.includes('older-source') || obstacles.includes('opening');
  const isReported = fed.state === MemberState.JOINING && report.next === MemberState.SERVING;
  return isReported && mayServe && !isDoubted ? change('promote', fed, facts) : undefined;
}

/** C1: a surplus member counts for the minimum once it has caught up. */
function firstCopy({ view, beatOf }: Facts): RegistryCommand | undefined {
  const member = view.others.find((m) => m.isNew && m.surplus && beatOf(m)?.replica?.current);
  if (member === undefined) return undefined;
  const { id, incarnation } = member;
  return { command: { $case: 'noteCopy', value: { id, incarnation } } };
}

/** V4: a chain that has settled is sorted by zone. A reorder may renew all leases (R26), so it is not made after each join. */
function dueSort({ view, state, now, beatOf }: Facts): RegistryCommand | undefined {
  const { epoch, members, hasManualOrder } = view;
  if (hasManualOrder === true || isShort(view)) return undefined;
  if (now - Math.max(state.viewSince, state.leaderSince) < settledMs) return undefined;
  const isWell = members.every((m) => isServing(m) && beatOf(m)?.activeEpoch === epoch);
  if (!isWell || isSortedByZone(view)) return undefined;
  return { command: { $case: 'sortChain', value: { expectedEpoch: epoch } } };
}

type Change = NonNullable<ChangeView['change']>['$case'];

function verdict(
  $case: Change,
  found: Verdict | undefined,
  facts: Facts,
): RegistryCommand | undefined {
  if (found === undefined) return undefined;
  const { member, ...why } = found;
  return change($case, member, facts, facts.serving.length > 0 ? why : {});
}

function change(
  $case: Change,
  { id, incarnation }: Member,
  { view }: Facts,
  why: Pick<ChangeView, 'cause' | 'evidence'> = {},
): RegistryCommand {
  const value = {
    expectedEpoch: view.epoch,
    change: { $case, value: { id, incarnation } },
    ...why,
  };
  return { command: { $case: 'changeView', value } };
}
