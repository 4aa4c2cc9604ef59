import {
  type Member,
  MemberState,
  type NodeHeartbeat,
  type NodeStatus,
  type View,
} from '../../gen/keychaindb/v1/coordinator.js';
import { fedOf, isFed, isServing, mayReinstate } from '../../model/view.js';
import { obstaclesOf } from './admission.js';
import type { Facts } from './facts.js';
import type { DetectorState } from './state.js';
import { isIntact } from './stores.js';

/**
 * The view for people: silent members that don't serve are OFFLINE, and serving members are LASTSRV if all of them are silent. A full
 * member that catches up outside the chain is SYNCING.
 * @param isEarly silence is no evidence until living nodes have had time to connect: LASTSRV would advise people to give up data
 */
export function shownView(facts: Facts, isEarly: boolean): View {
  const { view, hears, isServed } = facts;
  const shown = (m: Member): Member => {
    if (isEarly && !hears(m)) return m;
    if (isServing(m)) return isServed ? m : { ...m, state: MemberState.LASTSRV };
    if (!hears(m)) return { ...m, state: MemberState.OFFLINE };
    if (m.state !== MemberState.WAITING) return m;
    const hasSource =
      (!m.spare || m.learner === true) && isServed && !!facts.beatOf(m)?.replica?.source;
    const isCopying = hasSource && !m.drained && !facts.isCurrent(m);
    return isCopying ? { ...m, state: MemberState.SYNCING } : { ...m, note: whyWaits(m, facts) };
  };
  return { ...view, members: view.members.map(shown), others: view.others.map(shown) };
}

/** Why a waiting node that is heard does not join; '' if it is about to. */
export function whyWaits(node: Member, facts: Facts): string {
  const fed = fedOf(facts.view);
  return obstaclesOf(node, facts)[0]?.why ?? (fed === undefined ? '' : `${fed.id} joins first`);
}

/** Why an operator may not give up the serving members and go on with this one alone; '' if that is allowed. */
export function whyNotRecovered(facts: Facts, id: string): string {
  const { view, state, serving, hears, unproven } = facts;
  const isDone = view.lineage > 1 && serving.length === 1 && serving[0]?.id === id;
  const living = unproven && facts.olderCopy(unproven) ? [] : serving.filter(hears);
  if (living.length > 0 && !isDone) {
    const ids = living.map((m) => m.id).join(' and ');
    return `the leader has heard ${ids} serve within the last ${Math.ceil(facts.timing.detectionMs)} ms, so nothing has to be given up. If that has just changed, try again`;
  }
  // A newer process on the store of a serving member goes on by itself (R10), unless the store isn't whole.
  const back = [...view.others, ...view.members.filter(isFed)].find(
    (m) =>
      hears(m) &&
      isIntact(state, m, view.lineage) &&
      mayReinstate(view, m) &&
      facts.olderCopy(m) === '',
  );
  if (back !== undefined)
    return `${back.id} has come back with its store: the chain goes on with it`;
  const member = view.others.find((m) => m.id === id);
  if (member === undefined || member.state !== MemberState.WAITING) return '';
  if (!hears(member)) return `${id} is not heard: start it first`;
  return isIntact(state, member, view.lineage)
    ? ''
    : `the store of ${id} is not whole: name another node, or restore a backup`;
}

/** The largest value of a 32-bit field: a longer time could not be sent at all. */
const millisecondsMax = 0xffff_ffff;

/** The last reported status of each node. @param view the newest view */
export function nodesHeard(state: DetectorState, view: View, now: number): readonly NodeStatus[] {
  const idleMs = Math.min(Math.max(1, Math.floor(now - state.viewSince)), millisecondsMax);
  // A node outside the chain activates no view, so it is never idle.
  const isIdle = ({ id, incarnation, activeEpoch }: NodeHeartbeat): boolean =>
    activeEpoch < view.epoch &&
    view.members.some((m) => m.id === id && m.incarnation === incarnation);
  const beats = [...state.heard.values()];
  const committed = Math.max(0, ...beats.map(({ beat }) => beat.watermark?.index ?? 0));
  return beats.map(({ beat, at }) => ({
    id: beat.id,
    incarnation: beat.incarnation,
    silentMs: Math.max(0, Math.floor(now - at)),
    activeEpoch: beat.activeEpoch,
    index: beat.last?.index ?? 0,
    revision: beat.revision === 0 ? (beat.watermark?.index ?? 0) : beat.revision,
    watermark: beat.watermark?.index ?? 0,
    lag: committed - (beat.watermark?.index ?? 0),
    stagedKeys: beat.stagedKeys,
    readLeaseMs: beat.readLeaseMs,
    bootWaitMs: beat.bootWaitMs,
    silentPeers: beat.silentPeers,
    version: beat.version,
    damage: beat.damage,
    outlier: beat.outlier,
    store: beat.store,
    comparedIndex: beat.comparedIndex,
    stuckMs: beat.stuckMs,
    idleMs: isIdle(beat) ? idleMs : 0,
    vitals: beat.vitals,
    replica: beat.replica,
    slow: state.slow.findingOf(beat.id, now),
  }));
}
