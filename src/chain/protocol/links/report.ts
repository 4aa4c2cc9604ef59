import { uint32Max } from '../../../base/limits.js';
import { patienceMs } from '../../../base/timing.js';
import {
  type JoinReport,
  MemberState,
  type NodeHeartbeat,
} from '../../../gen/keychaindb/v1/coordinator.js';
import { fedOf, isShort, isTail, sameName, servesIn } from '../../../model/view.js';
import { healthOf } from '../divergence/findings.js';
import { isReplica } from '../reads/replica-reads.js';
import type { NodeState } from '../state.js';
import { predecessorOf } from '../views.js';
import { hasCaughtUp, isFedSlowly } from './catch-up.js';

/** The heartbeat of this node for the coordinators (R9, R13). `join`: the node asks to be a member. */
export function heartbeatOf(
  state: NodeState,
  join: boolean,
  clusterId: Uint8Array,
  now: number,
  stuckMs: number,
  lateMs = 0,
): NodeHeartbeat {
  const { self, ledger } = state;
  return {
    chainId: state.chainId,
    clusterId,
    lineage: state.seen?.lineage ?? 0,
    id: self.id,
    incarnation: self.incarnation,
    storeId: self.storeId,
    nonce: self.nonce,
    address: self.address,
    seenEpoch: state.seen?.epoch ?? 0,
    activeEpoch: state.active?.epoch ?? 0,
    last: ledger.last,
    watermark: ledger.watermark,
    incomplete: state.incomplete,
    silentPeers: silentPeers(state, now, lateMs),
    join,
    report: joinReport(state),
    process: self.process ?? self.incarnation,
    stuckMs: Math.floor(stuckMs),
    bootWaitMs: Math.max(0, Math.ceil(state.bootWaitUntil - now)),
    stagedKeys: ledger.dirty.size,
    readLeaseMs: readLeaseLeft(state, now),
    version: '',
    records: 0,
    servedEpoch: state.servedEpoch,
    lateMs,
    damage: state.findings.damage?.what ?? '',
    outlier: state.findings.damage?.outlier ?? '',
    store: healthOf(state.findings),
    comparedIndex: state.comparison.through,
    revision: ledger.committedRevision,
    zone: self.zone,
    replica: isReplica(state)
      ? { current: state.replica.isCurrent, source: state.up?.heard ? state.up.to.id : '' }
      : undefined,
  };
}

/** Milliseconds left of the read lease. If no promise is needed the lease never ends: then the largest number that fits. */
function readLeaseLeft({ readLeaseUntil, active, removed }: NodeState, now: number): number {
  if (active === undefined || removed) return 0;
  return Math.max(0, Math.min(Math.floor(readLeaseUntil - now), uint32Max));
}

/**
 * R9: the tail reports how far the member is that it feeds. A SYNCING member that has nearly caught up may become JOINING. A
 * JOINING member may become SERVING once it has acknowledged, by a message of this epoch, every committed entry. That report
 * can't go stale, since commits wait for a JOINING member. The tail of a short view has no authority, and does not know which of its
 * staged entries are committed: there the member must have them all (C2).
 */
export function joinReport(state: NodeState): JoinReport | undefined {
  const { active, down, kept, ledger } = state;
  if (active === undefined || state.removed || !isTail(active, state.self)) return undefined;
  if (state.authorityAt === undefined || !(state.authority || isShort(active))) return undefined;
  const fed = fedOf(active);
  if (fed === undefined || down === undefined || !sameName(down.from, fed)) return undefined;
  if (down.acked === undefined) return undefined;
  const report = { epoch: active.epoch, id: fed.id, incarnation: fed.incarnation };
  if (fed.state === MemberState.SYNCING) {
    const isNear = hasCaughtUp(state, down);
    // A JOINING member is fed from the log alone.
    const isInLog = down.acked.index >= kept.start.id.index;
    return isNear && isInLog ? { ...report, next: MemberState.JOINING } : undefined;
  }
  if (isShort(active) && down.acked.index < ledger.last.index) return undefined;
  const complete = down.acked.index >= ledger.watermark.index;
  return complete ? { ...report, next: MemberState.SERVING } : undefined;
}

/**
 * Members that this node has missed for the detection time (R13): their promise or their link is missing. While this node is late
 * the time is longer, since their messages may wait to be read. An open link also counts as missing if it is silent although its
 * other end sends something at every interval, as even a follower with a slow disk does.
 */
function silentPeers(state: NodeState, now: number, lateMs: number): string[] {
  const { active, timing, self, up, down } = state;
  const silentMs = patienceMs(timing.detectionMs, lateMs);
  if (active === undefined || state.removed) return [];
  const silent = new Set<string>();
  // A member that doesn't serve asks for no promise.
  for (const { id, key } of servesIn(active, self) ? state.needed : []) {
    const since = state.lastGrant.get(key) ?? now;
    if (now - since > silentMs) silent.add(id);
  }
  const predecessor = predecessorOf(active, self);
  if (predecessor !== undefined && (up?.heard !== true || up.beats)) {
    if (now - state.upHeardAt > silentMs && !isFedSlowly(state, now)) silent.add(predecessor.id);
  }
  if (down?.beats === true && now - down.heardAt > silentMs) silent.add(down.from.id);
  return [...silent];
}
