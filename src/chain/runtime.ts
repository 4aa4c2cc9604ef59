import type { Observable } from 'rxjs';
import type { EraseRequest, EraseResponse } from '../gen/keychaindb/v1/archive.js';
import type {
  FollowDown,
  FollowUp,
  InspectResponse,
  PeerMessage,
  ProbeRequest,
  ProbeResponse,
} from '../gen/keychaindb/v1/chain.js';
import type { NodeHeartbeat, ServerLife, View } from '../gen/keychaindb/v1/coordinator.js';
import type {
  Operation,
  OperationResult,
  SessionRequest,
  SessionResponse,
  WatchRequest,
  WatchResponse,
} from '../gen/keychaindb/v1/kv.js';
import type { Author } from '../gen/keychaindb/v1/log.js';
import { Loop } from '../log/loop/loop.js';
import type { NearResult } from '../rpc/operations.js';
import type { Acceptor, Channel, ChannelHandler } from '../rpc/streams/channel.js';
import type { Queue } from '../telemetry/metrics.js';
import { ClusterClock } from './cluster-clock.js';
import type { NodeContext, Removal } from './context.js';
import type { MeasuredScope } from './fullest-quota.js';
import { inspect, queuesOf } from './inspect.js';
import type { Limits } from './near-limits.js';
import { nodePipelines, type ServerFollower } from './pipelines.js';
import { haveParted, step } from './protocol/core.js';
import { type ComparePace, comparePaceDefault } from './protocol/divergence/comparison.js';
import type { ChainEvent } from './protocol/events.js';
import type { ChainEffect, ChainInput } from './protocol/inputs.js';
import { type Remembered, startState } from './protocol/start.js';
import type { NodeIdentity, NodeState } from './protocol/state.js';
import { hasUselessPart } from './protocol/writes/space.js';
import { Replication, type ReplicationOptions } from './replication.js';
import { Serving, type ServingOptions } from './serving.js';
import { Storage, type StorageOptions } from './storage.js';
import { type CompactionOptions, compactionDefault } from './store/compaction.js';
import { eraseStore } from './store/erase.js';
import { NodeLog } from './store/node-log.js';
import { remember } from './store/node-store.js';
import { VersionStore } from './store/version-store.js';
import { AcceptedStreams } from './streams/accepted-streams.js';
import type { Links } from './streams/chain-streams.js';
import { NodeMeter } from './telemetry/meter.js';
import type { NodeTelemetry, NodeTracing } from './telemetry/tracing.js';
import { Ticks } from './ticks.js';
import type { Watches } from './watches/watches.js';

export type { Removal };

export interface NodeOptions extends StorageOptions, ReplicationOptions, ServingOptions {
  readonly identity: NodeIdentity;
  readonly chainId: number;
  readonly life?: () => ServerLife | undefined;
  /** Outlasts incarnations: a wrong clock stays wrong. */
  readonly clusterClock?: ClusterClock;
  /** Milliseconds of silence after which a client's session ends; by default an hour. */
  readonly sessionSilenceMs?: number;
  /** Size of a page of the index; the simulator takes small ones. */
  readonly indexPageBytes?: number;
  /** The simulator takes small steps in these two jobs. */
  readonly compaction?: Partial<Pick<CompactionOptions, 'chunkBytes' | 'unsavedMin'>>;
  readonly compare?: Pick<ComparePace, 'scrubIntervalMs' | 'records'>;
  readonly telemetry?: NodeTelemetry;
  readonly server?: ServerFollower;
  /** Called once; after it the process must end. */
  readonly fatal: (error: unknown) => void;
}

/** Starts a chain node on its log. Throws KeychainError CORRUPT if records of the store are missing. */
export async function startNode(options: NodeOptions): Promise<NodeHandle> {
  const cacheBytes = options.settings.objectCacheBytes;
  const remembered = await remember(options);
  const versions = new VersionStore(options, { cacheBytes, pageBytes: options.indexPageBytes });
  const damage = await versions.open(remembered.ledger?.watermark.index ?? 0);
  const node = new NodeHandle(options, remembered, versions);
  if (damage !== undefined) node.damaged(damage);
  return node;
}

/** One incarnation of a chain node: the loop of its core, and three parts that store its events and perform its effects. */
export class NodeHandle {
  /** For tests, tools and assertions; only `src/chain` may change the state. */
  readonly state: NodeState;
  readonly versions: VersionStore;
  /** Resolves when this incarnation is out of the chain: start a higher incarnation on the same store. */
  readonly removed: Promise<Removal>;
  readonly acceptPeer: Acceptor<PeerMessage, PeerMessage>;
  readonly acceptFollow: Acceptor<FollowDown, FollowUp>;
  readonly acceptProbe: Acceptor<ProbeResponse, ProbeRequest>;
  readonly acceptWatch: Acceptor<WatchResponse, WatchRequest>;
  readonly #options: NodeOptions;
  readonly #context: NodeContext;
  readonly #storage: Storage;
  readonly #replication: Replication;
  readonly #serving: Serving;
  readonly #loop: Loop<ChainInput, ChainEvent, ChainEffect>;
  readonly #ticks: Ticks;
  readonly #accepted = new AcceptedStreams();
  #onRemoved: (removal: Removal) => void = () => undefined;
  #closed: Promise<void> | undefined;

  constructor(options: NodeOptions, remembered: Remembered, versions: VersionStore) {
    const { identity, chainId, clock, log, records, timing, settings, notice } = options;
    const { telemetry = { meter: new NodeMeter() } } = options;
    const pace = { ...compactionDefault, ...settings, ...options.compaction };
    const start = {
      limits: settings,
      bounds: settings,
      pace: { ...comparePaceDefault, ...settings, ...options.compare },
      silenceMs: options.sessionSilenceMs,
      recordLevel: options.recordLevel,
      disk: records.space(),
    };
    const state = startState(identity, chainId, timing, clock.monotonic(), remembered, start);
    telemetry.meter.incarnations += 1;
    this.state = state;
    this.versions = versions;
    this.removed = new Promise((resolve) => {
      this.#onRemoved = resolve;
    });
    this.#options = options;
    this.#context = {
      state,
      clock,
      clusterClock: options.clusterClock ?? new ClusterClock(clock),
      log,
      records,
      versions,
      telemetry,
      pace,
      notice,
      now: () => clock.monotonic(),
      give: this.#give,
      guarded: (work) => this.#loop.guarded(work),
      isClosed: () => this.#loop.isClosed,
      remove: (removal) => this.#remove(removal),
    };
    this.#storage = new Storage(this.#context, options);
    this.#replication = new Replication(this.#context, options);
    this.#serving = new Serving(this.#context, options, this.#replication.tracing);
    this.#loop = this.#newLoop();
    this.acceptPeer = this.#accepted.track(this.#replication.acceptPeer);
    this.acceptFollow = this.#accepted.track(this.#replication.acceptFollow);
    this.acceptProbe = this.#accepted.track(this.#replication.acceptProbe);
    this.acceptWatch = this.#accepted.track(this.#serving.watches.accept);
    this.#replication.startHeartbeats((lateMs) => this.#heartbeat(lateMs));
    this.#ticks = new Ticks(state, clock, this.#replication.vitals, () => this.#tick());
  }

  #newLoop(): Loop<ChainInput, ChainEvent, ChainEffect> {
    const { state, clock } = this.#context;
    const { fatal, server } = this.#options;
    const [storage, replication, serving] = [this.#storage, this.#replication, this.#serving];
    const { changes } = storage;
    const { writes } = serving;
    const loop = new Loop<ChainInput, ChainEvent, ChainEffect>({
      step: (input) => step(state, input, changes),
      log: new NodeLog(state, this.#context),
      effects: {
        ...storage.effects,
        ...replication.effects,
        ...serving.effects,
        stop: ({ wipe, why, cause }) => this.#remove({ wipe, why, cause, above: 0 }),
      },
      turned: (input) => {
        writes.turned(input);
        this.#ticks.turned(input);
      },
      fatal: (error) => {
        // The changes may be half of a step.
        changes.forgetAll();
        replication.links.stopFeeds();
        fatal(error);
      },
    });
    loop.follow(nodePipelines(loop, { state, clock, storage, replication, serving, server }));
    return loop;
  }

  /** Notices a suspension before a read is decided, and a step of the clock before a write: the next tick may come too late. */
  readonly #give = (input: ChainInput): void => {
    const { lastTick } = this.state;
    const { type } = input;
    if (
      lastTick &&
      (type === 'ReadsReceived' || type === 'LeasesAsked' || type === 'WritesReceived')
    ) {
      const reading = this.#context.clusterClock.read();
      if (haveParted(lastTick, reading)) this.#loop.give({ type: 'Ticked', ...reading });
    }
    this.#loop.give(input);
  };

  #tick(): void {
    const { now, wall, clockCorrectionMs } = this.#context.clusterClock.read();
    this.#replication.tick(now, this.#ticks.everyMs);
    const space = this.#storage.poll(now);
    this.#loop.give({ type: 'Ticked', now, wall, space, clockCorrectionMs });
    this.#serving.tick(now);
    this.#storage.tick(now);
  }

  #heartbeat(lateMs: number): NodeHeartbeat {
    const now = this.#context.now();
    const beat = this.#replication.heartbeat(now, lateMs);
    // A spread that adds fields would make new hidden classes for each heartbeat.
    const vitals = Object.assign(
      this.#replication.report(now),
      this.#storage.report(),
      this.#serving.report(now),
      { life: this.#options.life?.() },
    );
    return Object.assign(beat, { vitals, health: this.#options.health?.() });
  }

  /** A store that holds a part of a snapshot is emptied, unless the next incarnation can resume the transfer (R17). */
  #remove(removal: Removal): void {
    this.#onRemoved({ ...removal, wipe: removal.wipe || hasUselessPart(this.state) });
  }

  close(): Promise<void> {
    this.#closed ??= this.#close();
    return this.#closed;
  }

  async #close(): Promise<void> {
    // Requests fail first, while their spans can still be recorded.
    this.#serving.failPending();
    this.#loop.close();
    this.#ticks.close();
    this.#replication.close(this.#ticks.everyMs);
    this.#serving.close();
    this.#accepted.close();
    await this.#storage.close();
  }

  /** Runs one operation; `timeoutMs` counts from now. Never rejects. */
  execute(operation: Operation, sender?: Author): Promise<OperationResult> {
    return this.#serving.execute(operation, sender);
  }

  /** Answers a valid read in this turn, for the proxy of this process. */
  readNow(operation: Operation, newest?: number): NearResult {
    const { lastTick } = this.state;
    const reading = this.#context.clusterClock.read();
    // After a suspension the core must first hear of it (R4).
    if (!this.#loop.isIdle || (lastTick && haveParted(lastTick, reading))) return undefined;
    let result: NearResult;
    this.#loop.guarded(() => {
      result = this.#serving.answerNow(operation, reading.now, newest);
    });
    return result;
  }

  /** @param peer the address of the other end */
  acceptOperations(
    channel: Channel<SessionResponse>,
    peer = 'unknown',
  ): ChannelHandler<SessionRequest> {
    const stream = this.#serving.acceptOperations(channel, peer);
    return this.#accepted.track<SessionResponse, SessionRequest>(() => stream)(channel);
  }

  /** Frees the disk space of all that history does not need. Resolves when the disk has it back. */
  reclaim(): Promise<void> {
    return this.#storage.reclaim();
  }

  /** As `eraseStore`. A quarantined store counts as left. */
  async erase(request: EraseRequest): Promise<EraseResponse> {
    const erased = await eraseStore(this.#context, this.#storage.compaction, request);
    const copies = this.#options.life?.()?.copies ?? [];
    const left = copies.map(({ dir }) => `it keeps a former store in ${dir}: delete that`);
    return { ...erased, left: [...erased.left, ...left] };
  }

  /** Reports damage of the store: this node leaves the chain if another node serves. @param what for people */
  damaged(what: string): void {
    this.#storage.damaged(what);
  }

  /** Resolves when a restart would find all commits so far, also after a power cut. */
  syncCommits(): Promise<void> {
    return this.#storage.syncCommits();
  }

  /** R31: ends this incarnation, which is outside the chain, so that the next one begins with an empty store. */
  discardOutdated(why: string): void {
    this.#remove({ wipe: true, why, above: 0, cause: 'noSpace' });
  }

  async inspect(hash: boolean): Promise<InspectResponse> {
    const hashed = hash ? await this.#storage.hash() : undefined;
    const { state, log, telemetry, now } = this.#context;
    return inspect(state, log, this.links.meter, telemetry.meter.requests, hashed, now());
  }

  /** Every event, after it was applied. Only tests and the simulator subscribe: the followers are in pipelines.ts. */
  get events$(): Observable<ChainEvent> {
    return this.#loop.events$;
  }

  get view(): View | undefined {
    return this.state.seen;
  }

  get watches(): Watches {
    return this.#serving.watches;
  }

  /** Only a head has one. */
  get fullestQuota(): MeasuredScope | undefined {
    return this.#serving.fullestQuota.found;
  }

  get limits(): Limits {
    return this.#serving.limits.all;
  }

  get links(): Links {
    return this.#replication.links;
  }

  get tracing(): NodeTracing {
    return this.#replication.tracing;
  }

  get queues(): readonly Queue[] {
    const { reads, writes, watches } = this.#serving;
    return queuesOf(this.state, { reads, writes, links: this.links, watches });
  }

  get readsWaited(): number {
    return this.state.counters.readsWaited + this.#serving.reads.waited;
  }

  /** For the simulator and tests. */
  get readsAnsweredNow(): number {
    return this.#serving.reads.answeredNow;
  }
}
