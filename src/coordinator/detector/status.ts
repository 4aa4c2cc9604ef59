import type { Timing } from '../../base/timing.js';
import {
  type Member,
  MemberState,
  type NodeHeartbeat,
  type NodeStatus,
  type View,
} from '../../gen/keychaindb/v1/coordinator.js';
import { fedOf, isServing, mayReinstate, servingOf } from '../../model/view.js';
import type { RegistryState } from '../registry/registry-state.js';
import { heldForMs } from './flapping.js';
import { releaseOf } from './legacy.js';
import { copiesToKeep } from './limits.js';
import { type DetectorState, hasJustStarted, isHeard, patientTiming } from './state.js';
import { isIntact, isOfLineage, lacksRoom, olderCopy, readsRecords } from './stores.js';

/**
 * The view for people: silent members that don't serve are OFFLINE, and serving members are LASTSRV if all of them are silent. Just
 * after a start, silent members keep their state.
 */
export function shownView(
  registry: RegistryState,
  detector: DetectorState,
  timing: Timing,
  now: number,
): View {
  const { view } = registry;
  const patient = patientTiming(view, detector, timing, now);
  const hears = (m: Member): boolean => isHeard(detector, m, patient, now);
  const isServed = view.members.some((m) => isServing(m) && hears(m));
  // Silence is no evidence until living nodes have had time to connect: LASTSRV would advise people to give up data.
  const isEarly = hasJustStarted(detector, timing, now);
  const shown = (m: Member): Member => {
    if (isEarly && !hears(m)) return m;
    if (isServing(m)) {
      return isServed ? m : { ...m, state: MemberState.LASTSRV };
    }
    if (!hears(m)) return { ...m, state: MemberState.OFFLINE };
    if (m.state !== MemberState.WAITING) return m;
    return { ...m, note: whyWaits(registry, detector, patient, now, m) };
  };
  return { ...view, members: view.members.map(shown), others: view.others.map(shown) };
}

function whyWaits(
  registry: RegistryState,
  detector: DetectorState,
  patient: Timing,
  now: number,
  member: Member,
): string {
  const { id, drained, spare } = member;
  const { view } = registry;
  const held = heldForMs(detector.flaps, id, now);
  const serving = servingOf(view);
  if (drained) return 'drained: it is admitted when it is restarted, or added again';
  if (held > 0 && serving.length >= copiesToKeep(view)) {
    const times = detector.flaps.get(id)?.times ?? 0;
    return `it lost its place ${times} times: held back for ${Math.ceil(held / 1_000)} s`;
  }
  if (spare && view.members.length >= view.length) return 'a spare: the chain is long enough';
  return whyNotFed(registry, detector, patient, now, member);
}

/** Why a waiting member that is heard isn't fed yet; '' if nothing is in its way. */
export function whyNotFed(
  registry: RegistryState,
  state: DetectorState,
  timing: Timing,
  now: number,
  member: Member,
): string {
  const { view } = registry;
  if (!readsRecords(state, member, view)) {
    return `its program is older than records of the chain: start ${member.id} with the program of the other nodes`;
  }
  const serving = servingOf(view);
  const fed = fedOf(view);
  if (serving.length > 0 && !serving.some((m) => isHeard(state, m, timing, now))) {
    const why = mayReinstate(view, member) ? olderCopy(registry, state, member) : '';
    return why === ''
      ? 'no serving node is heard that could feed it'
      : `its store is an older copy: ${why}`;
  }
  if (!isOfLineage(state, member, view.lineage)) {
    return 'its store is from before the chain was recovered: it is emptied first';
  }
  if (lacksRoom(state, member, view)) return 'its disk is short of space';
  if (fed !== undefined) return `${fed.id} catches up first`;
  const isPart = state.heard.get(member.id)?.beat.incomplete === true;
  return isPart ? 'its store holds a part of a snapshot: it gets a whole one' : '';
}

/** Why an operator may not give up the serving members and go on with this one alone; '' if that is allowed. */
export function whyNotRecovered(
  registry: RegistryState,
  state: DetectorState,
  timing: Timing,
  now: number,
  id: string,
): string {
  const { view } = registry;
  const serving = servingOf(view);
  const isDone = view.lineage > 1 && serving.length === 1 && serving[0]?.id === id;
  const living = serving.filter((m) => isHeard(state, m, timing, now));
  if (living.length > 0 && !isDone) {
    return `${living.map((m) => m.id).join(' and ')} serves and is heard: nothing has to be given up`;
  }
  // A newer process on the store of a serving member goes on by itself (R10), unless the store isn't whole.
  const back = [...view.others, ...view.members.filter((m) => !serving.includes(m))].find(
    (m) =>
      isHeard(state, m, timing, now) &&
      isIntact(state, m, view.lineage) &&
      mayReinstate(view, m) &&
      olderCopy(registry, state, m) === '',
  );
  if (back !== undefined)
    return `${back.id} has come back with its store: the chain goes on with it`;
  const member = view.others.find((m) => m.id === id);
  if (member === undefined || member.state !== MemberState.WAITING) return '';
  if (!isHeard(state, member, timing, now)) return `${id} is not heard: start it first`;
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
    version: releaseOf(beat),
    damage: beat.damage,
    outlier: beat.outlier,
    store: beat.store,
    comparedIndex: beat.comparedIndex,
    stuckMs: beat.stuckMs,
    idleMs: isIdle(beat) ? idleMs : 0,
    vitals: beat.vitals,
    replica: beat.replica,
    slow: state.slow.findingOf(beat.id),
  }));
}
