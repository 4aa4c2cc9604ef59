import type { Observable, Subscription } from 'rxjs';
import { noBytes } from '../base/bytes.js';
import type { Clock } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import { objectCacheBytesDefault } from '../base/limits.js';
import { recordLevelKnown } from '../base/record-level.js';
import { whyNotCertified } from '../data/login.js';
import { validateOperation } from '../data/validate.js';
import { Loop } from '../flow/loop.js';
import type { Subscribers } from '../flow/subscribers.js';
import type { InspectResponse, PeerMessage } from '../gen/keychaindb/v1/chain.js';
import type { CoordinatorPush, NodeHeartbeat, View } from '../gen/keychaindb/v1/coordinator.js';
import type { Operation, OperationResult } from '../gen/keychaindb/v1/kv.js';
import { type DurableBatch, type EventLog, origin } from '../log/event-log.js';
import type { ChannelHandler } from '../wire/channel.js';
import { emptyMessages } from '../wire/empty-messages.js';
import { LinkWatch } from '../wire/link-watch.js';
import { AcceptedStreams } from './accepted-streams.js';
import { inspect } from './inspect.js';
import type { NodeHandle, NodeOptions, Removal } from './node.js';
import { type Followers, nodePipelines } from './pipelines.js';
import { comparePaceDefault } from './protocol/comparison.js';
import { haveParted, step } from './protocol/core.js';
import type { ChainEvent } from './protocol/events.js';
import type { ChainEffect, ChainInput } from './protocol/inputs.js';
import type { Token } from './protocol/messages.js';
import { heartbeatOf } from './protocol/report.js';
import { spaceReport } from './protocol/space.js';
import type { Remembered } from './protocol/start.js';
import type { NodeState } from './protocol/state.js';
import { mayPeerShow } from './protocol/views.js';
import { type Queue, queuesOf } from './queues.js';
import { acceptOperationStreams } from './requests/operation-streams.js';
import { PendingOperations } from './requests/pending-operations.js';
import { Requests, type RequestsOptions, type Taken, ticketsOf } from './requests/requests.js';
import { StateReads } from './requests/state-reads.js';
import { WriteAnswers } from './requests/write-answers.js';
import { stateAtStart } from './state-at-start.js';
import { Compaction, type CompactionOptions, compactionDefault } from './store/compaction.js';
import { Installer } from './store/install.js';
import { CommitChanges, NodeLog, SeenViews } from './store/node-log.js';
import { remember } from './store/node-store.js';
import { StoreHasher } from './store/state-hash.js';
import { StateScan } from './store/state-scan.js';
import { StoredState } from './store/stored-state.js';
import { VersionStore } from './store/version-store.js';
import { Links } from './streams/chain-streams.js';
import type { ForwardMeter } from './streams/forwarder.js';
import { Heartbeats } from './streams/heartbeats.js';
import { Peers } from './streams/peers.js';
import { Hops } from './telemetry/hops.js';
import { NodeMeter } from './telemetry/meter.js';
import { NodeTracing } from './telemetry/tracing.js';
import { Ticks } from './ticks.js';
import { needsProbes, Vitals } from './vitals.js';
import { Watches } from './watches/watches.js';

/** Starts a chain node on its log. Throws KeychainError CORRUPT if records of the store are missing. */
export async function startNode(options: NodeOptions): Promise<NodeHandle> {
  const { log, objectCacheBytes: cacheBytes = objectCacheBytesDefault } = options;
  const remembered = await remember(log);
  const watermark = remembered.ledger?.watermark ?? origin;
  const versions = new VersionStore(log, { cacheBytes, leafKeys: options.indexLeafKeys });
  const damage = await versions.open(watermark.index);
  const node = new NodeRuntime(options, remembered, versions);
  if (damage !== undefined) node.damaged(damage);
  return node;
}

/** One chain node: the loop of its core, and the parts that store events and perform effects. */
class NodeRuntime implements NodeHandle {
  readonly state: NodeState;
  readonly #options: NodeOptions;
  readonly #clock: Clock;
  readonly #log: EventLog;
  readonly #loop: Loop<ChainInput, ChainEvent, ChainEffect>;
  readonly #vitals: Vitals;
  readonly #versions: VersionStore;
  readonly #changes: CommitChanges;
  readonly #pending: PendingOperations;
  readonly #writeAnswers: WriteAnswers;
  readonly #tickets: RequestsOptions['tickets'];
  readonly #requests: Requests;
  readonly #states: StateReads;
  readonly watches: Watches;
  readonly #watch: LinkWatch;
  readonly #peers: Peers;
  readonly #links: Links;
  readonly #scan: StateScan;
  readonly #heartbeats: Heartbeats;
  readonly #compaction: Compaction;
  readonly #installer: Installer;
  readonly #hops: Hops;
  readonly #hasher: StoreHasher;
  readonly #views: SeenViews;
  readonly tracing: NodeTracing;
  readonly meter: NodeMeter;
  readonly #synced: Subscription;
  readonly #ticks: Ticks;
  readonly #accepted = new AcceptedStreams();
  readonly removed: Promise<Removal>;
  #onRemoved: (removal: Removal) => void = () => undefined;
  #closed: Promise<void> | undefined;
  readonly acceptPeer: NodeHandle['acceptPeer'];
  readonly acceptFollow: NodeHandle['acceptFollow'];
  readonly acceptOperations: NodeHandle['acceptOperations'];
  readonly acceptWatch: NodeHandle['acceptWatch'];

  constructor(options: NodeOptions, remembered: Remembered, versions: VersionStore) {
    const { identity, chainId, clock, log, timing } = options;
    const compaction = { ...compactionDefault, ...options.compaction };
    this.#options = options;
    this.#clock = clock;
    this.#log = log;
    this.state = stateAtStart(options, remembered, compaction.bounds);
    this.removed = new Promise((resolve) => {
      this.#onRemoved = resolve;
    });
    const give = (input: ChainInput): void => this.#loop.give(input);
    this.#versions = versions;
    this.#changes = new CommitChanges(log, versions);
    const stored = (): Promise<void> => this.#changes.stored();
    this.#hasher = new StoreHasher(log, versions, stored);
    this.#views = new SeenViews(this.state, log, (view) =>
      give({ type: 'ViewPersisted', view, now: clock.monotonic() }),
    );
    const telemetry = options.telemetry ?? { meter: new NodeMeter() };
    this.meter = telemetry.meter;
    this.meter.incarnations += 1;
    this.#vitals = new Vitals(options, this.meter.pauses);
    this.#hops = new Hops((slot, block, cut) => this.tracing.passed(slot, block, cut));
    this.tracing = new NodeTracing(this.state, log, clock, telemetry, this.#hops);
    this.#pending = new PendingOperations(identity.id, chainId, (answered, result) =>
      this.tracing.answered(answered, result),
    );
    this.#tickets = ticketsOf(this.state, clock, options.tokenTtlMs);
    this.#states = this.#newStateReads();
    this.watches = this.#newWatches();
    this.#writeAnswers = new WriteAnswers(this.#pending, this.#states.past, this.state.limits);
    this.#requests = this.#newRequests();
    const { heartbeatMs, detectionMs } = timing;
    const watch = new LinkWatch({ clock, everyMs: heartbeatMs, silenceMs: detectionMs });
    this.#watch = watch;
    this.#peers = new Peers(watch.dialer(options.peers, emptyMessages.peer));
    this.#links = this.#newLinks(compaction);
    const failed = (error: unknown): void => this.#compactionFailed(error);
    const parts = { state: this.state, log, versions, clock, stored, give, failed };
    this.#compaction = new Compaction(parts, compaction);
    this.#installer = this.#newInstaller();
    this.#scan = this.#newScan();
    this.#loop = this.#newLoop();
    this.#loop.follow(nodePipelines(this.#loop, this.#followers()));
    this.acceptPeer = this.#accepted.acceptor(
      watch.acceptor(() => this.#peer(), emptyMessages.peer),
    );
    this.acceptFollow = this.#accepted.acceptor(
      watch.acceptor((channel) => this.#links.accept(channel), emptyMessages.follow),
    );
    this.acceptOperations = this.#accepted.acceptor((channel) => {
      const { isWithinProcess = false, isOfProxy = false } = channel;
      const accept = acceptOperationStreams(
        () => this.view,
        (operations, answer) => this.#execute(operations, answer, isWithinProcess || isOfProxy),
        clock,
      );
      return accept(channel);
    });
    this.acceptWatch = this.#accepted.acceptor(this.watches.accept);
    this.#synced = log.durable$.subscribe((batch) => this.#onSynced(batch));
    this.#heartbeats = this.#newHeartbeats();
    this.#ticks = new Ticks(this.state, clock, () => this.#tick());
  }

  #onSynced({ blocks, synced }: DurableBatch): void {
    this.#vitals.synced();
    this.#loop.give({
      type: 'LogSynced',
      through: synced,
      // A block that was cut while its batch was under way isn't in the log any more.
      blocks: blocks.filter((block) => block.end.index <= this.#log.last.index),
      now: this.#clock.monotonic(),
    });
  }

  #newStateReads(): StateReads {
    const { clock } = this.#options;
    return new StateReads({
      state: this.state,
      versions: this.#versions,
      pending: this.#pending,
      give: (input) => this.#loop.give(input),
      now: () => clock.monotonic(),
      wall: () => clock.wall(),
      tokenTtlMs: this.#tickets.ttlMs,
    });
  }

  #newWatches(): Watches {
    const { log, clock } = this.#options;
    const { state, tracing: traces } = this;
    const damaged = (what: string): void => this.damaged(what);
    return new Watches({
      state,
      log,
      history: this.#versions,
      clock,
      damaged,
      traces,
      tickets: this.#tickets,
      give: (input) => this.#loop.give(input),
    });
  }

  #newRequests(): Requests {
    const options: RequestsOptions = {
      ...this.#options,
      tickets: this.#tickets,
      takeState: (read) => this.#states.take(read),
    };
    const give = (input: ChainInput): void => this.#giveRequests(input);
    return new Requests(this.state, this.#versions, this.#pending, this.#clock, options, give);
  }

  #newLinks({ share: catchUpShare, chunkBytes }: CompactionOptions): Links {
    const { log, links, clock, notice } = this.#options;
    const dialer = this.#watch.dialer(links, emptyMessages.follow);
    const give = (input: ChainInput): void => this.#loop.give(input);
    return new Links(this.state, log, dialer, clock, give, this.#hops, {
      catchUpShare,
      snapshots: { versions: this.#versions, chunkBytes },
      ...(notice === undefined ? undefined : { notice }),
    });
  }

  #newScan(): StateScan {
    const { log, clock, compare = comparePaceDefault } = this.#options;
    const committed = {
      watermark: () => this.state.ledger.watermark,
      state: () => new StoredState(this.#versions, this.state.ledger.committedRevision),
      stored: () => this.#changes.stored(),
    };
    return new StateScan(log, clock, compare, committed, (input) => this.#loop.give(input));
  }

  #newHeartbeats(): Heartbeats {
    const { coordinators, clock, timing } = this.#options;
    return new Heartbeats(
      coordinators.addresses,
      this.#watch.dialer(coordinators.dialer, emptyMessages.heartbeat),
      clock,
      timing.heartbeatMs,
      (lateMs) => this.#heartbeat(lateMs),
      (push) => this.#pushed(push),
    );
  }

  #newLoop(): Loop<ChainInput, ChainEvent, ChainEffect> {
    const { state } = this;
    return new Loop({
      step: (input) => step(state, this.#requests.current(input), this.#changes),
      log: new NodeLog(state, this.#log),
      effects: this.#effects(),
      turned: (input) => {
        this.#requests.turned(input);
        this.#ticks.turned(input);
      },
      fatal: (error) => {
        // The changes may be half of a step.
        this.#changes.forgetAll();
        this.#options.fatal(error);
      },
    });
  }

  #followers(): Followers {
    return {
      state: this.state,
      clock: this.#clock,
      log: this.#log,
      changes: this.#changes,
      watches: this.watches,
      links: this.#links,
      peers: this.#peers,
      compaction: this.#compaction,
      installer: this.#installer,
      hops: this.#hops,
      tracing: this.tracing,
      vitals: this.#vitals,
      storeSoon: () => this.#storeSoon(),
    };
  }

  /** The acknowledgment leaves first. Otherwise the members would store one after the other, while clients wait (decision 63). */
  #storeSoon(): void {
    const clock = this.#clock;
    clock.soon(() => this.#loop.guarded(() => this.#changes.look(clock.monotonic())));
  }

  /** Notices a suspension of the machine before a read is decided: the next tick may come too late for that. */
  #giveRequests(input: ChainInput): void {
    const { lastTick } = this.state;
    const isRead = input.type === 'ReadsReceived' || input.type === 'LeasesAsked';
    if (isRead && lastTick !== undefined) {
      const reading = { now: this.#clock.monotonic(), wall: this.#clock.wall() };
      if (haveParted(lastTick, reading)) this.#loop.give({ type: 'Ticked', ...reading });
    }
    this.#loop.give(input);
  }

  #effects(): Subscribers<ChainEffect> {
    const tailAnswered = (token: Token): void =>
      this.#pending.tailAnswered(token, this.#clock.monotonic());
    return {
      ...this.#links.effects,
      ...this.#scan.effects,
      say: ({ to, message }) => this.#peers.say(to.address, message),
      answerRead: ({ token, answer }) => {
        if (answer.type === 'value' && answer.askedTail) tailAnswered(token);
        this.#requests.answerRead(token, answer);
        if (answer.type === 'refused') this.#states.forget(token);
      },
      answerWrite: ({ token, answer }) => this.#writeAnswers.answer(token, answer),
      readAgain: ({ read }) => {
        if (read.askedTail === true) tailAnswered(read.token);
        this.#requests.read([read]);
      },
      releaseReads: () => {
        this.#requests.release();
        this.watches.release();
      },
      showLeases: ({ token, read, leases, keys, epoch, watermark }) => {
        // A head that renews leases has committed every acknowledged write (R26).
        const revision = read.renews ? this.state.ledger.committedRevision : undefined;
        const served = this.#pending.served({ epoch, watermark, revision }, false);
        this.#pending.answerState(token, read.answer(leases, keys, served));
      },
      showState: (shown) => void this.#states.show(shown),
      beat: () => this.#heartbeats.now(),
      storeChunk: ({ dial, chunk }) => this.#installer.store(dial, chunk),
      completeInstall: ({ dial }) => this.#installer.complete(dial),
      stop: ({ wipe, why }) => this.#over({ wipe, why, above: 0 }),
    };
  }

  #compactionFailed(error: unknown): void {
    const { reason, message: what } = KeychainError.from(error);
    this.#options.notice?.(`the log can't be made shorter: ${what}`);
    if (reason === 'CORRUPT') this.damaged(what);
  }

  #newInstaller(): Installer {
    return new Installer({
      log: this.#log,
      forget: () => this.#changes.forgetAll(),
      give: (input) => this.#loop.give(input),
      now: () => this.#clock.monotonic(),
      versions: this.#versions,
      failed: (why) => this.#over({ wipe: true, why, above: 0 }),
    });
  }

  get view(): View | undefined {
    return this.state.seen;
  }

  get linkMeter(): Readonly<ForwardMeter> {
    return this.#links.meter;
  }

  get objectCache(): VersionStore {
    return this.#versions;
  }

  get dataBytes(): NodeHandle['dataBytes'] {
    const { bytes: kept, live } = this.#versions.index;
    return { kept, live: live.bytes };
  }

  reclaim(): Promise<void> {
    return this.#compaction.reclaim();
  }

  get queues(): readonly Queue[] {
    return queuesOf(this.state, this.#requests, this.#links.windowBytes, this.watches.count);
  }

  get events$(): Observable<ChainEvent> {
    return this.#loop.events$;
  }

  damaged(what: string): void {
    this.#loop.give({ type: 'DamageFound', what, now: this.#clock.monotonic() });
  }

  /** A store that holds a part of a snapshot is of no use to the next incarnation (R17). */
  #over(removal: Removal): void {
    this.#onRemoved({ ...removal, wipe: removal.wipe || this.state.incomplete });
  }

  #tick(): void {
    const now = this.#clock.monotonic();
    this.#vitals.ticked(now);
    if (needsProbes(this.state)) this.#vitals.probe();
    this.#changes.look(now);
    const { bytes: dataBytes, pastVersions } = this.#versions.index;
    const space = { disk: this.#log.space(), dataBytes, pastVersions };
    this.#loop.give({ type: 'Ticked', now, wall: this.#clock.wall(), space });
    const uses = this.#tickets.report(now);
    if (uses.length > 0) this.#loop.give({ type: 'TokensUsed', uses, now });
    this.#pending.expire(now);
    this.#states.expire(now);
    this.watches.look();
    this.#compaction.look();
  }

  #peer(): ChannelHandler<PeerMessage> {
    return {
      message: (message) => {
        if (message.message?.$case !== 'view') {
          this.#loop.give({ type: 'PeerSaid', message, now: this.#clock.monotonic() });
          return;
        }
        const view = message.message.value;
        if (mayPeerShow(this.state.seen, view)) this.#showView(view);
      },
      closed: () => undefined,
    };
  }

  #pushed(push: CoordinatorPush): void {
    if (push.notice !== '') this.#options.notice?.(push.notice);
    if (push.view !== undefined) this.#showView(push.view);
    if (push.gone) {
      const why = 'the coordinators have given this incarnation up';
      const removal = { wipe: false, why, above: push.newestIncarnation };
      // A view that is on its way to the disk comes first: it may say that the store is to be emptied (R18).
      void this.#log.settled().then(() => this.#over(removal));
    }
  }

  #showView(view: View): void {
    this.#loop.guarded(() => this.#views.show(view));
  }

  #heartbeat(lateMs: number): NodeHeartbeat {
    const clusterId = this.state.seen?.clusterId ?? noBytes;
    const now = this.#clock.monotonic();
    const { join, spare, version = '', records = recordLevelKnown } = this.#options;
    const stuckMs = Math.max(this.#vitals.stuckMs, this.#links.faultMs(now));
    const beat = heartbeatOf(this.state, join, clusterId, now, stuckMs, lateMs);
    const install = this.state.up?.install;
    const transferShare = install && install.stored / install.chunks;
    const vitals = { ...this.#vitals.report(now), ...spaceReport(this.state), transferShare };
    return { ...beat, spare, version, records, vitals };
  }

  execute(operation: Operation): Promise<OperationResult> {
    return new Promise((resolve) => this.#execute([operation], resolve, false));
  }

  /** Operations that came together; each gets its own answer. */
  #execute(
    operations: readonly Operation[],
    answer: (result: OperationResult) => void,
    isOfProxy: boolean,
  ): void {
    const now = this.#clock.monotonic();
    const taken: Taken[] = [];
    for (const operation of operations) {
      const token = this.#pending.add(operation, now, answer);
      const wrong = this.#loop.isClosed
        ? new KeychainError('SHUTTING_DOWN', `${this.state.self.id} is shutting down`)
        : (validateOperation(operation, this.#options.limits) ??
          (isOfProxy ? undefined : whyNotCertified(operation)));
      if (wrong !== undefined) this.#pending.fail(token, wrong);
      else taken.push({ token, operation });
    }
    this.#requests.take(taken, now);
  }

  async inspect(hash: boolean): Promise<InspectResponse> {
    const hashed = hash ? await this.#hasher.hash() : undefined;
    const now = this.#clock.monotonic();
    return inspect(this.state, this.#log, this.#links.meter, this.meter.requests, hashed, now);
  }

  close(): Promise<void> {
    this.#closed ??= this.#close();
    return this.#closed;
  }

  async #close(): Promise<void> {
    this.#pending.failAll(
      new KeychainError('SHUTTING_DOWN', `${this.state.self.id} is shutting down`),
    );
    // A pause that ends this incarnation may do so before its first tick.
    this.#vitals.ticked(this.#clock.monotonic());
    this.#hops.close();
    this.tracing.close();
    this.#loop.close();
    this.#ticks.close();
    this.#watch.close();
    this.#heartbeats.close();
    this.#links.close();
    this.#peers.close();
    this.watches.close();
    this.#accepted.close();
    this.#synced.unsubscribe();
    this.#changes.store();
    await Promise.all([this.#compaction.close(), this.#installer.close()]);
    await this.#log.settled();
  }
}
