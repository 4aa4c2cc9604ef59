import { BehaviorSubject, type Observable, Subject, Subscription } from 'rxjs';
import { replacementReportedMs } from '../../api/status/life-problems.js';
import { equalBytes, toHex } from '../../base/bytes.js';
import { pause } from '../../base/clock.js';
import { isDamage, KeychainError } from '../../base/errors.js';
import { formatOfRecords } from '../../base/record-level.js';
import { version } from '../../base/version.js';
import { ClusterClock } from '../../chain/cluster-clock.js';
import { describeNode } from '../../chain/inspect.js';
import { nodeMetrics } from '../../chain/metrics.js';
import type { ServerFollower } from '../../chain/pipelines.js';
import type { NodeState } from '../../chain/protocol/state.js';
import { positionOf } from '../../chain/protocol/turn.js';
import type { NodeHandle, NodeOptions, Removal } from '../../chain/runtime.js';
import { startNode } from '../../chain/runtime.js';
import { nodeMethods } from '../../chain/service.js';
import { faultOfDamage } from '../../chain/store/open-store.js';
import { NodeMeter } from '../../chain/telemetry/meter.js';
import { Archiver } from '../../copy/archive/archiver.js';
import type { ArchiveUse } from '../../gen/keychaindb/v1/archive.js';
import { ChainService } from '../../gen/keychaindb/v1/chain.js';
import {
  type CoordinatorPush,
  CoordinatorService,
  type View,
} from '../../gen/keychaindb/v1/coordinator.js';
import type { LogPosition } from '../../gen/keychaindb/v1/kv.js';
import type { DescribeResponse } from '../../gen/keychaindb/v1/server.js';
import type { GetTraceRequest } from '../../gen/keychaindb/v1/telemetry.js';
import type { DataFolder } from '../../log/directory/data-folder.js';
import type { QuarantinedCopy } from '../../log/directory/set-aside.js';
import type { Store } from '../../log/open-log.js';
import { everyoneIn, memberOf, servesIn } from '../../model/view.js';
import type { Method } from '../../rpc/method.js';
import type { Span } from '../../telemetry/span.js';
import { describeEviction } from '../../telemetry/view-spans.js';
import type { NodeConfig, ServerConfig } from '../config.js';
import { type Host, stopTrustingCa, verbsOf } from '../host.js';
import type { KeyExchange } from '../key-exchange.js';
import type { Restart } from '../life.js';
import { type AcceptsCluster, keepAddresses, keepKey, ownCoordinators } from '../stored-cluster.js';
import type { StoreKeeper } from '../stores/keeper.js';
import { NodeStore } from '../stores/node-store.js';
import type { UpkeepStep } from '../stores/policy.js';
import { logNodeEvent } from './node-log-lines.js';

/** Milliseconds that a stopping node may take to leave the chain; then it ends anyway. */
const leaveMs = 2_000;
/** Further milliseconds for which it serves on while a spare joins in its place (V3). */
const handOverMs = 5_000;
/** Milliseconds for which the node still answers after it has left: it tells others that it stopped, and names the head. */
const answerOnMs = 200;

export interface NodePlan extends NodeConfig {
  readonly folder: DataFolder;
  /** host:port of the coordinators, as far as they are known now. */
  coordinators(): readonly string[];
  readonly accepts: AcceptsCluster;
  readonly keeper: StoreKeeper;
  readonly keys: Pick<KeyExchange, 'close'>;
  readonly life: NonNullable<NodeOptions['life']>;
  readonly memberId: NodeOptions['memberId'];
  restart(restart: Restart): void;
}

/** One chain node: one incarnation after the other, on one store. Until the first one runs, its methods answer NOT_SERVING. */
export class NodeRole {
  readonly id: string;
  readonly methods: readonly Method[];
  readonly store: NodeStore;
  readonly meter = new NodeMeter();
  /** Follows `isReady`. */
  readonly serving$ = new BehaviorSubject(false);
  /** Undefined while the node does not serve. The proxy of this server answers writes by it (R15). */
  readonly watermark$ = new BehaviorSubject<LogPosition | undefined>(undefined);
  /** As the notes of the directory have it, or get it. */
  hasUsers: boolean | undefined;
  readonly #plan: NodePlan;
  readonly #config: ServerConfig;
  readonly #host: Host;
  readonly #archiver: Archiver;
  #current: NodeHandle | undefined;
  #firstIncarnation: number | undefined;
  /** The warning about an empty directory is logged once, not by each incarnation. */
  #isStoreMissed = false;
  /** The present incarnation has caught up, and has synced the commits until then. */
  #hasSyncedCommits = false;
  #isStopping = false;
  #evictedEpoch = 0;
  readonly #clusterClock: ClusterClock;
  /** host:port of the coordinators, as they were announced last. The data directory has them, or gets them. */
  #announced: readonly string[];
  /** Resolves when this node is told to stop, and has left the chain if it should. */
  readonly #left: Promise<void>;
  #onLeft: (leaving: Promise<void> | undefined) => void = () => undefined;

  constructor(plan: NodePlan, config: ServerConfig, host: Host) {
    const { folder, settings } = plan;
    const { id, engine } = folder;
    const { clock } = host;
    const { metrics } = host.telemetry;
    this.id = id;
    this.#plan = plan;
    this.hasUsers = folder.notes.hasUsers;
    this.#announced = folder.contact?.coordinators ?? [];
    host.handshake.peers.expectCoordinators(this.#announced);
    this.#config = config;
    this.#host = host;
    this.#clusterClock = new ClusterClock(clock);
    this.#archiver = new Archiver(plan.archive, host);
    const user = {
      folder,
      keeper: plan.keeper,
      detectionMs: config.timing.detectionMs,
      state: () => this.#current?.state,
      ready$: this.serving$,
      admin: () => verbsOf(plan.coordinators(), host),
    };
    this.store = new NodeStore(user, host);
    this.#left = new Promise((resolve) => {
      this.#onLeft = resolve;
    });
    const now = (): number => clock.monotonic();
    nodeMetrics({ metrics, meter: this.meter, node: () => this.#current, now, engine });
    this.methods = nodeMethods(() => {
      if (this.#current !== undefined) return this.#current;
      throw new KeychainError('NOT_SERVING', `${id} is starting`);
    }, settings).concat(this.#archiver.methods);
  }

  /** The present incarnation; undefined before the first one. */
  get current(): NodeHandle | undefined {
    return this.#current;
  }

  /** Where the cluster has archived, as the store of this node remembers it. */
  archiveUse(): Promise<ArchiveUse | undefined> {
    return this.#archiver.use();
  }

  /** The newest view that the node has stored. */
  get view(): View | undefined {
    return this.#current?.state.seen;
  }

  get isServing(): boolean {
    const { active, self, removed } = this.#current?.state ?? {};
    return active !== undefined && self !== undefined && !removed && servesIn(active, self);
  }

  /** It serves in the chain, or is a spare that answers strong reads. */
  get isReady(): boolean {
    const state = this.#current?.state;
    return (
      this.isServing ||
      (state?.replica.isCurrent === true && isSpare(state) && this.#hasSyncedCommits)
    );
  }

  /** Makes the spans of a write from the records of the present incarnation. */
  readonly findSpans = async ({
    traceId,
    entry: id,
    request,
  }: GetTraceRequest): Promise<readonly Span[]> => {
    const trace = traceId.byteLength > 0 ? toHex(traceId) : undefined;
    return (await this.#current?.tracing.find({ traceId: trace, id, request })) ?? [];
  };

  describe(): Omit<DescribeResponse, 'clientUrls'> {
    const { engine, dir } = this.#plan.folder;
    const { clock, directories } = this.#host;
    const storeBytes = directories.storeBytes(dir);
    return describeNode({
      state: this.#current?.state,
      engine,
      versionBytes: this.#current?.versions.index.bytes,
      storeBytes,
      now: clock.monotonic(),
    });
  }

  /** Runs until `stop` is called, then closes the store. @param address host:port at which the others reach this node */
  async run(first: Store, address: string): Promise<void> {
    const { directories, clock, life$, fatal } = this.#host;
    const { folder } = this.#plan;
    const { id, dir } = folder;
    const { replacedAt: at = -Infinity } = folder.notes;
    if (clock.wall() - at < replacementReportedMs) life$.next({ type: 'DiskReplaced', dir, at });
    if (folder.notes.address !== address) await folder.storeNotes({ address });
    let gone = '';
    const stopWatching = directories.watch(dir, () => {
      gone = `the files of ${id} in ${dir} are deleted, or their disk is gone`;
      this.#current?.damaged(gone);
    });
    const upkeep = this.store.upkeep$.subscribe((step) => this.#yieldStore(step));
    let opened = first;
    let above = 0;
    while (!this.#isStopping) {
      const removal = await this.#runIncarnation(opened, address, above);
      if (removal === undefined) break;
      if (removal instanceof KeychainError) {
        await opened.log.release();
        opened = await this.store.repair(
          faultOfDamage(folder, { kind: 'gap', message: removal.message }),
        );
        continue;
      }
      // An open store can't be emptied without its files; the next start begins with a new one.
      if (gone !== '') {
        fatal(new KeychainError('CORRUPT', `${gone}: start ${id} again, and it resyncs`));
      }
      const { wipe, cause, why } = removal;
      life$.next({ type: 'IncarnationEnded', wipe, cause, why });
      above = removal.above;
      if (!wipe || this.#current === undefined) continue;
      await opened.log.release();
      opened = await this.store.replace(removal, this.#current.state);
    }
    stopWatching();
    upkeep.unsubscribe();
    await opened.log.close();
  }

  /** Ends `run`. `leaves`: the node first tells the coordinators that it leaves the chain. */
  stop(leaves: boolean): void {
    this.#isStopping = true;
    this.#onLeft(leaves ? this.#leaveChain() : undefined);
  }

  /** Ends the use of the store for a step that replaces it. */
  #yieldStore(step: UpkeepStep): void {
    if (step.type === 'discardOutdated')
      this.#current?.discardOutdated(
        'outdated data fills the disk, and a serving member has checked its own store',
      );
    if (step.type === 'restoreCopy') this.#plan.restart({ type: 'copyRestored', copy: step.copy });
  }

  /** Call this when the store is closed. A source may have come back while the roles stopped. */
  async restore(copy: QuarantinedCopy): Promise<void> {
    const { folder, keeper } = this.#plan;
    if (this.store.hasFallback) await keeper.restore(folder.dir, copy);
  }

  /**
   * Runs one incarnation until it is out of the chain. Returns undefined if the node stops, and an error if its store lacks records.
   * @param above the new incarnation gets a higher number than this one
   */
  async #runIncarnation(
    opened: Store,
    address: string,
    above: number,
  ): Promise<Removal | KeychainError | undefined> {
    const { folder, zone } = this.#plan;
    const incarnation = await folder.nextIncarnation(this.#host.clock.wall(), above);
    this.#firstIncarnation ??= incarnation;
    const { id, storeId } = folder;
    const [nonce, process] = [this.#host.random.bytes(8), this.#firstIncarnation];
    const identity = { id, storeId, nonce, address, incarnation, process, zone };
    const started = await this.#host.observer?.nodeStarts(opened);
    const released$ = new Subject<void>();
    const options = { ...this.#optionsOf(identity, opened), server: this.#follower(released$) };
    const handle = await startNode(options).catch((error: unknown) => {
      if (!isDamage(error)) throw error;
      return KeychainError.from(error);
    });
    if (handle instanceof KeychainError) return handle;
    this.#current = handle;
    this.#hasSyncedCommits = false;
    started?.(handle);
    this.#archiver.follow(handle, opened);
    const following = new Subscription(() => released$.next());
    following.add(keepAddresses(folder, this.#host));
    following.add(keepKey(folder, this.#host));
    this.#closeIfNeeded(handle.state);
    const removal = await Promise.race([handle.removed, this.#left]);
    this.serving$.next(false);
    this.watermark$.next(undefined);
    // A removed node goes on answering until the process has left the chain, so that others learn from it that it stopped.
    if (this.#isStopping) await this.#left;
    following.unsubscribe();
    await this.#archiver.release({ flushes: this.#isStopping });
    await handle.close();
    return removal === undefined || this.#isStopping ? undefined : removal;
  }

  /** K1. */
  #closeIfNeeded({ ledger, seen }: NodeState): void {
    const { needsKey, keys, folder } = this.#plan;
    const { enabled: hasUsers } = ledger.committedUsers;
    if ((needsKey || hasUsers) && seen !== undefined) keys.close();
    if (hasUsers === this.hasUsers) return;
    this.hasUsers = hasUsers;
    // A process that must exit stores the note first, so that its next start opens no port.
    const noted = folder.storeNotes({ hasUsers });
    noted.then(() => hasUsers && stopTrustingCa(this.#host)).catch(this.#host.fatal);
  }

  #optionsOf(identity: NodeOptions['identity'], { log, records }: Store): NodeOptions {
    const { clock, random, usage, health, network, handshake, telemetry, fatal } = this.#host;
    const { timing, recordLevel } = this.#config;
    const { accepts, folder, dataDir: _, ...tuning } = this.#plan;
    const dialer = ownCoordinators(
      network.dialer(CoordinatorService.heartbeat),
      accepts,
      ({ view }) => view,
      (push) => {
        this.#storeContact(push);
        this.#logEviction(push);
      },
    );
    return {
      ...tuning,
      version: version(),
      engineName: folder.engine.name,
      identity,
      chainId: 1,
      clock,
      random,
      usage,
      health,
      reserveHeap: this.#host.reserveHeap,
      archiveVitals: this.#archiver.vitals,
      clusterClock: this.#clusterClock,
      timing,
      log,
      records,
      recordLevel,
      peers: network.dialer(ChainService.peer),
      probes: network.dialer(ChainService.probe),
      links: network.dialer(ChainService.follow),
      coordinators: { addresses: tuning.coordinators, dialer },
      isOwnCluster: (clusterId) => handshake.cluster.is(clusterId),
      ownClusterId: () => handshake.cluster.id,
      fatal,
      notice: (text) => {
        if (text !== '') telemetry.log.warn(text);
      },
      storeBytes: sizeOfStore(this.#host, this.#plan.folder.dir),
      telemetry: {
        meter: this.meter,
        sink: telemetry.traces,
        ratio: telemetry.sampler.ratio,
        originMs: () => telemetry.wall.origin(),
        contentBytes: telemetry.contentBytes,
      },
    };
  }

  get announced(): readonly string[] {
    return this.#announced;
  }

  /** Each coordinator sends the cause, and does so again to each incarnation. */
  #logEviction({ eviction }: CoordinatorPush): void {
    if (eviction === undefined || eviction.epoch <= this.#evictedEpoch) return;
    const { epoch, cause } = eviction;
    this.#evictedEpoch = epoch;
    this.#host.telemetry.log.info(
      { epoch, cause },
      `in epoch ${epoch} it was ${describeEviction(eviction)}`,
    );
  }

  /** The coordinators that the flags name may all be retired by the next start. */
  #storeContact({ view, coordinators }: CoordinatorPush): void {
    if (view === undefined || coordinators.length === 0 || this.#isStopping) return;
    const isOld = view.epoch < (this.#current?.view?.epoch ?? 0);
    if (isOld || coordinators.join() === this.#announced.join()) return;
    this.#announced = coordinators;
    this.#host.handshake.peers.expectCoordinators(coordinators);
    const contact = { clusterId: toHex(view.clusterId), coordinators };
    this.#plan.folder.storeContact(contact).catch(this.#host.fatal);
  }

  /** Logs the changes of the chain, and adapts the directory and the health of the node to them. */
  #follower(released$: Observable<void>): ServerFollower {
    return {
      released$,
      readinessChanged: ({ type }) => {
        this.serving$.next(this.isReady);
        if (type === 'Activated') this.#archiver.tick();
        if (type === 'ReplicaCaughtUp' || (type === 'Activated' && this.isServing))
          void this.#syncCommits();
        // A full member stops following when it joins.
        if (type === 'ReplicaFellBehind' && this.#current && isSpare(this.#current.state))
          this.#host.telemetry.log.warn('this replica is behind: members answer its reads');
      },
      viewSeen: (view, { self }) => this.#viewSeen(view, self),
      log: (event, state) => logNodeEvent(event, state, this.#host.telemetry.log),
      advanced: (state) => {
        this.#closeIfNeeded(state);
        const { watermark } = state.ledger;
        this.watermark$.next(this.isServing ? positionOf(state, watermark) : undefined);
      },
    };
  }

  /** Commits are stored with a delay. After a kill in that time, a node that has just caught up would refuse local reads. */
  async #syncCommits(): Promise<void> {
    const handle = this.#current;
    if (this.#hasSyncedCommits) return;
    await handle?.syncCommits();
    if (handle !== this.#current || this.#isStopping) return;
    this.#hasSyncedCommits = true;
    this.serving$.next(this.isReady);
  }

  #viewSeen(view: View, { id, storeId }: NodeState['self']): void {
    const { members, others, records } = view;
    const { folder } = this.#plan;
    const nodes = [...members, ...others];
    this.#host.handshake.peers.expect(nodes);
    this.#host.handshake.peers.know(view);
    const known = nodes.filter((m) => m.id === id && m.incarnation > 0);
    if (
      folder.isNew &&
      !this.#isStoreMissed &&
      known.some((m) => !equalBytes(m.storeId, storeId))
    ) {
      this.#isStoreMissed = true;
      const at = Math.floor(this.#host.clock.wall());
      this.#host.life$.next({ type: 'DiskReplaced', dir: folder.dir, at });
      folder.storeNotes({ replacedAt: at }).catch(this.#host.fatal);
    }
    folder.raiseFormat(formatOfRecords(records)).catch(this.#host.fatal);
  }

  /** R16: if a node says that it leaves, the chain goes on at once; otherwise the chain would wait for a read lease. */
  async #leaveChain(): Promise<void> {
    const handle = this.#current;
    const member = () => handle?.state.seen && memberOf(handle.state.seen, handle.state.self);
    if (handle === undefined || member() === undefined) return;
    const { clock, telemetry } = this.#host;
    const verbs = verbsOf(this.#plan.coordinators(), this.#host);
    const drain = async (timeoutMs: number): Promise<void> => {
      const deadline = clock.monotonic() + timeoutMs;
      await verbs.drainMember({ id: this.id, expectedEpoch: 0 }, timeoutMs);
      await Promise.race([handle.removed, pause(clock, Math.max(0, deadline - clock.monotonic()))]);
    };
    try {
      await drain(leaveMs).catch((error: unknown) => {
        if (member()?.leaving !== true) throw error;
        return drain(handOverMs);
      });
      await pause(clock, answerOnMs);
    } catch (error) {
      const { message } = KeychainError.from(error);
      telemetry.log.warn(`${this.id} ends without having left the chain: ${message}`);
    }
  }
}

function isSpare({ seen, self }: NodeState): boolean {
  return seen !== undefined && everyoneIn(seen).some(({ id, spare }) => id === self.id && spare);
}

/** Milliseconds for which the size of a store is not read again: that takes a system call for each file. */
const storeSizeMs = 5_000;

function sizeOfStore(
  { clock, directories }: Pick<Host, 'clock' | 'directories'>,
  dir: string,
): () => number | undefined {
  let readAt = Number.NEGATIVE_INFINITY;
  let bytes: number | undefined;
  return () => {
    if (clock.monotonic() - readAt < storeSizeMs) return bytes;
    readAt = clock.monotonic();
    try {
      bytes = directories.storeBytes(dir);
    } catch {
      // Without a free file descriptor the size is unknown, and the heartbeat still goes out.
      bytes = undefined;
    }
    return bytes;
  };
}
