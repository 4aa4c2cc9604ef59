import pino from 'pino';
import { statusReport } from '../../src/api/status/report.js';
import { noBytes } from '../../src/base/bytes.js';
import { recordLevelKnown } from '../../src/base/record-level.js';
import { timingDefault as timing } from '../../src/base/timing.js';
import { rethrow } from '../../src/coordinator/lone-group.js';
import { encodeRegistry } from '../../src/coordinator/registry/registry-state.js';
import { RegistryMachine } from '../../src/coordinator/registry-machine.js';
import { CoordinatorHandle } from '../../src/coordinator/runtime.js';
import { coordinatorMetrics } from '../../src/coordinator/telemetry.js';
import {
  ChainStatusResponse,
  ClusterStatusResponse,
  type CoordinatorPush,
  type JoinReport,
  MemberState,
  type NodeHeartbeat,
  NodeVitals,
  type View,
} from '../../src/gen/keychaindb/v1/coordinator.js';
import { openLog } from '../../src/log/open-log.js';
import { fedOf, isTail, nodesOf, processIn } from '../../src/model/view.js';
import { type RaftHandle, startRaft } from '../../src/raft/runtime.js';
import type { ChannelHandler } from '../../src/rpc/streams/channel.js';
import { Metrics } from '../../src/telemetry/metrics.js';
import { RequestMeter } from '../../src/telemetry/request-meter.js';
import { Traces } from '../../src/telemetry/traces.js';
import { MemoryEngine } from '../../tools/lab/base/memory-engine.js';
import { SeededRandom } from '../../tools/lab/base/seeded-random.js';
import { beatOf } from '../support/heartbeats.js';
import { ManualClock } from '../support/manual-clock.js';
import { registryOf } from '../support/views.js';
import { channelTo } from './lone-coordinator.js';

/* A real coordinator with its Raft log and its telemetry, in virtual time. The test plays the heartbeats of the nodes. */

const own = { service: 'keychaindb-coordinator', instance: 'c1' };
/** Longer than the first probation of a slow member. */
const waitMsMax = 120_000;

const goodVitals: NodeVitals = {
  ...NodeVitals.decode(noBytes),
  ...{ syncMs: 1, syncPeakMs: 1, syncIsRecent: true },
  ...{ diskTotalBytes: 2 ** 34, diskFreeBytes: 2 ** 33, diskRoomBytes: 2 ** 32 },
};

/** It activates each view at once, feeds the member behind it, and starts a new incarnation when it has lost its place. */
export class PlayedNode {
  readonly id: string;
  incarnation = 1;
  /** A frozen process keeps its stream and its port. */
  process: 'runs' | 'frozen' | 'dead' = 'runs';
  /** What its heartbeats say otherwise than those of a healthy node. */
  says: Partial<NodeHeartbeat> = {};
  vitals: Partial<NodeVitals> = {};
  readonly #coordinator: CoordinatorHandle;
  #stream: ChannelHandler<NodeHeartbeat> | undefined;
  #view: View | undefined;

  constructor(id: string, coordinator: CoordinatorHandle) {
    this.id = id;
    this.#coordinator = coordinator;
  }

  kill(): void {
    this.process = 'dead';
    this.#hangUp();
  }

  /** The new process listens at once, so no probe is refused in between. */
  restart(): void {
    this.process = 'runs';
    this.#hangUp();
    this.incarnation += 1;
  }

  #hangUp(): void {
    this.#stream?.closed('the process has exited');
    this.#stream = undefined;
  }

  heal(): void {
    if (this.process === 'dead') this.restart();
    this.process = 'runs';
    this.says = {};
    this.vitals = {};
  }

  beat(): void {
    if (this.process !== 'runs') return;
    if (processIn(this.#view, this)?.state === MemberState.OFFLINE) this.restart();
    const send = ({ view }: CoordinatorPush): boolean => {
      this.#view = view ?? this.#view;
      return true;
    };
    this.#stream ??= this.#coordinator.acceptHeartbeat({ ...channelTo([]), send });
    const { id, incarnation } = this;
    const epoch = this.#view?.epoch ?? 0;
    this.#stream.message(
      beatOf(id, {
        incarnation,
        process: incarnation,
        records: recordLevelKnown,
        seenEpoch: epoch,
        activeEpoch: epoch,
        report: this.#report(),
        vitals: { ...goodVitals, ...this.vitals },
        ...this.says,
      }),
    );
  }

  #report(): JoinReport | undefined {
    const view = this.#view;
    const fed = view && fedOf(view);
    if (view === undefined || fed === undefined || !isTail(view, this)) return undefined;
    const next = fed.state === MemberState.SYNCING ? MemberState.JOINING : MemberState.SERVING;
    return { epoch: view.epoch, id: fed.id, incarnation: fed.incarnation, next };
  }
}

export interface LogLine {
  readonly msg: string;
  readonly epoch?: number;
  readonly cause?: string;
}

export class PlayedChain {
  /** At the default level. */
  readonly lines: LogLine[] = [];
  readonly #clock: ManualClock;
  readonly #raft: RaftHandle;
  readonly #coordinator: CoordinatorHandle;
  readonly #metrics: Metrics;
  readonly #nodes: readonly PlayedNode[];

  /** Resolves when the coordinator leads, and has heard the nodes of the view. */
  static async start(view: View): Promise<PlayedChain> {
    const clock = new ManualClock();
    const registry = new RegistryMachine();
    registry.restore(encodeRegistry(registryOf({ ...view, records: recordLevelKnown })));
    const { log, records } = await openLog({ engine: new MemoryEngine(), fatal: rethrow });
    const raft = await startRaft({
      ...{ id: 'c1', address: 'c1:1', founders: new Map([['c1', 'c1:1']]) },
      ...{ clock, timing, log, records, machine: registry, fatal: rethrow },
      random: new SeededRandom(1),
      dialer: { dial: (address) => rethrow(new Error(`a lone coordinator dials ${address}`)) },
      clusterId: () => view.clusterId,
    });
    const chain = new PlayedChain(clock, raft, registry);
    const isReady = (): boolean => raft.status.isCurrent && chain.#coordinator.nodes().length > 0;
    await chain.until('the coordinator leads, and hears the nodes', isReady);
    return chain;
  }

  private constructor(clock: ManualClock, raft: RaftHandle, registry: RegistryMachine) {
    const probe = async (address: string) =>
      this.#nodes.some(({ id, process }) => address === `${id}:1` && process === 'dead')
        ? ('refused' as const)
        : ('accepted' as const);
    const traces = new Traces(own);
    const log = pino({}, { write: (line) => this.lines.push(JSON.parse(line) as LogLine) });
    const micros = (): number => 1_000 * clock.wall();
    const unused = { audit: () => {}, registrySeen: () => {}, groupSeen: () => {} };
    const coordinator = new CoordinatorHandle({
      ...{ raft, registry, clock, timing, fatal: rethrow },
      random: new SeededRandom(2),
      prober: { probe },
      followers: { own, traces, log, micros, ...unused },
    });
    this.#metrics = Metrics.ofProcess(own, 'test', traces);
    coordinatorMetrics(this.#metrics, raft, coordinator, new RequestMeter());
    this.#clock = clock;
    this.#raft = raft;
    this.#coordinator = coordinator;
    this.#nodes = nodesOf(registry.state.view).map(({ id }) => new PlayedNode(id, coordinator));
  }

  get view(): View {
    return this.#coordinator.view ?? rethrow(new Error('no view'));
  }

  get operator(): CoordinatorHandle['operator'] {
    return this.#coordinator.operator;
  }

  node(id: string): PlayedNode {
    return this.#nodes.find((node) => node.id === id) ?? rethrow(new Error(`no node ${id}`));
  }

  /** Of the node's newest process. */
  stateOf(id: string): MemberState | undefined {
    return processIn(this.#coordinator.view, this.node(id))?.state;
  }

  /** Heartbeat intervals pass until the condition holds. */
  async until(what: string, holds: () => boolean): Promise<void> {
    const deadline = this.#clock.monotonic() + waitMsMax;
    while (!holds()) {
      if (this.#clock.monotonic() > deadline) {
        const log = this.lines.slice(-20).map(({ msg }) => msg);
        throw new Error([`waited in vain until ${what}`, ...log].join('\n'));
      }
      for (const node of this.#nodes) node.beat();
      await this.#clock.pass(timing.heartbeatMs);
    }
  }

  reaches(id: string, state: MemberState): Promise<void> {
    return this.until(`${id} is in state ${state}`, () => this.stateOf(id) === state);
  }

  /** Resolves when the coordinator has not heard the node for so many detection times. */
  untilSilent(id: string, detections: number): Promise<void> {
    const silentMs = () => this.#coordinator.nodes().find((node) => node.id === id)?.silentMs ?? 0;
    return this.until(`${id} is silent`, () => silentMs() > detections * timing.detectionMs);
  }

  heal(): void {
    for (const node of this.#nodes) node.heal();
  }

  /** As `keychaindb status` builds it, from an answer that has passed the wire. */
  status(): ReturnType<typeof statusReport> {
    const answer = { ...ChainStatusResponse.decode(noBytes), ...this.#coordinator.chainStatus() };
    const received = ChainStatusResponse.decode(ChainStatusResponse.encode(answer).finish());
    return statusReport(received, { ...ClusterStatusResponse.decode(noBytes), leader: 'c1' });
  }

  /** As Prometheus reads them. */
  metrics(): Promise<string> {
    return this.#metrics.text();
  }

  close(): Promise<void> {
    this.#coordinator.close();
    return this.#raft.close();
  }
}
