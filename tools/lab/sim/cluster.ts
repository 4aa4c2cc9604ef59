import { of } from 'rxjs';
import { KeychainError } from '../../../src/base/errors.js';
import { type Timing, timingDefault } from '../../../src/base/timing.js';
import type { NodeHandle, NodeOptions } from '../../../src/chain/node.js';
import { type ComparePace, comparePaceDefault } from '../../../src/chain/protocol/comparison.js';
import type { ChainEvent } from '../../../src/chain/protocol/events.js';
import { logBoundsDefault } from '../../../src/chain/protocol/limits.js';
import { startNode } from '../../../src/chain/runtime.js';
import type { CompactionOptions } from '../../../src/chain/store/compaction.js';
import { emptyStore, openStore } from '../../../src/chain/store/open-store.js';
import { RegistryMachine } from '../../../src/coordinator/registry-machine.js';
import { startCoordinator } from '../../../src/coordinator/runtime.js';
import type { View } from '../../../src/gen/keychaindb/v1/coordinator.js';
import type { WatchRequest, WatchResponse } from '../../../src/gen/keychaindb/v1/kv.js';
import { DataFolder, type FolderKind } from '../../../src/log/data-folder.js';
import type { EventLog, LogBlock } from '../../../src/log/event-log.js';
import { MemoryEngine, type MemoryEngineOptions } from '../../../src/log/memory-engine.js';
import { openLog } from '../../../src/log/open-log.js';
import { startProxy } from '../../../src/proxy/runtime.js';
import { ProxyWatches } from '../../../src/proxy/watches.js';
import { type RaftHandle, startRaft } from '../../../src/raft/runtime.js';
import type { Acceptor } from '../../../src/wire/channel.js';
import { check } from '../base/check.js';
import type { SeededRandom } from '../base/seeded-random.js';
import { Answers } from './answers.js';
import { Coverage } from './coverage.js';
import { Ghost } from './ghost.js';
import { Network } from './network.js';
import { addressOf, type Place, type PlaceKind } from './place.js';
import { SimProcess } from './process.js';
import { Programs } from './programs.js';
import { RaftWatch } from './raft-watch.js';
import { Schedule } from './schedule.js';
import { slowReaders } from './slow-reader.js';
import { Spans } from './spans.js';

export interface ClusterOptions {
  readonly coordinators: number;
  readonly nodes: number;
  readonly proxies: number;
  readonly random: SeededRandom;
  /** Drawn by chance if absent. */
  readonly timing?: Timing;
  /** Disks report syncs that they don't do: a defect that the checks must catch. */
  readonly ignoreSync?: boolean;
  /** Clocks run wrong by up to this part, even beyond the bound that the processes know. */
  readonly drift?: number;
  readonly trace?: (line: string) => void;
  /** For nodes. Drawn by chance if absent, small in most runs, so that logs lose their beginnings. */
  readonly compaction?: CompactionOptions;
  /** Milliseconds between two comparisons of the nodes' states. */
  readonly compareMs?: number;
  /** Milliseconds of silence after which nodes forget the requests of a client; absent: longer than a run. */
  readonly sessionSilenceMs?: number | undefined;
  /** Clients have their operations traced. */
  readonly isTraced?: boolean;
}

/** Number of disks, copied after crashes, that are checked at the end of the run. */
const remainsMax = 10;

/** The default, a nervous timing, and one with read leases that outlast its detection. */
const timings: readonly Timing[] = [
  timingDefault,
  timingDefault,
  { ...timingDefault, heartbeatMs: 50, detectionMs: 250 },
  { ...timingDefault, readLeaseMs: 1_000 },
];

const limits = { keyBytesMax: 64, valueBytesMax: 1_024, namedDeletionsMax: 1 };

/** A whole cluster with its real cores and shells; only network, disks, clocks and chance are simulated. */
export class SimCluster {
  readonly schedule = new Schedule();
  readonly network: Network;
  /** Copies of whole disks as crashes left them. */
  readonly remains: { readonly id: string; readonly disk: MemoryEngine }[] = [];
  readonly coverage = new Coverage();
  readonly ghost = new Ghost(this.coverage);
  readonly raftWatch = new RaftWatch();
  /** Small in most runs, so that logs lose their beginnings. */
  readonly #raftLimits: { readonly snapshotEntries: number; readonly keptEntries: number };
  readonly #compaction: CompactionOptions;
  readonly answers = new Answers(this.schedule);
  readonly spans: Spans;
  readonly #programs: Programs;
  readonly places: readonly Place[];
  readonly timing: Timing;
  readonly random: SeededRandom;
  readonly #trace: (line: string) => void;
  readonly #compare: ComparePace;
  readonly #sessionSilence: { readonly sessionSilenceMs?: number };
  readonly #ignoreSync: boolean;
  /** Clocks run wrong by up to this part. */
  readonly drift: number;
  readonly #usurped: SimProcess[] = [];
  /** The error that ended a process; the first one ends the run. */
  failure: unknown;

  constructor(options: ClusterOptions) {
    this.random = options.random;
    this.timing = options.timing ?? this.random.pick(timings);
    this.#trace = options.trace ?? (() => undefined);
    this.spans = new Spans(options.isTraced ?? false, this.coverage);
    const { sessionSilenceMs } = options;
    this.#sessionSilence = sessionSilenceMs === undefined ? {} : { sessionSilenceMs };
    this.#ignoreSync = options.ignoreSync ?? false;
    const { compareMs = comparePaceDefault.intervalMs } = options;
    const records = compareMs < comparePaceDefault.intervalMs ? 2 : comparePaceDefault.records;
    this.#compare = { ...comparePaceDefault, intervalMs: compareMs, records, share: 0.2 };
    this.drift = options.drift ?? this.timing.drift * 0.99;
    this.#programs = new Programs(this.random.fork(), this.coverage);
    this.network = new Network(this.schedule, this.random.fork());
    this.#raftLimits = {
      snapshotEntries: this.random.pick([5, 20, 4_096]),
      keptEntries: this.random.int(6),
    };
    this.#compaction = options.compaction ?? {
      bounds: { ...logBoundsDefault, entriesMax: this.random.pick([4, 12, 60, 4_096]) },
      share: this.random.pick([0.05, 0.5, 1]),
      chunkBytes: this.random.pick([1, 200, 100_000]),
    };
    const count = (kind: PlaceKind, n: number): Place[] =>
      Array.from({ length: n }, (_, i) => ({
        kind,
        id: `${kind}-${i + 1}`,
        disk: undefined,
        process: undefined,
        endedAt: 0,
        stalledUntil: 0,
      }));
    this.places = [
      ...count('coordinator', options.coordinators),
      ...count('node', options.nodes),
      ...count('proxy', options.proxies),
    ];
  }

  of(kind: PlaceKind): readonly Place[] {
    return this.places.filter((place) => place.kind === kind);
  }

  /** One transition: time in milliseconds, where, what. */
  trace(where: string, what: string): void {
    this.#trace(`${this.schedule.now.toFixed(3).padStart(11)} ${where.padEnd(14)} ${what}`);
  }

  startAll(): void {
    for (const place of this.places) this.start(place);
  }

  start(place: Place): void {
    if (place.lost === true) return;
    const process = new SimProcess(place.id, this.schedule, this.random.fork(), this.drift);
    place.process = process;
    this.network.lit(place.id);
    this.trace(place.id, 'starts');
    this.#programs.starts(place, this.ghost.decided);
    place.disk ??= this.#newDisk(place);
    const started =
      place.kind === 'coordinator'
        ? this.#startCoordinator(place, process)
        : place.kind === 'node'
          ? this.#runNode(place, process)
          : this.#startProxy(place, process);
    started.catch((error: unknown) => this.#failed(place, process, error));
  }

  #newDisk(place: Place): MemoryEngine {
    return new MemoryEngine(this.#diskOf(place));
  }

  /** A copy of the disk as it is now, on which a later process of the same place can start. */
  copyDisk(place: Place): MemoryEngine | undefined {
    return place.disk?.copy(this.#diskOf(place));
  }

  #diskOf(place: Place): MemoryEngineOptions {
    const { random, schedule } = this;
    const slow = random.chance(0.1) ? 12 : 1.5;
    const stalled = (): number => Math.max(0, place.stalledUntil - schedule.now);
    // The disk outlives its processes; a paused process hears its answers later.
    return {
      clock: {
        monotonic: () => 0,
        wall: () => 0,
        after: (ms, then) => schedule.after(ms, () => place.process?.run(then)),
        soon: (then) => schedule.after(0, () => place.process?.run(then)),
      },
      readMs: () => stalled() + (random.chance(0.1) ? random.between(0, 1) : 0),
      writeMs: () => stalled() + random.between(0.01, 0.2),
      syncMs: () => stalled() + random.between(0.2, slow),
      survivors: (batches) => random.int(batches + 1),
      ignoreSync: this.#ignoreSync && place.kind === 'node',
    };
  }

  /** Handles an error that ended a process: expected if its disk fails, otherwise the run has found a defect. */
  #failed(place: Place, process: SimProcess, error: unknown): void {
    if (process.isDead || place.process !== process) return;
    if (place.disk?.isFailing === true) {
      this.coverage.count('disk error');
      this.crash(place, false);
      this.schedule.after(300, () => this.isDown(place) && this.start(place));
      return;
    }
    if (place.older === true && KeychainError.from(error).reason === 'CORRUPT') {
      this.coverage.count('older folder refused');
      this.crash(place, false);
      place.lost = true;
      return;
    }
    this.failure ??= error;
  }

  /** Ends a process at once. `power`: unsynced data may be lost too, but nothing that a lying disk reported as synced. */
  crash(place: Place, power: boolean): void {
    if (place.disk?.isLying === true && !this.#ignoreSync) place.disk.ignoreSyncs(false);
    this.crashAsIs(place, power);
    this.#keepRemains(place);
  }

  #keepRemains({ kind, id, disk, hurt, rotten, lost }: Place): void {
    const isWhole = kind !== 'proxy' && hurt === undefined && rotten !== true && lost !== true;
    if (disk === undefined || !isWhole || this.remains.length >= remainsMax) return;
    this.remains.push({ id, disk: disk.copy() });
  }

  /** A power cut that also loses the data that a lying disk reported as synced. */
  crashAsIs(place: Place, power: boolean): void {
    const { process } = place;
    if (process === undefined || process.isDead) return;
    this.trace(place.id, power ? 'crashes without power' : 'crashes');
    process.isDead = true;
    place.endedAt = this.schedule.now;
    this.network.dropProcess(process, !power);
    place.disk = place.disk?.crash({ power });
    place.coordinator = undefined;
    place.raft = undefined;
    place.node = undefined;
    place.log = undefined;
    place.proxy = undefined;
  }

  /**
   * The process hangs, and another one with its name starts on an empty disk elsewhere. The old process wakes later and
   * knows nothing of this.
   */
  usurp(place: Place, wakesAfter: number): void {
    const { process } = place;
    if (process === undefined || process.isDead) return;
    process.pause();
    this.ghost.usurp(place.id);
    this.#usurped.push(process);
    this.schedule.after(wakesAfter, () => process.resume());
    place.disk = undefined;
    this.start(place);
  }

  /** Ends usurped processes that still run. */
  endUsurped(): void {
    for (const process of this.#usurped.splice(0)) {
      process.isDead = true;
      this.network.dropProcess(process);
    }
  }

  /** Does it run a program that can't read all records? */
  isOutdated({ id }: Place): boolean {
    return this.#programs.levelOf(id) < (this.ghost.decided?.records ?? 0);
  }

  /** Does it run the former release? */
  isOld({ id }: Place): boolean {
    return this.#programs.levelOf(id) === 0;
  }

  isDown(place: Place): boolean {
    return place.process === undefined || place.process.isDead;
  }

  /** Does it run, unpaused, with a disk that is not damaged? */
  isWell(place: Place): boolean {
    return !this.isDown(place) && place.process?.isPaused === false && place.lost !== true;
  }

  /** Coordinators with disks that still have everything they synced. */
  get wholeCoordinators(): readonly Place[] {
    return this.of('coordinator').filter(({ lost, older }) => lost !== true && older !== true);
  }

  /** The incarnation under which a place is a member of the newest view; -1: it is no member. */
  memberIncarnation(place: Place): number {
    const view = this.ghost.decided;
    return view?.members.find(({ id }) => id === place.id)?.incarnation ?? -1;
  }

  async #open(
    place: Place,
    process: SimProcess,
    kind: FolderKind,
  ): Promise<{ readonly folder: DataFolder; readonly engine: MemoryEngine }> {
    const engine = place.disk ?? this.#newDisk(place);
    const folder = await DataFolder.open({
      dir: place.id,
      kind,
      id: place.id,
      random: process.random,
      openEngine: () => Promise.resolve(engine),
    });
    return { folder, engine };
  }

  async #startCoordinator(place: Place, process: SimProcess): Promise<void> {
    const { engine } = await this.#open(place, process, 'coordinator');
    const fatal = (error: unknown): void => this.#failed(place, process, error);
    const { log, damage } = await openLog({ engine, fatal });
    if (damage !== undefined) {
      if (place.lost !== true) throw new Error(`${place.id}: ${damage.message}`);
      this.coverage.count('damaged record');
      this.trace(place.id, `refuses to start: ${damage.kind}`);
      this.crash(place, false);
      return;
    }
    const registry = new RegistryMachine();
    const { clock, random } = process;
    const raft = await startRaft({
      id: place.id,
      address: addressOf(place.id),
      founders: new Map(this.of('coordinator').map(({ id }) => [id, addressOf(id)])),
      clusterId: () => registry.state.clusterId,
      ...this.#raftLimits,
      clock,
      random,
      timing: this.timing,
      log,
      dialer: this.network.dialer(process, 'raft'),
      prober: this.network.prober(process),
      machine: registry,
      fatal,
    });
    if (process.isDead) return;
    const coordinator = startCoordinator({
      raft,
      registry,
      clock,
      random,
      timing: this.timing,
      prober: this.network.prober(process),
      // The former release never raises the level.
      ...(this.#programs.levelOf(place.id) > 0 && {
        prepareRecords: (address: string, records: number) => this.#prepare(address, records),
      }),
      fatal,
    });
    place.raft = raft;
    place.coordinator = coordinator;
    this.raftWatch.watch(place.id, process, raft.state);
    let wasLeader = false;
    let snapshot = raft.status.snapshot;
    raft.status$.subscribe(({ role, term, first, ...status }) => {
      if (process.isDead) return;
      if (status.snapshot > snapshot) {
        snapshot = status.snapshot;
        const isOthers = first === snapshot + 1 && raft.state.limits.keptEntries > 0;
        this.coverage.count(isOthers ? 'coordinator snapshot sent' : 'coordinator snapshot taken');
      }
      const isLeader = role === 'leader';
      if (isLeader && !wasLeader) this.#elected(place.id, raft, term);
      wasLeader = isLeader;
    });
    coordinator.view$.subscribe((view) => {
      if (process.isDead) return;
      this.#countRefused(view);
      this.#programs.checkView(view, this.of('coordinator'));
      this.ghost.decide(view);
      const members = view.members.map((m) => `${m.id}:${m.state}`).join(' ');
      this.trace(place.id, `view ${view.epoch} {${members}}`);
    });
    this.network.listen(process, addressOf(place.id), 'raft', raft.accept);
    this.network.listen(process, addressOf(place.id), 'heartbeat', coordinator.acceptHeartbeat);
    this.network.listen(process, addressOf(place.id), 'views', coordinator.acceptWatch);
  }

  /** Another coordinator marks its folder for records of this level, if it runs and reads them. */
  #prepare(address: string, records: number): Promise<void> {
    const place = this.of('coordinator').find(({ id }) => addressOf(id) === address);
    return new Promise((resolve, reject) => {
      this.schedule.after(1, () => {
        const isReady = place !== undefined && this.isWell(place) && place.raft !== undefined;
        if (isReady && this.#programs.levelOf(place.id) >= records) resolve();
        else reject(new Error(`${address} does not prepare`));
      });
    });
  }

  /** Counts nodes that died and were removed long before silence could be evidence: their kernels refused a probe. */
  #countRefused(view: View): void {
    const before = this.ghost.decided;
    if (before === undefined || view.epoch <= before.epoch) return;
    for (const { id } of before.members.filter((m) => !view.members.some((n) => n.id === m.id))) {
      const place = this.of('node').find((each) => each.id === id);
      if (place === undefined || !this.isDown(place) || !this.network.refused.has(id)) continue;
      const wasSoon = this.schedule.now - place.endedAt < this.timing.detectionMs / 2;
      const isMember = view.others.some((m) => m.id === id && !m.drained);
      if (wasSoon && isMember) this.coverage.count('removed because it refused');
    }
  }

  #elected(id: string, { state }: RaftHandle, term: number): void {
    this.trace(id, `leads in term ${term}`);
    const { log } = state.durable;
    const inFlight = log
      .between(state.commit + 1, log.last.index)
      .some(({ entries }) => entries.some(({ payload }) => payload.byteLength > 0));
    if (inFlight) this.coverage.count('leader change with a view in flight');
  }

  /** Runs one incarnation of a node after the other. */
  async #runNode(place: Place, process: SimProcess): Promise<void> {
    const { folder } = await this.#open(place, process, 'node');
    const fatal = (error: unknown): void => this.#failed(place, process, error);
    const { id } = place;
    let log = await this.#openStore(id, folder, fatal);
    let above = 0;
    let first: number | undefined;
    while (!process.isDead) {
      const incarnation = await folder.nextIncarnation(process.clock.wall(), above);
      first ??= incarnation;
      const held: LogBlock[] = [];
      for await (const block of log.read(log.start)) held.push(block);
      const { storeId } = folder;
      const identity = { id, incarnation, storeId, address: addressOf(id), process: first };
      const handle = await this.#startNode(process, { identity, log, folder, fatal });
      if (process.isDead) return;
      place.node = handle;
      place.log = log;
      this.ghost.watch(id, process, handle, held);
      this.#connect(place, process, handle);
      const removal = await handle.removed;
      if (process.isDead) return;
      if (place.process !== process) {
        // The usurped process has learned of its removal.
        process.isDead = true;
        this.network.dropProcess(process);
        return;
      }
      this.trace(id, `is out: ${removal.why}`);
      this.ghost.forget(handle);
      await handle.close();
      above = removal.above;
      if (removal.wipe) {
        if (place.rotten === true) this.coverage.count('damaged record read, synced anew');
        log = await emptyStore(log, folder, fatal);
        place.rotten = false;
      }
    }
  }

  #openStore(id: string, folder: DataFolder, fatal: (error: unknown) => void): Promise<EventLog> {
    return openStore({
      folder,
      id,
      fatal,
      notice: (text) => {
        const isPart = text.includes('part of a snapshot');
        this.coverage.count(isPart ? 'snapshot broken off' : 'damaged record');
        this.trace(id, text.replace(/:.*/, ''));
      },
      emptyAtNextOpen: () => Promise.reject(new Error('a store in memory can be emptied')),
    });
  }

  #startNode(
    process: SimProcess,
    own: Pick<NodeOptions, 'identity' | 'log' | 'fatal'> & { readonly folder: DataFolder },
  ): Promise<NodeHandle> {
    const { identity, log, fatal } = own;
    const { clock, random } = process;
    return startNode({
      identity,
      chainId: 1,
      clock,
      random,
      timing: this.timing,
      // Some nodes keep nothing in memory, some the newest two or three objects, some all.
      objectCacheBytes: random.pick([0, 1_200, 1 << 20]),
      log,
      join: true,
      records: this.#programs.levelOf(identity.id),
      peers: this.network.dialer(process, 'peer'),
      links: this.network.dialer(process, 'follow'),
      coordinators: {
        addresses: this.of('coordinator').map((c) => addressOf(c.id)),
        dialer: this.network.dialer(process, 'heartbeat'),
      },
      limits,
      indexLeafKeys: random.pick([2, 5, 256]),
      compaction: this.#compaction,
      compare: this.#compare,
      ...this.#sessionSilence,
      fatal,
      notice: (text) => this.trace(identity.id, text),
      telemetry: this.spans.telemetry(process),
    });
  }

  /** Lets others reach a node, and follows its events. */
  #connect(place: Place, process: SimProcess, node: NodeHandle): void {
    const { id } = place;
    this.network.listen(process, addressOf(id), 'peer', node.acceptPeer);
    this.network.listen(process, addressOf(id), 'follow', node.acceptFollow);
    const sessions = this.answers.watch(id, node.acceptOperations);
    this.network.listen(process, addressOf(id), 'session', sessions);
    this.network.listen(process, addressOf(id), 'watches', this.#readSlowly(node.acceptWatch));
    node.events$.subscribe((event) => {
      const text = textOf(event);
      if (text !== undefined) this.trace(id, text);
      this.#compared(place, process, event);
    });
  }

  /** R18: a difference is found only where an object was altered. */
  #compared(place: Place, process: SimProcess, event: ChainEvent): void {
    if (event.type === 'RoundEqual') {
      this.coverage.count('states compared');
      const { ledger } = place.node?.state ?? {};
      if (ledger !== undefined && ledger.last.index > event.at.index) {
        this.coverage.count('states compared amid writes');
      }
    }
    if (event.type !== 'DamageFound') return;
    const { what, outlier } = event.damage;
    this.trace(place.id, `finds damage: ${what}`);
    try {
      if (outlier === '') {
        const isHurt = place.rotten === true || place.hurt !== undefined;
        check(isHurt, 'comparison', 'a whole store is not found damaged', { id: place.id, what });
        return;
      }
      const isAltered = this.of('node').some(({ altered }) => altered !== undefined);
      check(isAltered, 'comparison', 'equal states are not found different', { what });
      this.coverage.count('difference found');
    } catch (error) {
      this.#failed(place, process, error);
    }
  }

  #readSlowly(
    accept: Acceptor<WatchResponse, WatchRequest>,
  ): Acceptor<WatchResponse, WatchRequest> {
    const slowed = (): void => this.coverage.count('watches read slowly');
    return slowReaders(accept, this.schedule, this.random.fork(), slowed);
  }

  async #startProxy(place: Place, process: SimProcess): Promise<void> {
    const { clock, random } = process;
    const proxy = startProxy({
      id: place.id,
      ...{ clock, random },
      timing: this.timing,
      views: {
        addresses$: of(this.of('coordinator').map(({ id }) => addressOf(id))),
        dialer: this.network.dialer(process, 'views'),
      },
      nodes: this.network.dialer(process, 'session'),
      limits,
      fatal: (error) => this.#failed(place, process, error),
    });
    place.proxy = proxy;
    const { view$, users } = proxy;
    const nodes = this.network.dialer<WatchRequest, WatchResponse>(process, 'watches');
    const watches = new ProxyWatches({ view$, nodes, users, clock, random, timing: this.timing });
    const accept = this.#readSlowly(watches.accept);
    this.network.listen(process, addressOf(place.id), 'watches', accept);
  }
}

/** A node's event in the trace of a run; undefined: the trace leaves it out. */
function textOf(event: ChainEvent): string | undefined {
  switch (event.type) {
    case 'Activated':
      return `activates ${event.view.epoch}`;
    case 'AuthorityTaken':
      return 'takes authority';
    case 'BaseMade':
      return `has a base of ${event.base.id.index}`;
    case 'LogDropped':
      return `drops its log through ${event.through.id.index}`;
    case 'SnapshotBegun':
      return `takes a snapshot of ${event.at.index}`;
    case 'SnapshotInstalled':
      return 'has taken the snapshot';
    case 'SuffixCut':
      return `cuts back to ${event.after.index}`;
    default:
      return undefined;
  }
}
