import { unreachable } from '../../base/assert.js';
import { noBytes } from '../../base/bytes.js';
import { recordLevelFloor, recordLevelKnown } from '../../base/record-level.js';
import type { Timing } from '../../base/timing.js';
import type {
  CoordinatorPush,
  Eviction,
  NodeHeartbeat,
  RegistryCommand,
  View,
} from '../../gen/keychaindb/v1/coordinator.js';
import type { Decision } from '../../log/loop/loop.js';
import type { OfKind } from '../../log/loop/subscribers.js';
import { isServing, servingOf } from '../../model/view.js';
import type { Change } from '../../raft/raft.js';
import type { ProbeAnswer } from '../../rpc/streams/probe.js';
import { highestIncarnation } from '../registry/registry-state.js';
import { type Obstacle, obstaclesOf, waitingNodes } from './admission.js';
import { detect, factsOf, isSteady } from './detector.js';
import type { Facts } from './facts.js';
import { dueFounders } from './founders.js';
import { dueGroupChanges } from './group-changes.js';
import { handOverAgainMs } from './limits.js';
import { hasFailed, linksTo } from './links.js';
import {
  doubtHolder,
  isGone,
  isOfOtherCluster,
  isOfOtherDirectory,
  mayJoin,
  noticeFor,
  whyNameTaken,
  whyUnnamed,
} from './notices.js';
import { hearProgress, noteProgress } from './older-copy.js';
import type { Probed } from './probes.js';
import {
  dueFloor,
  dueLevel,
  emptyLevel,
  type LevelAnswer,
  type LevelState,
  levelAnswered,
  type PrepareLevel,
} from './record-level.js';
import {
  type DetectorState,
  doubtUnheard,
  emptyDetector,
  forgetGone,
  forgetStrangers,
  type Known,
  leads,
  onHeartbeat,
  patientTiming,
} from './state.js';

export type CoordinatorInput =
  | {
      readonly type: 'Ticked';
      /** Milliseconds by which the timers of this coordinator are late. */
      readonly lateMs: number;
      /** The share of real time that the detector's clock counts at least. */
      readonly awakeShare: number;
      /** At the leader: host:port of the coordinators that answer it. */
      readonly answering?: readonly string[];
      readonly hearsOlderPeer?: boolean;
      readonly isMarked?: boolean;
    }
  /** This process was paused. Messages that arrived meanwhile are read first; then it is awake. */
  | { readonly type: 'Slept' }
  | { readonly type: 'Woken' }
  /** The heartbeat streams of nodes, by number. */
  | { readonly type: 'StreamOpened'; readonly stream: number }
  | { readonly type: 'BeatReceived'; readonly stream: number; readonly beat: NodeHeartbeat }
  /** This coordinator closes the stream, because the node does not take its messages. This says nothing about the node's process. */
  | { readonly type: 'StreamOverrun'; readonly stream: number }
  | { readonly type: 'StreamClosed'; readonly stream: number }
  | { readonly type: 'ViewApplied'; readonly view: View; readonly evictions: readonly Eviction[] }
  /** An operator has added this member, perhaps one that was a member already. */
  | { readonly type: 'MemberAdded'; readonly id: string }
  /** An operator has chosen the state of this node (R18). */
  | { readonly type: 'CopyChosen'; readonly id: string }
  /** Also when this coordinator has caught up. */
  | { readonly type: 'GroupChanged' }
  /** Raft has decided on the change of the group that this coordinator proposed. */
  | { readonly type: 'GroupDecided'; readonly isDone: boolean }
  | { readonly type: 'LeadershipChanged' }
  | {
      readonly type: 'ProbeAnswered';
      readonly probed: Probed;
      readonly beganAt: number;
      readonly answer: ProbeAnswer;
    }
  | { readonly type: 'RecordsPrepared'; readonly asked: PrepareLevel; readonly answer: LevelAnswer }
  /** The log has decided on the command that this coordinator proposed. `isDone`: the command changed something. */
  | { readonly type: 'CommandDecided'; readonly isDone: boolean };

/** The leader's decisions, with their reasons. They are not stored: the command in the log carries the cause of an eviction. */
export type CoordinatorEvent =
  /** `change` is `reinstate` if the member replaces those that are evicted. */
  | {
      readonly type: 'EvictionProposed';
      readonly change: string;
      readonly id: string;
      readonly cause: string;
      readonly evidence: string;
    }
  | ({ readonly type: 'MemberHeldBack'; readonly id: string } & Obstacle);

export type CoordinatorEffect =
  | { readonly type: 'propose'; readonly command: RegistryCommand }
  /** The cluster gets its id, which is random. */
  | { readonly type: 'createCluster' }
  /** Sends a message to a node. */
  | { readonly type: 'push'; readonly stream: number; readonly push: CoordinatorPush }
  /** Asks the kernel at the address of a member whether the process is there. */
  | { readonly type: 'probe'; readonly probed: Probed }
  /** Another coordinator should lead: the one with this id, or any. */
  | { readonly type: 'handOver'; readonly to?: string }
  | { readonly type: 'changeGroup'; readonly change: Change }
  | PrepareLevel;

/** The heartbeat stream of a node. */
interface NodeStream {
  /** The last heartbeat that counted; undefined: the end of the stream says nothing about a process. */
  beat: NodeHeartbeat | undefined;
  /** The view in which `beat` came from a registered process, and got no notice. */
  admittedIn?: View | undefined;
  /** The last notice that was sent. */
  noticed: string;
  /** The last eviction that was sent. */
  told?: Eviction;
  /** When the view was sent last. */
  shownAt: number;
}

/** A coordinator's state beside the log. It is lost when the process ends. */
export interface CoordinatorState {
  readonly timing: Timing;
  readonly detector: DetectorState;
  readonly level: LevelState;
  readonly streams: Map<number, NodeStream>;
  /** The newest view that was applied. */
  view: View | undefined;
  /** A command of this coordinator is on its way through the log. */
  isProposing: boolean;
  isLeader: boolean;
  isAsleep: boolean;
  /** At the last tick nothing was urgent (`isSteady`). */
  isSteady: boolean;
  handedOverAt: number;
  isChangingGroup: boolean;
  /** The changes of the group that were refused in a row. Each refusal gives the next change its turn. */
  groupRefusals: number;
  /** By id: the first obstacle of each waiting node, when the leader looked last. */
  heldBack: ReadonlyMap<string, Obstacle['kind']>;
}

export function startState(
  timing: Timing,
  now: number,
  recordLevel = recordLevelKnown,
  goBackMs?: number,
): CoordinatorState {
  return {
    timing,
    detector: emptyDetector(now),
    level: emptyLevel(recordLevel, goBackMs),
    streams: new Map(),
    view: undefined,
    isProposing: false,
    isLeader: false,
    isAsleep: false,
    isSteady: false,
    handedOverAt: Number.NEGATIVE_INFINITY,
    isChangingGroup: false,
    groupRefusals: 0,
    heldBack: new Map(),
  };
}

interface Turn {
  readonly state: CoordinatorState;
  readonly known: Known;
  readonly now: number;
  readonly events: CoordinatorEvent[];
  readonly effects: CoordinatorEffect[];
}

/**
 * Decides one input. The registry on the log has all lasting facts, so a coordinator proposes commands instead of storing events of its
 * own.
 * @param now milliseconds on a clock that stops while this process is paused (src/base/awake-clock.ts)
 */
export function step(
  state: CoordinatorState,
  known: Known,
  input: CoordinatorInput,
  now: number,
): Decision<CoordinatorEvent, CoordinatorEffect> {
  const turn = { state, known, now, events: [], effects: [] };
  decide(turn, input);
  return turn;
}

function decide(turn: Turn, input: CoordinatorInput): void {
  const { state } = turn;
  const { probes } = state.detector;
  switch (input.type) {
    case 'Ticked':
      tick(turn, input);
      return;
    case 'Slept':
      state.isAsleep = true;
      return;
    case 'Woken':
      state.isAsleep = false;
      judgeSpeeds(turn);
      look(turn);
      return;
    case 'StreamOpened':
      state.streams.set(input.stream, { beat: undefined, noticed: '', shownAt: turn.now });
      show(turn, input.stream);
      return;
    case 'BeatReceived':
      hear(turn, input.stream, input.beat);
      return;
    case 'StreamOverrun': {
      const stream = state.streams.get(input.stream);
      if (stream !== undefined) stream.beat = undefined;
      return;
    }
    case 'StreamClosed':
      closed(turn, input.stream);
      probe(turn);
      return;
    case 'ViewApplied':
      see(turn, input.view, input.evictions);
      look(turn);
      followTable(turn);
      return;
    case 'MemberAdded':
      state.detector.slow.pardon(input.id);
      return;
    case 'CopyChosen':
      notifyChosen(turn, input.id);
      return;
    case 'GroupChanged':
      for (const stream of state.streams.keys()) show(turn, stream);
      return;
    case 'GroupDecided':
      groupDecided(turn, input.isDone);
      return;
    case 'LeadershipChanged':
      leadershipChanged(turn);
      return;
    case 'ProbeAnswered':
      probes.answered(input.probed, input.beganAt, input.answer, turn.now);
      look(turn);
      return;
    case 'RecordsPrepared':
      levelAnswered(state.level, input.asked, input.answer, turn.now);
      if (input.answer === 'ready') look(turn);
      return;
    case 'CommandDecided':
      state.isProposing = false;
      state.isSteady = false;
      // A refused command is decided anew at the next tick: an immediate retry might never end.
      if (input.isDone) look(turn);
      return;
    default:
      unreachable(input);
  }
}

function tick(turn: Turn, input: OfKind<CoordinatorInput, 'Ticked'>): void {
  const { state, known, now } = turn;
  state.detector.pace.lateMs = input.lateMs;
  state.detector.pace.awakeShare = input.awakeShare;
  state.detector.answering = input.answering ?? [];
  state.level.hearsOlderPeer = input.hearsOlderPeer === true;
  state.level.isMarked = input.isMarked === true;
  // The coordinator of a replica gets no heartbeats, nor does one that the group lacks.
  if (known.isInformed ? !known.addresses.includes(known.address ?? '') : !known.address)
    state.detector.startedAt = now;
  followTable(turn);
  const wasSteady = state.isSteady;
  state.isSteady = isSteady(known.registry.view, state.detector, state.timing, now);
  if (wasSteady && state.isSteady && !state.detector.slow.isDue(now)) return;
  judgeSpeeds(turn);
  probe(turn);
  look(turn);
}

function leadershipChanged(turn: Turn): void {
  const { state, known, now } = turn;
  if (known.isLeader && !state.isLeader) leads(state.detector, now);
  state.isLeader = known.isLeader;
  // A follower does not notice an older coordinator.
  state.level.raisesAt = undefined;
  // The server of the former leader may have died, with its node.
  probe(turn);
}

/** The leader looks for what has to change, one change at a time. */
function look(turn: Turn): void {
  const { state, known, now, effects } = turn;
  if (state.isProposing || state.isAsleep || !known.isLeader) return;
  const { registry } = known;
  const coordinators = known.group.members.filter(({ learner }) => !learner);
  const { detector, level, timing } = state;
  if (registry.clusterId.byteLength === 0) {
    state.isProposing = true;
    effects.push({ type: 'createCluster' });
    return;
  }
  const { view } = registry;
  if (view.records < recordLevelFloor) {
    propose(turn, dueFloor(level, view, detector, now));
    return;
  }
  const isNew = view.members.length === 0;
  const raise = () => dueLevel(level, view, detector, coordinators, timing, now);
  // A new chain begins when all coordinators have said whether they can read its records.
  const first = isNew ? raise() : undefined;
  if (first === undefined && isNew && level.isAsking) return;
  const facts = factsOf(registry, detector, timing, now);
  const due = first ?? dueFounders(known) ?? detect(facts) ?? (isNew ? undefined : raise());
  if (due !== undefined && 'type' in due) effects.push(due);
  const command =
    due === undefined || 'type' in due ? noteProgress(registry, detector.progress, now) : due;
  noteObstacles(turn, facts);
  propose(turn, command);
}

/** S7: the leader makes the group agree with the table, one change at a time. */
function followTable({ state, known, effects }: Turn): void {
  if (state.isChangingGroup || !known.isLeader) return;
  const due = dueGroupChanges(known.registry.view, known.group, state.detector.answering);
  const change = due[state.groupRefusals % due.length];
  if (change === undefined) return;
  state.isChangingGroup = true;
  effects.push({ type: 'changeGroup', change });
}

function groupDecided(turn: Turn, isDone: boolean): void {
  const { state } = turn;
  state.isChangingGroup = false;
  state.groupRefusals = isDone ? 0 : state.groupRefusals + 1;
  if (isDone) followTable(turn);
}

function propose({ state, events, effects }: Turn, command: RegistryCommand | undefined): void {
  if (command === undefined) return;
  state.isProposing = true;
  effects.push({ type: 'propose', command });
  if (command.command?.$case !== 'changeView') return;
  const { change: made, cause, evidence = '' } = command.command.value;
  if (made === undefined || cause === undefined) return;
  const { $case, value } = made;
  events.push({ type: 'EvictionProposed', change: $case, id: value.id, cause, evidence });
}

function noteObstacles({ state, events }: Turn, facts: Facts): void {
  const heldBack = new Map<string, Obstacle['kind']>();
  for (const node of waitingNodes(facts)) {
    const [first] = obstaclesOf(node, facts);
    if (first === undefined) continue;
    heldBack.set(node.id, first.kind);
    if (state.heldBack.get(node.id) !== first.kind)
      events.push({ type: 'MemberHeldBack', id: node.id, ...first });
  }
  state.heldBack = heldBack;
}

/** A leader in a slow or badly linked server hands over once its node is evicted: it would decide late, and hear the others badly. */
function judgeSpeeds(turn: Turn): void {
  const { state, known, now, effects } = turn;
  if (state.isAsleep) return;
  const { detector, timing } = state;
  const { view } = known.registry;
  detector.slow.judge(view, detector.heard, patientTiming(view, detector, timing, now), now);
  if (!known.isLeader || state.isProposing || now - state.handedOverAt < handOverAgainMs) return;
  if (view.witness !== undefined && view.witness.address === known.address) {
    leaveLead(turn);
    return;
  }
  const own = [...view.members, ...view.others].find(({ address }) => address === known.address);
  if (own === undefined || isServing(own)) return;
  const hasBadLink = linksTo(servingOf(view), detector.heard.get(own.id)?.beat).some(hasFailed);
  if (detector.slow.heldMs(own.id, now) === 0 && !hasBadLink) return;
  state.handedOverAt = now;
  effects.push({ type: 'handOver' });
}

/** V1: a witness is behind the worst link of the cluster. As the leader it would evict a server that only it can't hear. */
function leaveLead({ state, known, now, effects }: Turn): void {
  const serving = servingOf(known.registry.view).map(({ address }) => address);
  const next = known.group.members.find(
    ({ address, learner }) =>
      !learner && serving.includes(address) && state.detector.answering.includes(address),
  );
  if (next === undefined) return;
  state.handedOverAt = now;
  effects.push({ type: 'handOver', to: next.id });
}

/** Asks the kernels of all members that are due. */
function probe({ state, known, now, effects }: Turn): void {
  if (!known.isLeader) return;
  const { detector, timing } = state;
  const { view } = known.registry;
  doubtUnheard(detector, view, timing, now);
  for (const probed of detector.probes.due(view, timing, now)) {
    probed.probedAt = now;
    effects.push({ type: 'probe', probed });
  }
}

function see(turn: Turn, view: View, evictions: readonly Eviction[]): void {
  const { state, now } = turn;
  const { detector, timing } = state;
  const before = state.view;
  if (before === undefined) forgetStrangers(detector, view.clusterId);
  else {
    const isNews = (id: string): boolean => {
      const { incarnation } = detector.heard.get(id)?.beat ?? {};
      const processes = [...before.members, ...view.others];
      return processes.some((m) => m.id === id && m.incarnation === incarnation);
    };
    detector.losses.noteView({ before, after: view }, evictions, isNews, now);
  }
  forgetGone(detector, view, timing, now);
  state.view = view;
  detector.viewSince = now;
  for (const stream of state.streams.keys()) show(turn, stream);
}

/** A heartbeat of a node, which may not be a member. */
function hear(turn: Turn, from: number, beat: NodeHeartbeat): void {
  const { state, known, now } = turn;
  const { detector, timing } = state;
  const { registry } = known;
  const stream = state.streams.get(from);
  if (stream === undefined) return;
  const isAdmitted = stream.admittedIn === registry.view && isSameSender(stream.beat, beat);
  if (!isAdmitted && !admit(turn, from, stream, beat)) return;
  // The view may have been lost on its way, with no other member telling the node (R1): send it again.
  const isLate = beat.seenEpoch < (state.view?.epoch ?? 0);
  if (isLate && now - stream.shownAt > 2 * timing.heartbeatMs) show(turn, from);
  const before = detector.heard.get(beat.id);
  // A store that was lost or set back may get a lower incarnation from its clock. The silent higher one was never registered.
  const isLower =
    before !== undefined &&
    beat.incarnation < before.beat.incarnation &&
    beat.incarnation > highestIncarnation(registry, beat.id);
  if (isLower && now - before.at >= timing.detectionMs) detector.heard.delete(beat.id);
  onHeartbeat(detector, beat, now);
  hearProgress(detector.progress, registry.view, beat);
  stream.beat = beat;
  const eviction = detector.losses.evictionOf(beat.id);
  if (eviction !== undefined && eviction !== stream.told) {
    stream.told = eviction;
    push(turn, from, { eviction });
  }
  const isNews = before?.beat.incarnation !== beat.incarnation || beat.report !== undefined;
  if (isNews) look(turn);
}

/** Does a heartbeat count? Tells the node what stands in its way. */
function admit(turn: Turn, from: number, stream: NodeStream, beat: NodeHeartbeat): boolean {
  const { state, known, now } = turn;
  const { detector } = state;
  const { registry } = known;
  const { view } = registry;
  const tell = (notice: string): void => {
    if (notice !== stream.noticed) push(turn, from, { notice });
    stream.noticed = notice;
  };
  if (known.isInformed && isOfOtherDirectory(registry, beat)) {
    // A separate node says no hello.
    if (beat.memberId === undefined)
      tell(`${beat.id} is the name of a server: choose another --id`);
    // It may have been heard before the table was known, and would keep its name from the member.
    if (detector.heard.get(beat.id)?.beat === stream.beat) detector.heard.delete(beat.id);
    stream.beat = undefined;
    return false;
  }
  const registered = [...view.members, ...view.others].find(({ id }) => id === beat.id);
  const timing = (): Timing => patientTiming(view, detector, state.timing, now);
  const wrong = whyUnnamed(registry, beat);
  const taken = whyNameTaken(detector, beat, registered, timing, now);
  const notice = wrong === '' ? noticeFor(known, beat) || taken : wrong;
  tell(notice);
  stream.admittedIn = undefined;
  if (notice !== '' && registered === undefined && !mayJoin(known, beat)) return false;
  if (wrong !== '' || isOfOtherCluster(registry, beat)) return false;
  if (known.isInformed && isGone(registry, beat)) {
    push(turn, from, { newestIncarnation: highestIncarnation(registry, beat.id) });
    return false;
  }
  if (taken !== '') {
    doubtHolder(detector, beat);
    return false;
  }
  // For the registered process all this depends on the view alone, so its next heartbeats need no check.
  const isRegistered = registered?.incarnation === beat.incarnation;
  if (isRegistered && notice === '' && known.isInformed) stream.admittedIn = view;
  return true;
}

/** Within one incarnation a node changes nothing that `admit` checks, except that it learns its cluster. */
function isSameSender(a: NodeHeartbeat | undefined, b: NodeHeartbeat): boolean {
  const isSameCluster = a?.clusterId.byteLength === b.clusterId.byteLength;
  return (
    isSameCluster && a.id === b.id && a.incarnation === b.incarnation && a.address === b.address
  );
}

/** A stream has ended. This says nothing if the same process, or a newer one of the node, has another stream. */
function closed({ state }: Turn, stream: number): void {
  const last = state.streams.get(stream)?.beat;
  state.streams.delete(stream);
  if (last === undefined) return;
  const isLast = [...state.streams.values()].every(
    ({ beat }) => beat?.id !== last.id || beat.incarnation < last.incarnation,
  );
  if (isLast) state.detector.probes.ended(last);
}

function notifyChosen(turn: Turn, id: string): void {
  for (const [stream, { beat }] of turn.state.streams) {
    if (beat?.id === id) push(turn, stream, { chosen: true });
  }
}

/** S8: a coordinator that replays its log would show the past as news. */
function show(turn: Turn, stream: number): void {
  const { view, streams } = turn.state;
  if (view === undefined || !turn.known.isInformed) return;
  const shown = streams.get(stream);
  if (shown !== undefined) shown.shownAt = turn.now;
  push(turn, stream, { view });
}

function push(
  { known, effects }: Turn,
  stream: number,
  said: {
    readonly view?: View | undefined;
    readonly notice?: string;
    readonly chosen?: true;
    readonly eviction?: Eviction;
    /** The node's process has lost its place for ever, and the next one must have a higher incarnation than this. */
    readonly newestIncarnation?: number;
  },
): void {
  const { view, notice = '', newestIncarnation = 0, chosen, eviction } = said;
  const clusterId = view?.clusterId ?? noBytes;
  const coordinators = clusterId.byteLength === 0 ? [] : known.addresses;
  const gone = newestIncarnation > 0;
  const push = { view, clusterId, notice, gone, newestIncarnation, coordinators, chosen, eviction };
  effects.push({ type: 'push', stream, push });
}
