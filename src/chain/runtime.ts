import type { Observable, Subscription } from 'rxjs';
import { noBytes } from '../base/bytes.js';
import type { Clock } from '../base/clock.js';
import { KeychainError, reasonStatus } from '../base/errors.js';
import { objectCacheBytesDefault } from '../base/limits.js';
import { cacheShrinksShare } from '../base/memory-bounds.js';
import { heapFullShare, heldShare, type ProcessUsage } from '../base/process-usage.js';
import type { Random } from '../base/random.js';
import { recordLevelKnown } from '../base/record-level.js';
import type { Timing } from '../base/timing.js';
import type {
  FollowDown,
  FollowUp,
  InspectResponse,
  PeerMessage,
  ProbeRequest,
  ProbeResponse,
} from '../gen/keychaindb/v1/chain.js';
import type {
  ArchiveVitals,
  CoordinatorPush,
  NodeHeartbeat,
  ProcessHealth,
  ServerLife,
  View,
} from '../gen/keychaindb/v1/coordinator.js';
import type {
  Operation,
  OperationResult,
  SessionRequest,
  SessionResponse,
  WatchRequest,
  WatchResponse,
} from '../gen/keychaindb/v1/kv.js';
import type { Author } from '../gen/keychaindb/v1/log.js';
import type { DurableBatch, EventLog } from '../log/event-log.js';
import { Loop } from '../log/loop/loop.js';
import type { Subscribers } from '../log/loop/subscribers.js';
import type { Records } from '../log/records.js';
import { Tickets } from '../model/auth/tickets.js';
import { tokenTtlMsDefault } from '../model/auth/token.js';
import type { OperationLimits } from '../model/operations/limits.js';
import { whyNotCertified } from '../model/operations/login.js';
import { validateOperation, verbOf } from '../model/operations/lookup.js';
import type { Answer } from '../model/operations/operation.js';
import { nodePolicy, OperationStream } from '../rpc/operation-stream.js';
import type { Acceptor, Channel, ChannelHandler, Dialer } from '../rpc/streams/channel.js';
import { Keepalive } from '../rpc/streams/keepalive.js';
import { pings } from '../rpc/streams/pings.js';
import type { Queue } from '../telemetry/metrics.js';
import { ClusterClock } from './cluster-clock.js';
import { inspect, queuesOf } from './inspect.js';
import { LimitWatch, sampleMax, type Usage } from './near-limits.js';
import { nodePipelines } from './pipelines.js';
import { type ComparePace, comparePaceDefault } from './protocol/comparison.js';
import { haveParted, step } from './protocol/core.js';
import { isDamaged } from './protocol/disputes.js';
import type { ChainEvent } from './protocol/events.js';
import type { ChainEffect, ChainInput, WipeCause } from './protocol/inputs.js';
import { heartbeatOf } from './protocol/report.js';
import { hasUselessPart, indexBound, isCopying, spaceReport } from './protocol/space.js';
import { type Remembered, startState } from './protocol/start.js';
import type { NodeIdentity, NodeState } from './protocol/state.js';
import { mayPeerShow } from './protocol/views.js';
import { type SenderOf, sendersAt } from './requests/authors.js';
import { type Pending, PendingRequests, resultOf } from './requests/pending.js';
import { Reads } from './requests/reads.js';
import { Writes } from './requests/writes.js';
import { builderHeapBytes } from './store/base-builder.js';
import { Compaction, type CompactionOptions, compactionDefault } from './store/compaction.js';
import { Installer } from './store/install.js';
import { LogSummaries } from './store/log-summaries.js';
import { CommitChanges, NodeLog, SeenViews } from './store/node-log.js';
import { remember } from './store/node-store.js';
import { Scrubber } from './store/scrub.js';
import { StoreHasher } from './store/state-hash.js';
import { StateScan } from './store/state-scan.js';
import { StoredState } from './store/stored-state.js';
import { VersionStore } from './store/version-store.js';
import { Links } from './streams/chain-streams.js';
import { Heartbeats } from './streams/heartbeats.js';
import { LinkProbes } from './streams/link-probes.js';
import { Peers } from './streams/peers.js';
import { TimeLeft } from './streams/time-left.js';
import { Hops } from './telemetry/hops.js';
import { NodeMeter } from './telemetry/meter.js';
import { type NodeTelemetry, NodeTracing } from './telemetry/tracing.js';
import { Ticks } from './ticks.js';
import { needsProbes, Vitals } from './vitals.js';
import { Watches } from './watches/watches.js';

/** Milliseconds between two steps in which the value cache shrinks: the resident size falls only after a collection. */
const fitCacheMs = 1_000;

export interface NodeOptions {
  readonly identity: NodeIdentity;
  readonly chainId: number;
  readonly clock: Clock;
  readonly random: Random;
  readonly usage?: ProcessUsage | undefined;
  readonly health?: (() => ProcessHealth) | undefined;
  readonly reserveHeap?: ((bytes: number, isRunning: boolean) => void) | undefined;
  readonly life?: () => ServerLife | undefined;
  /** The size of the store's files. Each heartbeat asks. */
  readonly storeBytes?: () => number | undefined;
  readonly archiveVitals?: () => ArchiveVitals | undefined;
  /** Outlasts incarnations: a wrong clock stays wrong. */
  readonly clusterClock?: ClusterClock;
  readonly timing: Timing;
  readonly log: EventLog;
  readonly records: Records;
  /** Ask to be a member. */
  readonly join: boolean;
  /** Ask to be added as a spare, even if the chain is not full. */
  readonly spare?: boolean | undefined;
  /** As in `NodeVitals`. */
  readonly clientAuthUnset?: true | undefined;
  readonly engineName?: string | undefined;
  /** Version of the program, for people. */
  readonly version?: string;
  /** The newest level of records that this node reads; by default that of this program. */
  readonly recordLevel?: number;
  readonly peers: Dialer<PeerMessage, PeerMessage>;
  readonly links: Dialer<FollowUp, FollowDown>;
  readonly probes: Dialer<ProbeRequest, ProbeResponse>;
  readonly coordinators: {
    readonly addresses: readonly string[];
    readonly dialer: Dialer<NodeHeartbeat, CoordinatorPush>;
  };
  /** Views of a cluster for which this is false are ignored (R34). */
  readonly isOwnCluster?: (clusterId: Uint8Array) => boolean;
  /** For the heartbeats of an emptied store. A foreign coordinator before 0.4.0 would admit a node that names no cluster. */
  readonly ownClusterId?: () => Uint8Array;
  readonly limits: OperationLimits;
  /** How neighbours compare their states. */
  readonly compare?: ComparePace;
  /** Milliseconds of silence after which a client's session ends; by default an hour. */
  readonly sessionSilenceMs?: number;
  /** Milliseconds for which a token may lie unused; by default an hour. */
  readonly tokenTtlMs?: number;
  /** As the head, record the author of each write (A1); by default true. */
  readonly authors?: boolean | undefined;
  /** Limit of the value cache, in bytes; 0: no value is kept in memory. */
  readonly objectCacheBytes?: number;
  /** Size of a page of the index; the simulator takes small ones. */
  readonly indexPageBytes?: number;
  /** How long the log may grow, and how slowly the node shortens it. */
  readonly compaction?: Partial<CompactionOptions>;
  readonly telemetry?: NodeTelemetry;
  /** Called once; after it the process must end. */
  readonly fatal: (error: unknown) => void;
  /** Called with messages for the operator, e.g. that this node isn't a member. */
  readonly notice?: (text: string) => void;
}

/** Why an incarnation is over; `wipe`: the next one starts with an empty store. */
export interface Removal {
  readonly wipe: boolean;
  readonly why: string;
  /** The next incarnation must be higher than this number, too. */
  readonly above: number;
  readonly cause?: WipeCause | undefined;
}

/** Starts a chain node on its log. Throws KeychainError CORRUPT if records of the store are missing. */
export async function startNode(options: NodeOptions): Promise<NodeHandle> {
  const { objectCacheBytes: cacheBytes = objectCacheBytesDefault } = options;
  const remembered = await remember(options);
  const versions = new VersionStore(options, { cacheBytes, pageBytes: options.indexPageBytes });
  const damage = await versions.open(remembered.ledger?.watermark.index ?? 0);
  const node = new NodeHandle(options, remembered, versions);
  if (damage !== undefined) node.damaged(damage);
  return node;
}

/** One incarnation of a chain node: the loop of its core, and the parts that store events and perform effects. */
export class NodeHandle {
  /** For tests, tools and assertions; only `src/chain` may change the state. */
  readonly state: NodeState;
  readonly versions: VersionStore;
  readonly watches: Watches;
  readonly links: Links;
  readonly tracing: NodeTracing;
  /** Resolves when this incarnation is out of the chain: start a higher incarnation on the same store. */
  readonly removed: Promise<Removal>;
  readonly acceptPeer: Acceptor<PeerMessage, PeerMessage>;
  readonly acceptFollow: Acceptor<FollowDown, FollowUp>;
  readonly acceptProbe: Acceptor<ProbeResponse, ProbeRequest>;
  readonly acceptWatch: Acceptor<WatchResponse, WatchRequest>;
  readonly #options: NodeOptions;
  readonly #meter: NodeMeter;
  readonly #loop: Loop<ChainInput, ChainEvent, ChainEffect>;
  readonly #vitals: Vitals;
  readonly #changes: CommitChanges;
  readonly #tickets: Tickets;
  readonly #clusterClock: ClusterClock;
  readonly #pending: PendingRequests;
  readonly #reads: Reads;
  readonly #writes: Writes;
  readonly #keepalive: Keepalive;
  readonly #peers: Peers;
  readonly #probes: LinkProbes;
  readonly #heartbeats: Heartbeats;
  readonly #compaction: Compaction;
  readonly #scrubber: Scrubber;
  readonly #installer: Installer;
  readonly #timeLeft = new TimeLeft();
  readonly #hops: Hops;
  readonly #hasher: StoreHasher;
  readonly #views: SeenViews;
  readonly #synced: Subscription;
  readonly #ticks: Ticks;
  readonly #limits = new LimitWatch();
  /** Streams that others opened. They close when this incarnation ends: the next one would not hear their messages. */
  readonly #accepted = new Set<Pick<Channel<never>, 'close'>>();
  readonly #now = (): number => this.#options.clock.monotonic();
  readonly #stored = (): Promise<void> => this.#changes.stored();
  #onRemoved: (removal: Removal) => void = () => undefined;
  #closed: Promise<void> | undefined;
  #fitCacheAt = 0;

  constructor(options: NodeOptions, remembered: Remembered, versions: VersionStore) {
    const { identity, chainId, clock, records, timing, limits, notice, coordinators } = options;
    const { telemetry = { meter: new NodeMeter() }, tokenTtlMs = tokenTtlMsDefault } = options;
    const { heartbeatMs: everyMs, detectionMs: silenceMs } = timing;
    const pace = { ...compactionDefault, ...options.compaction };
    const rules = { limits, pace: options.compare, silenceMs: options.sessionSilenceMs };
    const start = { ...rules, bounds: pace.bounds, disk: records.space() };
    const state = startState(identity, chainId, timing, clock.monotonic(), remembered, start);
    this.#clusterClock = options.clusterClock ?? new ClusterClock(clock);
    const tickets = new Tickets(() => state.ledger, this.#clusterClock, tokenTtlMs);
    const watch = new Keepalive({ clock, everyMs, silenceMs });
    const [give, now, stored] = [this.#give, this.#now, this.#stored];
    const store = { log: options.log, records };
    const parts = { state, clock, ...store, versions, tickets, notice, give, now, stored, pace };
    this.#options = options;
    this.state = state;
    this.versions = versions;
    this.#tickets = tickets;
    this.#keepalive = watch;
    this.removed = new Promise((resolve) => {
      this.#onRemoved = resolve;
    });
    const summaries = new LogSummaries(pace.bounds);
    this.#changes = new CommitChanges(records, versions, summaries);
    this.#hasher = new StoreHasher(store, versions, stored);
    this.#views = new SeenViews(state, records, (view) => {
      give({ type: 'ViewPersisted', view, now: now() });
    });
    this.#meter = telemetry.meter;
    this.#meter.incarnations += 1;
    this.#vitals = new Vitals(options, this.#meter.pauses);
    this.#hops = new Hops((slot, block, cut) => this.tracing.passed(slot, block, cut));
    this.tracing = new NodeTracing(state, store, clock, telemetry, this.#hops);
    this.#pending = new PendingRequests(parts, (of, result) => this.tracing.answered(of, result));
    this.#reads = new Reads(parts, this.#pending);
    this.#writes = new Writes(parts, this.#pending, options);
    const { usage } = options;
    this.watches = new Watches({ ...parts, history: versions, traces: this.tracing, usage });
    this.#peers = new Peers(watch.dialer(options.peers, pings.peer));
    this.links = new Links(parts, watch.dialer(options.links, pings.follow), this.#hops);
    const probing = { dialer: options.probes, memory: this.#meter.links, vitals: this.#vitals };
    this.#probes = new LinkProbes({ state, clock, ...probing });
    this.#compaction = new Compaction(
      { ...parts, summaries, failed: this.#compactionFailed },
      pace,
    );
    this.#scrubber = new Scrubber(parts);
    options.records.copiesWhile(() => isCopying(state));
    this.#installer = new Installer({
      ...parts,
      forget: () => this.#changes.forgetAll(),
      failed: (why) => this.#over({ wipe: true, why, above: 0 }),
    });
    this.#loop = this.#newLoop();
    this.acceptPeer = this.#own(watch.acceptor(() => this.#peer, pings.peer));
    const follow = watch.acceptor((channel) => this.links.accept(channel), pings.follow);
    this.acceptFollow = this.#own(follow);
    this.acceptProbe = this.#own(this.#probes.accept);
    this.acceptWatch = this.#own(this.watches.accept);
    this.#synced = store.log.durable$.subscribe((batch) => this.#onSynced(batch));
    this.#heartbeats = new Heartbeats(
      coordinators.addresses,
      watch.dialer(coordinators.dialer, pings.heartbeat),
      clock,
      everyMs,
      (lateMs) => this.#heartbeat(lateMs),
      (push) => this.#pushed(push),
    );
    this.#ticks = new Ticks(state, clock, this.#vitals, () => this.#tick());
  }

  /** Notices a suspension before a read is decided, and a step of the clock before a write: the next tick may come too late. */
  readonly #give = (input: ChainInput): void => {
    const { lastTick } = this.state;
    const { type } = input;
    if (
      lastTick &&
      (type === 'ReadsReceived' || type === 'LeasesAsked' || type === 'WritesReceived')
    ) {
      const reading = this.#clusterClock.read();
      if (haveParted(lastTick, reading)) this.#loop.give({ type: 'Ticked', ...reading });
    }
    this.#loop.give(input);
  };

  #newLoop(): Loop<ChainInput, ChainEvent, ChainEffect> {
    const { state, watches, links, tracing } = this;
    const { clock, fatal } = this.#options;
    const changes = this.#changes;
    const loop = new Loop<ChainInput, ChainEvent, ChainEffect>({
      step: (input) => step(state, input, changes),
      log: new NodeLog(state, this.#options),
      effects: this.#effects(),
      turned: (input) => {
        this.#writes.turned(input);
        this.#ticks.turned(input);
      },
      fatal: (error) => {
        // The changes may be half of a step.
        changes.forgetAll();
        links.stopFeeds();
        fatal(error);
      },
    });
    const followers = {
      state,
      clock,
      changes,
      watches,
      links,
      tracing,
      peers: this.#peers,
      compaction: this.#compaction,
      installer: this.#installer,
      hops: this.#hops,
      vitals: this.#vitals,
      // The acknowledgment leaves first. Otherwise the members would store one after the other, while clients wait (decision 63).
      storeSoon: () => clock.soon(() => loop.guarded(() => changes.look(clock.monotonic()))),
    };
    loop.follow(nodePipelines(loop, followers));
    return loop;
  }

  #effects(): Subscribers<ChainEffect> {
    const { clock, compare = comparePaceDefault } = this.#options;
    const committed = {
      watermark: () => this.state.ledger.watermark,
      state: () => new StoredState(this.versions, this.state.ledger.committedRevision),
      stored: this.#stored,
    };
    return {
      ...this.links.effects,
      ...new StateScan(this.#options, clock, compare, committed, this.#give).effects,
      say: ({ to, message }) => this.#peers.say(to.address, message),
      refuse: ({ token, reason, message }) => {
        this.#pending.settle(token, new KeychainError(reason, message));
        this.#reads.forget(token);
      },
      answerWrite: (answer) => this.#writes.answer(answer),
      showRead: (shown) => this.#reads.show(shown),
      showLeases: (shown) => this.#reads.showLeases(shown),
      releaseReads: () => {
        this.#reads.release();
        this.watches.release();
      },
      beat: () => this.#heartbeats.now(),
      storeChunk: ({ dial, chunk }) => this.#installer.store(dial, chunk),
      completeInstall: ({ dial }) => this.#installer.complete(dial),
      stop: ({ wipe, why, cause }) => this.#over({ wipe, why, cause, above: 0 }),
    };
  }

  #onSynced({ blocks, synced }: DurableBatch): void {
    this.#vitals.synced();
    // A block that was cut while its batch was under way isn't in the log any more.
    const kept = blocks.filter((block) => block.end.index <= this.#options.log.last.index);
    this.#loop.give({ type: 'LogSynced', through: synced, blocks: kept, now: this.#now() });
  }

  readonly #compactionFailed = (error: unknown): void => {
    const { reason, message: what } = KeychainError.from(error);
    this.#options.notice?.(`the log can't be made shorter: ${what}`);
    if (reason === 'CORRUPT') this.damaged(what);
  };

  get view(): View | undefined {
    return this.state.seen;
  }

  /** Frees the disk space of all that history does not need. Resolves when the disk has it back. */
  reclaim(): Promise<void> {
    return this.#compaction.reclaim().catch((error: unknown) => {
      this.#compactionFailed(error);
      throw error;
    });
  }

  get queues(): readonly Queue[] {
    const { state, links, watches } = this;
    return queuesOf(state, { reads: this.#reads, writes: this.#writes, links, watches });
  }

  /** Every event, after it was applied. */
  get events$(): Observable<ChainEvent> {
    return this.#loop.events$;
  }

  /** Events of other kinds cost the subscriber nothing. */
  eventsOf(...types: readonly ChainEvent['type'][]): Observable<ChainEvent> {
    return this.#loop.eventsOf(...types);
  }

  /** Reports damage of the store: this node leaves the chain if another node serves. @param what for people */
  damaged(what: string): void {
    this.#loop.give({ type: 'DamageFound', what, now: this.#now() });
  }

  /** Resolves when a restart would find all commits so far, also after a power cut. */
  syncCommits(): Promise<void> {
    this.#changes.store();
    this.#options.records.write([], { sync: true });
    return this.#options.log.settled();
  }

  /** R31: ends this incarnation, which is outside the chain, so that the next one begins with an empty store. */
  discardOutdated(why: string): void {
    this.#over({ wipe: true, why, above: 0, cause: 'noSpace' });
  }

  /** A store that holds a part of a snapshot is emptied, unless the next incarnation can resume the transfer (R17). */
  #over(removal: Removal): void {
    this.#onRemoved({ ...removal, wipe: removal.wipe || hasUselessPart(this.state) });
  }

  #tick(): void {
    const { records } = this.#options;
    const { now, wall, clockCorrectionMs } = this.#clusterClock.read();
    this.#vitals.ticked(now, this.#ticks.everyMs);
    this.#vitals.noteCommits(this.state.ledger);
    this.#probes.tick();
    if (needsProbes(this.state)) this.#vitals.probe();
    this.#changes.look(now);
    if (records.damage !== undefined && !isDamaged(this.state)) this.damaged(records.damage);
    const { bytes, pastVersions, live, memoryBytes: indexBytes } = this.versions.index;
    const dataBytes = this.state.transferred?.bytes ?? bytes;
    this.#options.reserveHeap?.(
      builderHeapBytes(this.state.ledger.leases),
      this.#compaction.isRunning,
    );
    const health = this.#options.health?.();
    const isHeapFull =
      health !== undefined && health.heapBytes >= heapFullShare * health.heapBytesMax;
    const memoryBytes = this.#options.usage?.limitBytes;
    const space = {
      disk: records.space(),
      dataBytes,
      pastVersions,
      keys: live.keys,
      indexBytes,
      isHeapFull,
      memoryBytes,
    };
    this.#loop.give({ type: 'Ticked', now, wall, space, clockCorrectionMs });
    const uses = this.#tickets.report(now);
    if (uses.length > 0) this.#loop.give({ type: 'TokensUsed', uses, now });
    this.#pending.expire(now);
    this.#reads.expire(now);
    this.watches.look();
    this.#compaction.look();
    this.#scrubber.look(now);
    if (now < this.#fitCacheAt) return;
    this.#fitCacheAt = now + fitCacheMs;
    this.versions.fitCache(heldShare(this.#options.usage) > cacheShrinksShare);
  }

  #own<Out, In>(accept: Acceptor<Out, In>): Acceptor<Out, In> {
    return (channel) => {
      if (this.#closed !== undefined) channel.close('this incarnation is over');
      const handler = accept(channel);
      this.#accepted.add(channel);
      return {
        message: (message) => handler.message(message),
        // Without this method the channel closes when the other end sends nothing more.
        ...(handler.finished && { finished: () => handler.finished?.() }),
        closed: (reason) => {
          this.#accepted.delete(channel);
          handler.closed(reason);
        },
      };
    };
  }

  readonly #peer: ChannelHandler<PeerMessage> = {
    message: (message) => {
      const view = message.message?.$case === 'view' ? message.message.value : undefined;
      // A ping only shows that the stream works.
      if (view === undefined && message.header !== undefined) {
        this.#loop.give({ type: 'PeerSaid', message, now: this.#now() });
      } else if (view !== undefined && mayPeerShow(this.state.seen, view)) this.#showView(view);
    },
    closed: () => undefined,
  };

  #pushed(push: CoordinatorPush): void {
    if (push.notice !== '') this.#options.notice?.(push.notice);
    if (push.view !== undefined) this.#showView(push.view);
    this.#clusterClock.correct(push);
    if (push.chosen === true) this.#loop.give({ type: 'CopyChosen', now: this.#now() });
    if (push.gone) {
      const why = 'the coordinators have given this incarnation up';
      const removal = { wipe: false, why, above: push.newestIncarnation };
      // A view that is on its way to the disk comes first: it may say that the store is to be emptied (R18).
      void this.#options.log.settled().then(() => this.#over(removal));
    }
  }

  #showView(view: View): void {
    if (this.#options.isOwnCluster?.(view.clusterId) === false) return;
    this.#loop.guarded(() => this.#views.show(view));
  }

  #heartbeat(lateMs: number): NodeHeartbeat {
    const { state } = this;
    const now = this.#now();
    const { join, spare, version = '', recordLevel: records = recordLevelKnown } = this.#options;
    const stuckMs = Math.max(this.#vitals.stuckMs, this.links.faults.lastedMs(now));
    const beat = heartbeatOf(
      state,
      join,
      state.seen?.clusterId ?? this.#options.ownClusterId?.() ?? noBytes,
      now,
      stuckMs,
      lateMs,
    );
    const install = state.up?.install;
    const transferShare = install && install.stored / install.chunks;
    const { standby } = state.ledger.committedUsers;
    // A spread that adds fields would make new hidden classes for each heartbeat.
    const vitals = Object.assign(this.#vitals.report(now), spaceReport(state), {
      transferShare,
      catchUpLeftMs: this.#timeLeft.estimate(this.links.backlog, now),
      links: this.#probes.report(),
      standby,
      standbyLagAgeMs: standby?.lag && Math.max(0, this.#options.clock.wall() - standby.lag.at),
      life: this.#options.life?.(),
      storeBytes: this.#options.storeBytes?.(),
      archive: this.#options.archiveVitals?.(),
      clientAuthUnset: this.#options.clientAuthUnset,
      engine: this.#options.engineName,
      nearLimits: this.#limits.report(now, () => this.#usage()),
    });
    const { wall: wallMs, clockCorrectionMs } = this.#clusterClock.read();
    const own = { health: this.#options.health?.(), wallMs, clockCorrectionMs };
    return Object.assign(beat, { spare, version, records, vitals }, own);
  }

  #usage(): Usage {
    const { ledger } = this.state;
    const { index } = this.versions;
    const max = indexBound(this.state, 'keysMax');
    const keys = { count: index.live.keys, max, sample: () => index.sample(sampleMax) };
    return { leases: ledger.leases, users: ledger.committedUsers, keys, watches: this.watches };
  }

  /** Runs one operation; `timeoutMs` counts from now. Never rejects. */
  execute(operation: Operation, sender?: Author): Promise<OperationResult> {
    return new Promise((resolve) => this.#execute([operation], resolve, {}, () => sender));
  }

  /** Answers a valid read in this turn, for the proxy of this process. Undefined: the read must be sent to this node as any other. */
  readNow(operation: Operation): OperationResult | undefined {
    const { lastTick } = this.state;
    const reading = this.#clusterClock.read();
    // After a suspension the core must first hear of it (R4).
    if (!this.#loop.isIdle || (lastTick && haveParted(lastTick, reading))) return undefined;
    let answer: Answer | KeychainError | undefined;
    this.#loop.guarded(() => {
      answer = this.#reads.answerNow(operation, reading.now);
    });
    if (answer === undefined) return undefined;
    const reason = answer instanceof KeychainError ? answer.reason : '';
    const ms = this.#now() - reading.now;
    this.#meter.requests.observe(verbOf(operation), reasonStatus(reason), reason, ms);
    return { id: operation.id, result: resultOf(answer) };
  }

  /** For the simulator and tests. */
  get readsAnsweredNow(): number {
    return this.#reads.answeredNow;
  }

  /** @param peer the address of the other end */
  acceptOperations(
    channel: Channel<SessionResponse>,
    peer = 'unknown',
  ): ChannelHandler<SessionRequest> {
    const senderOf = sendersAt(channel, peer);
    const stream = new OperationStream(channel, nodePolicy, {
      clock: this.#options.clock,
      view: () => this.view,
      execute: (operations, answer) => this.#execute(operations, answer, channel, senderOf),
    });
    return this.#own<SessionResponse, SessionRequest>(() => stream)(channel);
  }

  /** Operations that came together; each gets its own answer. The proxy in this process has validated its operations. */
  #execute(
    operations: readonly Operation[],
    answer: (result: OperationResult) => void,
    { isWithinProcess, isOfProxy }: Pick<Channel<never>, 'isWithinProcess' | 'isOfProxy'>,
    senderOf: SenderOf,
  ): void {
    const now = this.#now();
    const reads: Pending[] = [];
    for (const operation of operations) {
      const pending = this.#pending.add(operation, now, answer);
      let wrong = this.#loop.isClosed ? this.#shuttingDown() : undefined;
      if (!isWithinProcess) wrong ??= validateOperation(operation, this.#options.limits);
      if (!isWithinProcess && !isOfProxy) wrong ??= whyNotCertified(operation);
      if (wrong !== undefined) this.#pending.settle(pending.token, wrong);
      else if (pending.operation.isRead) reads.push(pending);
      else this.#writes.take(pending, senderOf(operation));
    }
    if (reads.length > 0) this.#reads.take(reads);
  }

  #shuttingDown(): KeychainError {
    return new KeychainError('SHUTTING_DOWN', `${this.state.self.id} is shutting down`);
  }

  async inspect(hash: boolean): Promise<InspectResponse> {
    const hashed = hash ? await this.#hasher.hash() : undefined;
    const { log } = this.#options;
    return inspect(this.state, log, this.links.meter, this.#meter.requests, hashed, this.#now());
  }

  close(): Promise<void> {
    this.#closed ??= this.#close();
    return this.#closed;
  }

  async #close(): Promise<void> {
    this.#pending.failAll(this.#shuttingDown());
    // A pause that ends this incarnation may do so before its first tick.
    this.#vitals.ticked(this.#now(), this.#ticks.everyMs);
    const quiet = [this.#hops, this.tracing, this.#loop, this.#ticks, this.#keepalive];
    const streams = [this.#heartbeats, this.links, this.#peers, this.#probes, this.watches];
    for (const part of [...quiet, ...streams]) part.close();
    for (const channel of this.#accepted) channel.close('this incarnation is over');
    this.#synced.unsubscribe();
    this.#changes.store();
    await Promise.all([this.#compaction.close(), this.#installer.close(), this.#scrubber.close()]);
    await this.#options.log.settled();
  }
}
