import {
  distinctUntilChanged,
  filter,
  map,
  merge,
  type Observable,
  Subscription,
  switchMap,
  take,
} from 'rxjs';
import { AwakeClock } from '../base/awake-clock.js';
import { noBytes } from '../base/bytes.js';
import { afterArrivals, type Cancel, type Clock, every } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import { Lateness } from '../base/lateness.js';
import type { Random } from '../base/random.js';
import type { Timing } from '../base/timing.js';
import type { Standby } from '../gen/keychaindb/v1/auth.js';
import {
  type ChainStatusResponse,
  CoordinatorPush,
  type Eviction,
  type NodeHeartbeat,
  RegistryCommand,
  RegistryResult,
  type View,
  type WatchViewsRequest,
} from '../gen/keychaindb/v1/coordinator.js';
import { Loop } from '../log/loop/loop.js';
import type { Subscribers } from '../log/loop/subscribers.js';
import { coordinatorAddresses } from '../model/servers.js';
import type { RaftMember, RaftStatus } from '../raft/raft.js';
import type { Handshake } from '../rpc/handshake.js';
import type { Acceptor, Channel, ChannelHandler } from '../rpc/streams/channel.js';
import { Keepalive } from '../rpc/streams/keepalive.js';
import { pings } from '../rpc/streams/pings.js';
import type { Prober } from '../rpc/streams/probe.js';
import { Clocks } from './clocks.js';
import {
  type CoordinatorEffect,
  type CoordinatorEvent,
  type CoordinatorInput,
  type CoordinatorState,
  startState,
  step,
} from './detector/core.js';
import { factsOf } from './detector/detector.js';
import { causes } from './detector/evictions.js';
import type { LevelAnswer } from './detector/record-level.js';
import { hasJustStarted, type Known } from './detector/state.js';
import { nodesHeard, shownView } from './detector/status.js';
import { Operator } from './operator.js';
import { type CoordinatorFollowers, detectorPipelines, logPipelines } from './pipelines.js';
import type { PrepareRecords } from './prepare-records.js';
import type { RegistryMachine } from './registry-machine.js';

export interface CoordinatorOptions {
  readonly raft: RaftMember;
  /** The machine that `raft` applies to. */
  readonly registry: RegistryMachine;
  readonly clock: Clock;
  readonly random: Random;
  readonly timing: Timing;
  /** Probes members that no longer have a heartbeat stream. */
  readonly prober: Prober;
  /** The id of the cluster, if the founders have agreed on it (R35). Otherwise the first leader draws one. */
  readonly foundedId?: Uint8Array;
  /** The level of records that they all read. */
  readonly foundedRecords?: number | undefined;
  readonly founders?: Known['founders'];
  /** The newest level of records that this process reads. */
  readonly recordLevel?: number | undefined;
  /** Milliseconds for which an upgrade can be taken back; by default a day. */
  readonly goBackMs?: number | undefined;
  /** Absent: the level of records stays at the floor. */
  readonly prepareRecords?: PrepareRecords;
  readonly handshake?: Pick<Handshake, 'hearsOlderPeer' | 'isUpgraded' | 'keys' | 'peers'>;
  readonly followers?: CoordinatorFollowers;
  /** Called once; after it the process must end. */
  readonly fatal: (error: unknown) => void;
}

/** Milliseconds that a change which the leader itself proposes may take before the leader looks again. */
const commandTimeoutMs = 2_000;

/** One coordinator: the loop of its detector, the streams of the nodes, and the views that proxies watch. */
export class CoordinatorHandle {
  /** Emits the present view first, if there is one; epochs only grow. */
  readonly view$: Observable<View>;
  readonly acceptHeartbeat: Acceptor<CoordinatorPush, NodeHeartbeat>;
  /** The changes that an operator asks for. */
  readonly operator: Operator;
  /** The evictions since the start, by cause. */
  readonly evicted = new Map<string, number>(causes.map((cause) => [cause, 0]));
  readonly #options: CoordinatorOptions;
  readonly #clock: Clock;
  /** The detector's clock, which measures the silence of nodes. */
  readonly #awake: AwakeClock;
  readonly #state: CoordinatorState;
  readonly #loop: Loop<CoordinatorInput, CoordinatorEvent, CoordinatorEffect>;
  /** Ends the subscriptions and the ticks. */
  readonly #running = new Subscription();
  #cancelHalfTick: Cancel | undefined;
  /** The heartbeat streams of nodes, by number. */
  readonly #nodes = new Map<number, Channel<CoordinatorPush>>();
  #nextStream = 1;
  readonly #clocks = new Clocks();
  readonly #watchers = new Set<Channel<View>>();
  readonly #watch: Keepalive;
  /** The present time on `#awake`. */
  #now = 0;
  /** Made again when Raft's status or the registry has changed. */
  #lastKnown: (Known & { readonly status: RaftStatus }) | undefined;
  /** The naps of `#awake` that were noticed. After each, the messages that arrived meanwhile are read first. */
  #naps = 0;
  /** When the detector's present command was proposed. */
  #proposedAt: number | undefined;

  constructor(options: CoordinatorOptions) {
    const { raft, registry, clock, timing, followers, fatal } = options;
    this.#options = options;
    this.#clock = clock;
    // A tick may be late by half an interval before the clock stops: a heartbeat may be on its way at any time.
    const awakeMs = 1.5 * timing.heartbeatMs;
    this.#awake = new AwakeClock(clock, awakeMs);
    this.#state = startState(
      timing,
      this.#awake.monotonic(),
      options.recordLevel,
      options.goBackMs,
    );
    const { detector, level } = this.#state;
    const choose = (id: string): void => this.#give({ type: 'CopyChosen', id });
    this.operator = new Operator({ ...options, detector, level, awake: this.#awake, choose });
    this.#loop = new Loop({
      step: (input) => step(this.#state, this.#known(), input, this.#now),
      effects: this.#effects(),
      fatal,
    });
    this.#loop.follow(detectorPipelines(this.#loop, followers?.log));
    this.view$ = registry.state$.pipe(
      map(({ view }) => view),
      filter(({ clusterId }) => clusterId.byteLength > 0),
      distinctUntilChanged((a, b) => a.epoch === b.epoch),
    );
    const group$ = raft.status$.pipe(
      filter(({ isCaughtUp }) => isCaughtUp),
      map(() => raft.appliedEntry.group),
      distinctUntilChanged(),
    );
    const leads$ = raft.status$.pipe(
      map(({ isCurrent }) => isCurrent),
      distinctUntilChanged(),
    );
    const { heartbeatMs: everyMs, detectionMs: silenceMs } = timing;
    // Keep the stream of a node that was paused for a moment, so that it is heard again without dialing. Nodes notice a dead
    // stream in time themselves.
    this.#watch = new Keepalive({ clock, everyMs, silenceMs, patientMs: 3 * silenceMs });
    this.acceptHeartbeat = this.#watch.acceptor(
      (channel) => this.#acceptNode(channel),
      pings.heartbeat,
    );
    const inputs$ = merge<CoordinatorInput[]>(
      leads$.pipe(map(() => ({ type: 'LeadershipChanged' }))),
      this.view$.pipe(
        map((view) => ({ type: 'ViewApplied', view, evictions: this.evictionsOf(view) })),
      ),
      registry.added$.pipe(map((id) => ({ type: 'MemberAdded', id }))),
      group$.pipe(map(() => ({ type: 'GroupChanged' }))),
    );
    const pipelines = followers ? logPipelines(options, this, followers) : [];
    this.#running.add(merge(...pipelines).subscribe({ error: fatal }));
    this.#running.add(inputs$.subscribe((input) => this.#give(input)));
    this.#running.add(this.#startTicks(awakeMs));
  }

  /** Ticks once in a heartbeat interval, when the process is awake anyway. A leader ticks twice while something is urgent. */
  #startTicks(awakeMs: number): Cancel {
    const { heartbeatMs } = this.#options.timing;
    const lateness = new Lateness(this.#clock, heartbeatMs);
    const tick = (): void =>
      this.#give({
        type: 'Ticked',
        lateMs: lateness.stallMs,
        awakeShare: lateness.awakeShare(awakeMs),
        answering: this.#state.isLeader ? this.#options.raft.answering : [],
        hearsOlderPeer: this.#options.handshake?.hearsOlderPeer === true,
        isMarked: this.#options.handshake?.isUpgraded === true,
      });
    return every(this.#clock, heartbeatMs, () => {
      lateness.ticked();
      tick();
      if (!this.#state.isLeader || this.#state.isSteady) return;
      this.#cancelHalfTick = this.#clock.after(heartbeatMs / 2, tick);
    });
  }

  #known(): Known {
    const { raft, registry, handshake } = this.#options;
    const { status } = raft;
    const last = this.#lastKnown;
    if (last?.status === status && last.registry === registry.state) return last;
    this.#lastKnown = {
      status,
      registry: registry.state,
      isLeader: status.isCurrent,
      address: status.group.members.find(({ id }) => id === raft.id)?.address,
      isInformed: status.isCaughtUp,
      group: status.group,
      addresses: coordinatorAddresses(registry.state.view, raft.appliedEntry.group),
      founders: this.#options.founders ?? [],
      get placed() {
        return handshake?.keys?.isClosed ? handshake.peers.placed : undefined;
      },
    };
    return this.#lastKnown;
  }

  #effects(): Subscribers<CoordinatorEffect> {
    const { raft, random, prober, prepareRecords, timing, foundedId, foundedRecords } =
      this.#options;
    return {
      propose: ({ command }) => this.#propose(command),
      createCluster: () => {
        const clusterId = foundedId?.byteLength ? foundedId : random.bytes(16);
        const first = { clusterId, chainId: 1, records: foundedRecords };
        const value = { ...first, founders: foundedRecords ? this.#known().founders : [] };
        this.#propose({ command: { $case: 'createCluster', value } });
      },
      push: ({ stream, push }) => {
        const channel = this.#nodes.get(stream);
        if (channel === undefined || channel.send(push)) return;
        this.#give({ type: 'StreamOverrun', stream });
        channel.close('the node does not keep up');
      },
      handOver: ({ to = '' }) =>
        void raft.change({ $case: 'transfer', value: to }, { timeoutMs: commandTimeoutMs }),
      changeGroup: ({ change }) =>
        void raft
          .change(change, { timeoutMs: commandTimeoutMs })
          .then(({ type }) => this.#give({ type: 'GroupDecided', isDone: type === 'applied' })),
      probe: ({ probed }) => {
        const beganAt = probed.probedAt;
        void prober
          .probe(probed.address, timing.heartbeatMs)
          .then((answer) => this.#give({ type: 'ProbeAnswered', probed, beganAt, answer }));
      },
      prepareRecords: (asked) => {
        const answered = (answer: LevelAnswer): void =>
          this.#give({ type: 'RecordsPrepared', asked, answer });
        void prepareRecords?.(
          asked.addresses,
          asked.records,
          asked.isDryRun ? 'nobody' : 'all',
        ).then(
          () => answered('ready'),
          (error: unknown) =>
            answered(KeychainError.from(error).reason === 'VERSION_UNKNOWN' ? 'older' : 'silent'),
        );
      },
    };
  }

  #give(input: CoordinatorInput): void {
    this.#now = this.#awake.monotonic();
    if (this.#awake.naps !== this.#naps) {
      this.#naps = this.#awake.naps;
      this.#loop.give({ type: 'Slept' });
      afterArrivals(this.#clock, () => this.#give({ type: 'Woken' }));
    }
    this.#loop.give(input);
  }

  #propose(command: RegistryCommand): void {
    this.#proposedAt = this.#clock.monotonic();
    const payload = RegistryCommand.encode(command).finish();
    void this.#options.raft.propose(payload, { timeoutMs: commandTimeoutMs }).then((outcome) => {
      this.#proposedAt = undefined;
      const isDone =
        outcome.type === 'applied' && RegistryResult.decode(outcome.result).reason === '';
      this.#give({ type: 'CommandDecided', isDone });
    });
  }

  /** Milliseconds since the present command was proposed here; undefined: none is being decided. */
  get proposingForMs(): number | undefined {
    const since = this.#proposedAt ?? this.operator.proposedAt;
    return since === undefined ? undefined : this.#clock.monotonic() - since;
  }

  /** As in `CoordinatorStatus`. */
  get upgradeFinishesAt(): number | undefined {
    const { isLeader, level } = this.#state;
    if (!isLeader || level.raisesAt === undefined || this.view?.records === level.known)
      return undefined;
    return Math.round(this.#clock.wall() + level.raisesAt - this.#awake.monotonic());
  }

  /** The newest view, as it was decided; undefined before the first. */
  get view(): View | undefined {
    const { view } = this.#options.registry.state;
    return view.clusterId.byteLength === 0 ? undefined : view;
  }

  /** S8: the newest view, once this coordinator has caught up. */
  get currentView(): View | undefined {
    return this.#options.raft.status.isCaughtUp ? this.view : undefined;
  }

  /** The view for people. */
  shownView(): View {
    const { registry, timing } = this.#options;
    const [{ detector }, now] = [this.#state, this.#awake.monotonic()];
    const facts = factsOf(registry.state, detector, timing, now);
    return shownView(facts, hasJustStarted(detector, timing, now));
  }

  /** The evictions that have made a recent view. */
  evictionsOf(view: View): readonly Eviction[] {
    return this.#options.registry.recent.evictionsOf(view);
  }

  /** `shownView` for requests. Throws NO_LEADER if this coordinator knows that it lacks views. */
  members(): View {
    const { id, leader } = this.#options.raft.status;
    const epoch = this.currentView?.epoch;
    const heard = [...this.#state.detector.heard.values()];
    // It is cut off from a leader that its nodes can still hear of.
    const isOvertaken =
      leader === undefined && heard.some(({ beat }) => beat.seenEpoch > (epoch ?? 0));
    if (epoch === undefined || isOvertaken) {
      const message = `${id} has not heard of a leader lately, and does not know the members: ask again; \`keychaindb cluster members\` shows which coordinators answer`;
      throw new KeychainError('NO_LEADER', message);
    }
    return this.shownView();
  }

  chainStatus(): Pick<ChainStatusResponse, 'view' | 'nodes' | 'evictions'> {
    const { address = '', addresses, isInformed } = this.#known();
    if (isInformed && !addresses.includes(address))
      throw new KeychainError(
        'NO_LEADER',
        `${this.#options.raft.id} gets no heartbeats: ask a voter`,
      );
    const evictions = this.#options.registry.recent.evictionsUntil(this.#clock.wall());
    return { view: this.members(), nodes: this.nodes(), evictions };
  }

  /** The status that the nodes report of themselves in heartbeats. */
  nodes(): ChainStatusResponse['nodes'] {
    const { view } = this.#options.registry.state;
    const { detector } = this.#state;
    return nodesHeard(detector, view, this.#awake.monotonic()).map((node) => {
      const { health, wallMs } = detector.heard.get(node.id)?.beat ?? {};
      if (wallMs === undefined) return node;
      const clockAheadMs = this.#clocks.aheadMs(node.id);
      return { ...node, health, wallMs: wallMs - clockAheadMs, clockAheadMs };
    });
  }

  /** The report with the highest term. Undefined: no node says that the cluster has been a standby. */
  standby(): Standby | undefined {
    return [...this.#state.detector.heard.values()]
      .flatMap(({ beat }) => beat.vitals?.standby ?? [])
      .sort((a, b) => b.term - a.term)[0];
  }

  close(): void {
    if (this.#loop.isClosed) return;
    this.#loop.close();
    this.#running.unsubscribe();
    this.#cancelHalfTick?.();
    this.#watch.close();
    for (const channel of [...this.#nodes.values(), ...this.#watchers]) {
      channel.close('the coordinator is shutting down');
    }
  }

  #acceptNode(channel: Channel<CoordinatorPush>): ChannelHandler<NodeHeartbeat> {
    const stream = this.#nextStream;
    this.#nextStream += 1;
    this.#nodes.set(stream, channel);
    this.#give({ type: 'StreamOpened', stream });
    return {
      message: (beat) => {
        this.#give({ type: 'BeatReceived', stream, beat });
        this.#compareClock(beat, channel);
      },
      closed: () => {
        this.#nodes.delete(stream);
        this.#give({ type: 'StreamClosed', stream });
      },
    };
  }

  /** Only the leader corrects a clock: two coordinators that hear different nodes would contradict each other. */
  #compareClock(beat: NodeHeartbeat, channel: Channel<CoordinatorPush>): void {
    // The detector has ignored the heartbeat of a stranger, or of a second process with the same name.
    if (this.#state.detector.heard.get(beat.id)?.beat !== beat) return;
    const [{ registry, timing }, now] = [this.#options, this.#clock.monotonic()];
    registry.recent.pauses.heard(beat, registry.state.view, { now, silenceMs: timing.detectionMs });
    this.#clocks.heard(beat, registry.state.view, now);
    const clockCorrectionMs = this.#state.isLeader ? this.#clocks.correctionFor(beat) : undefined;
    if (clockCorrectionMs !== undefined)
      channel.send({
        ...CoordinatorPush.decode(noBytes),
        clockCorrectionMs,
        correctedWallMs: beat.wallMs,
      });
  }

  acceptWatch(channel: Channel<View>): ChannelHandler<WatchViewsRequest> {
    this.#watchers.add(channel);
    const caughtUp$ = this.#options.raft.status$.pipe(
      filter(({ isCaughtUp }) => isCaughtUp),
      take(1),
    );
    const views = caughtUp$.pipe(switchMap(() => this.view$)).subscribe((view) => {
      if (!channel.send(view)) channel.close('the watcher does not keep up');
    });
    return {
      message: () => undefined,
      closed: () => {
        views.unsubscribe();
        this.#watchers.delete(channel);
      },
    };
  }
}
