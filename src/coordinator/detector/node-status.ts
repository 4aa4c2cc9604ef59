import type { NodeHeartbeat, NodeStatus, View } from '../../gen/keychaindb/v1/coordinator.js';
import type { DetectorState } from './state.js';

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
    comparedIndex: beat.comparedIndex,
    stuckMs: beat.stuckMs,
    idleMs: isIdle(beat) ? idleMs : 0,
    vitals: beat.vitals,
    replica: beat.replica,
    slow: state.slow.findingOf(beat.id),
  }));
}

/** Release 0.2.0 calls itself 0.1.0, but reports a level of records, which 0.1.0 does not. */
function releaseOf({ version, records }: NodeHeartbeat): string {
  return version === '0.1.0' && records > 0 ? '0.2.0' : version;
}
