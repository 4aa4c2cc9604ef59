import { equalBytes } from '../../base/bytes.js';
import { type Peak, peakOf } from '../../base/peak.js';
import type { Timing } from '../../base/timing.js';
import type { Founder, NodeHeartbeat, View } from '../../gen/keychaindb/v1/coordinator.js';
import type { RaftGroup } from '../../gen/keychaindb/v1/log.js';
import type { RegistryState } from '../registry/registry-state.js';
import { Losses } from './losses.js';
import { type HeardProgress, nothingHeard } from './older-copy.js';
import { detectionPatienceMs, emptyPace, noteMistake, type Pace } from './patience.js';
import { Probes } from './probes.js';
import { SlowMembers } from './slowness.js';

/** What the log of the coordinators says at the moment of a decision. */
export interface Known {
  readonly registry: RegistryState;
  /** This coordinator leads, and has applied every entry of earlier leaders. */
  readonly isLeader: boolean;
  /** The address of this coordinator. A node at the same address runs in the same process. */
  readonly address: string | undefined;
  /** S8: this coordinator has caught up with a leader since its start. */
  readonly isInformed: boolean;
  /** The newest group of coordinators, committed or not. */
  readonly group: RaftGroup;
  /** host:port of the coordinators to which nodes send their heartbeats. */
  readonly addresses: readonly string[];
  /** The servers that have founded the cluster, or that the flags of a restored server name. */
  readonly founders: readonly Founder[];
  /** K3: host:port at which a node may join a closed cluster by itself. Absent: the cluster is open, or has certificates. */
  readonly placed?: ReadonlySet<string> | undefined;
}

/** The newest heartbeat of a node, timed by this coordinator's clock. */
export interface Heard {
  readonly beat: NodeHeartbeat;
  /** Monotonic milliseconds. */
  readonly at: number;
  /** When this incarnation was first heard. */
  readonly since: number;
  /** The longest time between two heartbeats in the last second. */
  readonly gap: Peak;
}

/** A coordinator's knowledge of the nodes. Followers keep it too, so that a new leader has it at once (R13). */
export interface DetectorState {
  /** By node id: the newest heartbeat of the highest incarnation that was heard. */
  readonly heard: Map<string, Heard>;
  /** Answers of kernels about members that no longer have a heartbeat stream. */
  readonly probes: Probes;
  /** When the nodes began to send their heartbeats here. */
  startedAt: number;
  readonly pace: Pace;
  /** When this coordinator became leader. */
  leaderSince: number;
  /** When this coordinator learned of the newest view. */
  viewSince: number;
  /** By id: members that miss a peer or are missed by one, and since when a peer has named them without a break. */
  readonly suspected: Map<
    string,
    { readonly since: number; readonly namedSince: number | undefined }
  >;
  /** Since when a survivor has waited to be reinstated. */
  survivorSince: number | undefined;
  /** Since when the store of a survivor has been opening. */
  openingSince: number | undefined;
  /** When the disks of the serving members were last seen to fill together. */
  filledAt: number;
  readonly losses: Losses;
  /** At the leader: host:port of the coordinators that answer it. */
  answering: readonly string[];
  readonly slow: SlowMembers;
  /** The progress that serving members have reported. */
  readonly progress: HeardProgress;
}

export function emptyDetector(now: number): DetectorState {
  return {
    heard: new Map(),
    probes: new Probes(),
    startedAt: now,
    pace: emptyPace(),
    leaderSince: now,
    viewSince: now,
    suspected: new Map(),
    survivorSince: undefined,
    openingSince: undefined,
    filledAt: Number.NEGATIVE_INFINITY,
    losses: new Losses(now),
    answering: [],
    slow: new SlowMembers(),
    progress: nothingHeard(),
  };
}

/** This coordinator leads from now on. `suspected` is kept up to date only by a leader, so old suspicions are dropped. */
export function leads(state: DetectorState, now: number): void {
  state.leaderSince = now;
  state.suspected.clear();
}

/** Takes a heartbeat, unless a newer process of the node was heard before. */
export function onHeartbeat(state: DetectorState, beat: NodeHeartbeat, now: number): void {
  const known = state.heard.get(beat.id);
  if (known !== undefined && known.beat.incarnation > beat.incarnation) return;
  const isSame = known?.beat.incarnation === beat.incarnation;
  noteMistake(state.pace, state.heard, beat, now);
  const gap = isSame ? peakOf(known.gap, { at: now, ms: now - known.at }) : { at: now, ms: 0 };
  state.heard.set(beat.id, { beat, at: now, since: isSame ? known.since : now, gap });
  state.probes.heard(beat.id);
}

/** Forgets silent nodes that are no members any more: over the years nodes come and go. */
export function forgetGone(state: DetectorState, view: View, timing: Timing, now: number): void {
  const ids = new Set([...view.members, ...view.others].map(({ id }) => id));
  for (const [id, { at }] of state.heard) {
    if (!ids.has(id) && now - at >= timing.detectionMs) state.heard.delete(id);
  }
  const { takenForDead } = state.pace;
  for (const id of [...takenForDead.keys()]) if (!ids.has(id)) takenForDead.delete(id);
  state.probes.keepOnly(view);
}

/**
 * Called when the cluster id becomes known: forgets nodes of other clusters, which may have sent heartbeats before. Nodes that
 * name this cluster, or none yet, stay heard: they were not silent.
 */
export function forgetStrangers(state: DetectorState, clusterId: Uint8Array): void {
  for (const [id, { beat }] of state.heard) {
    const isStranger = beat.clusterId.byteLength > 0 && !equalBytes(beat.clusterId, clusterId);
    if (isStranger) state.heard.delete(id);
  }
}

/** The timing with the T that counts now: T is longer on a busy machine (decision 21). */
export function patientTiming(
  view: View,
  { heard, pace }: DetectorState,
  timing: Timing,
  now: number,
): Timing {
  return { ...timing, detectionMs: detectionPatienceMs(view, heard, pace, timing, now) };
}

/**
 * R13: a member that this coordinator has never heard may have died before. It has no stream here that could end, so its kernel
 * is asked as if a stream had ended.
 */
export function doubtUnheard(state: DetectorState, view: View, timing: Timing, now: number): void {
  if (now - state.startedAt < 2 * timing.heartbeatMs) return;
  for (const member of view.members) {
    const heard = state.heard.get(member.id)?.beat.incarnation ?? 0;
    if (heard < member.incarnation) state.probes.ended(member);
  }
}

/** Was exactly this incarnation of the node heard within T? */
export function isHeard(
  state: DetectorState,
  member: { readonly id: string; readonly incarnation: number },
  timing: Pick<Timing, 'detectionMs'>,
  now: number,
): boolean {
  const heard = state.heard.get(member.id);
  return (
    heard !== undefined &&
    heard.beat.incarnation === member.incarnation &&
    now - heard.at < timing.detectionMs
  );
}

/** Living nodes may not have connected yet: they have to dial a restarted coordinator again. */
export function hasJustStarted({ startedAt }: DetectorState, timing: Timing, now: number): boolean {
  return now - startedAt < 2 * timing.detectionMs;
}
