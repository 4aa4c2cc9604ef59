import { basename } from 'node:path';
import { KeychainError } from '../../../src/base/errors.js';
import { type Timing, timingDefault } from '../../../src/base/timing.js';
import { type ComparePace, comparePaceDefault } from '../../../src/chain/protocol/comparison.js';
import type { ChainEvent } from '../../../src/chain/protocol/events.js';
import { logBoundsDefault } from '../../../src/chain/protocol/limits.js';
import type { NodeHandle } from '../../../src/chain/runtime.js';
import type { CompactionOptions } from '../../../src/chain/store/compaction.js';
import { readWatermark } from '../../../src/chain/store/node-store.js';
import type { CoordinatorHandle } from '../../../src/coordinator/runtime.js';
import { WatchService } from '../../../src/gen/etcdserverpb/watch.js';
import type { View } from '../../../src/gen/keychaindb/v1/coordinator.js';
import { KVService } from '../../../src/gen/keychaindb/v1/kv.js';
import type { EntryId } from '../../../src/gen/keychaindb/v1/log.js';
import { DataFolder, readIdentity } from '../../../src/log/data-folder.js';
import { isDamage, type LogBlock, leaveDamage } from '../../../src/log/event-log.js';
import { noPages } from '../../../src/net/http/web-pages.js';
import type { RaftHandle } from '../../../src/raft/runtime.js';
import { isBlankStore } from '../../../src/server/admission.js';
import type { ServerConfig } from '../../../src/server/config.js';
import type { Directories, Host } from '../../../src/server/host.js';
import { startServer } from '../../../src/server/server.js';
import type { Acceptor } from '../../../src/wire/channel.js';
import { CheckFailure } from '../base/check.js';
import { MemoryEngine, type MemoryEngineOptions } from '../base/memory-engine.js';
import type { SeededRandom } from '../base/seeded-random.js';
import { Answers } from './answers.js';
import type { SimArchive } from './archive.js';
import { CommittedChanges } from './committed-changes.js';
import { Coverage } from './coverage.js';
import { copiesOn, FileSystem } from './file-system.js';
import { Ghost } from './ghost.js';
import { simHost } from './host.js';
import { Network } from './network.js';
import { addressOf, clientAddressOf, type Place, type PlaceKind } from './place.js';
import { SimProcess } from './process.js';
import { Programs } from './programs.js';
import { RaftWatch } from './raft-watch.js';
import { type Alteration, checkFinding, holdsAltered } from './right-findings.js';
import { Schedule } from './schedule.js';
import { slowReaders } from './slow-reader.js';
import { Spans } from './spans.js';
import { TinyResponseMemory } from './tiny-budget.js';

export interface SpareOptions {
  /** Further nodes or servers, which start with --spare. */
  readonly count: number;
  /** The length of the chain, which an operator sets at the start; 0: none. */
  readonly length: number;
  /** Of the nodes, in their order. Empty: the cluster has no zones. */
  readonly zones: readonly string[];
}

export interface ClusterOptions {
  readonly coordinators: number;
  readonly nodes: number;
  readonly proxies: number;
  /** If set, the cluster consists of this many servers, of which `founders` found it. The numbers of roles don't count then. */
  readonly servers?: { readonly count: number; readonly founders: number } | undefined;
  /** The servers start with --cluster, in place of --initial-cluster, --join and --replace. */
  readonly isListed?: boolean;
  readonly spares?: SpareOptions | undefined;
  readonly archive?: SimArchive;
  /** Milliseconds between two notices of progress to a watch of etcd; absent: the default of the product. */
  readonly progressNotifyMs?: number | undefined;
  readonly random: SeededRandom;
  /** Drawn by chance if absent. */
  readonly timing?: Timing;
  /** Disks report syncs that they don't do: a defect that the checks must catch. */
  readonly ignoreSync?: boolean;
  /** Clocks run wrong by up to this part, even beyond the bound that the processes know. */
  readonly drift?: number;
  readonly trace?: (line: string) => void;
  /** For nodes. Drawn by chance if absent, small in most runs, so that logs lose their beginnings. */
  readonly compaction?: Partial<CompactionOptions>;
  /** Milliseconds between two comparisons of the nodes' states. */
  readonly compareMs?: number;
  /** Milliseconds of silence after which nodes forget the requests of a client; absent: longer than a run. */
  readonly sessionSilenceMs?: number | undefined;
  /** Clients have their operations traced. */
  readonly isTraced?: boolean;
  /** Values are large, and a process has memory for one response at a time. */
  readonly hasTinyBudget?: boolean;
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

const limits = { keyBytesMax: 64, valueBytesMax: 8 << 10, namedDeletionsMax: 1 };

/** A whole cluster, each process started by `startServer`; only network, disks, clocks and chance are simulated. */
export class SimCluster {
  readonly schedule = new Schedule();
  readonly network: Network;
  /** Copies of whole disks as crashes left them. */
  readonly remains: { readonly id: string; readonly disk: MemoryEngine }[] = [];
  readonly coverage = new Coverage();
  readonly ghost = new Ghost(this.coverage);
  readonly committed = new CommittedChanges(() => this.ghost.log());
  readonly raftWatch = new RaftWatch();
  /** Small in most runs, so that logs lose their beginnings. */
  readonly #raftLimits: { readonly snapshotEntries: number; readonly keptEntries: number };
  readonly #compaction: Partial<CompactionOptions>;
  readonly answers = new Answers(this.schedule);
  readonly spans: Spans;
  readonly programs: Programs;
  readonly places: readonly Place[];
  /** Some nodes start with --spare. In any cluster a fault may make a spare of a member. */
  readonly hasSpares: boolean;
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
  /** The record that was altered after the faults. */
  altered: Alteration | undefined;
  /** Of root, for all clients, if the cluster needs users. */
  token: string | undefined;
  readonly #options: ClusterOptions;

  constructor(options: ClusterOptions) {
    this.#options = options;
    this.random = options.random;
    const { servers, spares } = options;
    this.timing = options.timing ?? this.random.pick(timings);
    this.#trace = options.trace ?? (() => undefined);
    this.spans = new Spans(options.isTraced ?? false, this.coverage);
    const { sessionSilenceMs } = options;
    this.#sessionSilence = sessionSilenceMs === undefined ? {} : { sessionSilenceMs };
    this.#ignoreSync = options.ignoreSync ?? false;
    const { compareMs = comparePaceDefault.intervalMs } = options;
    const records = compareMs < comparePaceDefault.intervalMs ? 2 : comparePaceDefault.records;
    // A scrub reads the whole log, and so takes more of the simulator's time than a pass over a few keys. A node without
    // room waits for the first scrub of a peer (R31).
    const scrubIntervalMs = Math.min(12 * compareMs, 25_000);
    this.#compare = {
      ...comparePaceDefault,
      intervalMs: compareMs,
      scrubIntervalMs,
      records,
      share: 0.4,
    };
    this.drift = options.drift ?? this.timing.drift * 0.99;
    this.programs = new Programs(this.random.fork(), this.coverage, servers === undefined);
    this.network = new Network(this.schedule, this.random.fork());
    this.#raftLimits = {
      snapshotEntries: this.random.pick([5, 20, 4_096]),
      keptEntries: this.random.int(6),
    };
    this.#compaction = options.compaction ?? {
      unsavedMin: 16,
      bounds: { ...logBoundsDefault, entriesMax: this.random.pick([4, 12, 60, 4_096]) },
      share: this.random.pick([0.05, 0.5, 1]),
      chunkBytes: this.random.pick([1, 200, 100_000]),
    };
    this.hasSpares = spares !== undefined;
    this.places = [
      ...placesOf('coordinator', options.coordinators, options),
      ...placesOf('node', options.nodes, options),
      ...placesOf('proxy', options.proxies, options),
    ];
  }

  nodesOf(members: readonly { readonly id: string }[]): readonly Place[] {
    return this.of('node').filter((place) => members.some(({ id }) => id === place.id));
  }

  of(kind: PlaceKind): readonly Place[] {
    return this.places.filter((place) => place.kind === kind);
  }

  /** One transition: time in milliseconds, where, what. */
  trace(where: string, what: string): void {
    this.#trace(`${this.schedule.now.toFixed(3).padStart(11)} ${where.padEnd(14)} ${what}`);
  }

  /** The places that share a process. */
  rolesOf({ id }: Place): readonly Place[] {
    return this.places.filter((place) => place.id === id);
  }

  startAll(): void {
    for (const place of this.places) if (this.isDown(place)) this.start(place);
    const length = this.#options.spares?.length ?? 0;
    if (length > 0) this.#setLength(length);
  }

  /** Asks until the chain has a length. */
  #setLength(length: number): void {
    if ((this.ghost.decided?.length ?? 0) > 0) return;
    const leader = this.of('coordinator').find(({ raft }) => raft?.status.isCurrent === true);
    leader?.coordinator?.operator
      .setChainLength({ length, expectedEpoch: 0 }, 1_000)
      .catch(() => undefined);
    this.schedule.after(300, () => this.#setLength(length));
  }

  start(place: Place): void {
    place.freeAddress?.();
    if (place.lost === true) return;
    const process = new SimProcess(place.id, this.schedule, this.random.fork(), this.drift);
    const roles = this.rolesOf(place);
    for (const role of roles) {
      role.process = process;
      // The copies were in the folder that is lost.
      if (role.disk === undefined) role.fileSystem.dropCopies('all');
      role.disk ??= this.#newDisk(role);
    }
    this.network.lit(place.id);
    this.trace(place.id, 'starts');
    this.programs.starts(place, this.ghost.decided);
    const failed = (error: unknown): void => this.#failed(place, process, error);
    const host = this.#hostOf(place, process, failed);
    startServer(this.#configOf(place, process), host)
      .then((running) => {
        if (!process.isDead && place.process === process)
          for (const role of roles) role.running = running;
        return running.exited;
      })
      .then((end) => {
        if (end !== 'restart' || process.isDead) return;
        this.crash(place, false);
        this.start(place);
      })
      .catch(failed);
  }

  /** As SIGTERM does, or SIGINT if it does not leave the chain. @param exited called when the process has ended by itself */
  stop(place: Place, exited: () => void, { leaves = true } = {}): void {
    const { running, process } = place;
    for (const role of this.rolesOf(place))
      Object.assign(role, { running: undefined, isStopping: true });
    running?.stop({ leaves });
    const end = (): void => {
      if (process?.isDead !== false) return;
      this.coverage.count('server stopped in order');
      this.crash(place, false);
      exited();
    };
    // `start` reports the error.
    running?.exited.then(end, () => undefined);
  }

  #configOf(place: Place, process: SimProcess): ServerConfig {
    const { random } = process;
    const { id, kind, isSpare, zone } = place;
    const { servers, progressNotifyMs } = this.#options;
    const founders = this.of('coordinator').slice(0, servers?.founders);
    const initialCluster = new Map(founders.map((each) => [each.id, addressOf(each.id)]));
    const addresses = [...initialCluster.values()];
    const replace = place.replaces === true ? id : undefined;
    // The command of a sole founder names no other server, so its replacement needs --join.
    const isAlone = replace !== undefined && founders.every((each) => each.id === id);
    const join = isAlone ? this.of('coordinator').map((each) => addressOf(each.id)) : addresses;
    const origin = initialCluster.has(id) && !isAlone ? { initialCluster } : { join };
    const listed = 'join' in origin ? this.of('node').filter((each) => !each.isSpare) : founders;
    const cluster = new Map(listed.map((each) => [each.id, addressOf(each.id)]));
    const flags = this.#options.isListed ? { cluster } : { ...origin, replace };
    const roles = {
      coordinator: { ...this.#raftLimits, ...flags, dataDir: id },
      node: {
        ...this.#sessionSilence,
        dataDir: id,
        join: true,
        spare: isSpare,
        zone,
        limits,
        // Some nodes keep nothing in memory, some the newest two or three objects, some all.
        objectCacheBytes: random.pick([0, 1_200, 1 << 20]),
        indexLeafKeys: random.pick([2, 5, 256]),
        compaction: this.#compaction,
        compare: this.#compare,
        archive: this.#options.archive?.configOf(process, this),
      },
      proxy: { listen: clientAddressOf(id), limits, pages: noPages, progressNotifyMs },
    };
    const own = { id, timing: this.timing, recordLevel: this.programs.levelOf(id) };
    const peers = { listen: addressOf(id), advertise: addressOf(id) };
    if (servers !== undefined) return { ...own, peers, ...roles };
    return {
      ...own,
      coordinators: addresses,
      [kind]: roles[kind],
      ...(kind !== 'proxy' && { peers }),
    };
  }

  #hostOf(place: Place, process: SimProcess, fatal: (error: unknown) => void): Host {
    const role = (kind: PlaceKind): Place =>
      this.rolesOf(place).find((each) => each.kind === kind) ?? place;
    const node = role('node');
    let wasEmptied = false;
    return simHost({
      process,
      network: this.network,
      directories: this.#directoriesOf(role, process),
      spans: this.spans,
      responses: this.hasTinyBudget
        ? new TinyResponseMemory(process.clock, this.coverage)
        : undefined,
      observer: {
        coordinatorStarted: (raft, coordinator) =>
          this.#watchCoordinator(role('coordinator'), process, raft, coordinator),
        nodeStarts: async (log) => {
          if (wasEmptied) {
            if (node.rotten === true) this.coverage.count('damaged record read, synced anew');
            node.rotten = false;
          }
          const held: LogBlock[] = [];
          // A block gets its long values from their records, and a start reads only the blocks that are not committed.
          const isWrong = node.rotten === true || holdsAltered(this, node);
          const read = async (after: EntryId): Promise<void> => {
            held.length = 0;
            for await (const block of log.read(after)) held.push(block);
          };
          const readUncommitted = async (): Promise<void> =>
            read(await readWatermark(log)).catch(leaveDamage);
          if (isWrong) await readUncommitted();
          else {
            await read(log.start).catch((error: unknown) => {
              if (node.hurt === undefined || !isDamage(error)) throw error;
              // A start does not read the blocks from before an orderly stop.
              node.rotten = true;
              return readUncommitted();
            });
          }
          return (handle) => {
            if (process.isDead) return;
            const { unsaved, index } = handle.versions;
            if (unsaved < index.rows.size) this.coverage.count('started from a saved index');
            node.log = log;
            this.#watchNode(node, process, handle, held);
            void handle.removed.then(({ wipe }) => {
              wasEmptied = wipe;
            });
          };
        },
      },
      wrap: (path, accept) =>
        this.#wrapped(place.id, path, this.programs.wrap(place.id, path, accept)),
      serves: (clients) => {
        if (!process.isDead) role('proxy').clients = clients;
      },
      logged: (text) => this.#logged(node, process, text),
      fatal,
    });
  }

  /** A server has the directories `ID/coordinator` and `ID/node`. */
  #directoriesOf(role: (kind: PlaceKind) => Place, process: SimProcess): Directories {
    const { random } = process;
    const placeOf = (dir: string): Place => role(basename(dir) as PlaceKind);
    // A copy answers at once, and no fault hits it.
    const copyOf = (dir: string): MemoryEngine => placeOf(dir).disk?.copy() ?? new MemoryEngine();
    return {
      open: (kind, dir, id, keepsId) => {
        const engine = role(kind).disk ?? this.#newDisk(role(kind));
        return DataFolder.open({ dir, kind, id, keepsId, random, openEngine: async () => engine });
      },
      hasStore: async (dir) => (await readIdentity(copyOf(dir))) !== undefined,
      ownerOf: async () => undefined,
      dropBlank: async (dir) => {
        const coordinator = role('coordinator');
        if (await isBlankStore(copyOf(dir))) coordinator.disk = this.#newDisk(coordinator);
      },
      watch: () => () => undefined,
      ...copiesOn(
        // The code of a dead process may still run, and must change no disk.
        (dir) => (process.isDead ? new FileSystem(dir, () => 0) : placeOf(dir).fileSystem),
        // The store of a coordinator is always small.
        (dir) => random.pick([false, true]) && placeOf(dir).kind === 'node',
      ),
      storeBytes: () => 0,
      emptyAtNextOpen: async (dir, keep) => placeOf(dir).disk?.clear(keep),
      checkRoomForCopy: async () => undefined,
    };
  }

  /** Checks the answers of nodes, and lets watches be read slowly. */
  #wrapped(id: string, path: string, accept: Acceptor<never, never>): Acceptor<never, never> {
    if (path === KVService.session.path) return this.answers.watch(id, accept);
    if (path !== KVService.watch.path && path !== WatchService.watch.path) return accept;
    const slowed = (): void => this.coverage.count('watches read slowly');
    return slowReaders(accept, this.schedule, this.random.fork(), slowed);
  }

  #logged(place: Place, process: SimProcess, text: string): void {
    if (process.isDead) return;
    this.trace(place.id, text.replace(/:.*/, ''));
    if (text.includes('is lost, with all that it wrote')) this.coverage.count('lost batch found');
    if (text.includes('is deleted: the disk has no room'))
      this.coverage.count('damaged copy deleted for room');
    if (text.includes('part of a snapshot only')) this.coverage.count('snapshot broken off');
    else if (text.includes('part below its watermark') && place.isSpare && !this.ghost.mayLose) {
      const failure = new CheckFailure('spares', `a spare gives up committed entries: ${text}`);
      this.#failed(place, process, failure);
    } else if (/^the store in .* is damaged/.test(text)) {
      this.coverage.count('damaged record');
      if (this.rolesOf(place).some(({ hurt, rotten }) => hurt !== undefined || rotten === true))
        return;
      this.#failed(place, process, new CheckFailure('store', `a whole store is given up: ${text}`));
    }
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
      volume: place.fileSystem,
      survivors: (batches) => random.int(batches + 1),
      ignoreSync: this.#ignoreSync && place.kind === 'node',
    };
  }

  /** Handles an error that ended a process: expected if its disk fails, otherwise the run has found a defect. */
  #failed(place: Place, process: SimProcess, error: unknown): void {
    if (process.isDead || place.process !== process) return;
    const { reason, message } = KeychainError.from(error);
    const isDiskFailing = this.rolesOf(place).some(
      ({ disk, fileSystem }) => disk?.isFailing === true || fileSystem.isCauseOf(error),
    );
    // An operator does what the message says.
    const needsCopiesMoved = /a second time .* to try again, move/.test(message);
    if (needsCopiesMoved)
      for (const role of this.nodesOf([place])) role.fileSystem.dropCopies('all');
    // Too few of the others run for a replacement. An operator tries again.
    const waitsForOthers = place.replaces === true ? reason === 'LAST_MAJORITY' : isUnplaced(error);
    if (isDiskFailing || waitsForOthers || needsCopiesMoved) {
      this.trace(place.id, `exits: ${message}`);
      if (isDiskFailing && reason === 'DISK_FULL') this.coverage.count('write did not fit');
      if (isDiskFailing) this.coverage.count('disk error');
      this.crash(place, false);
      this.schedule.after(300, () => this.isDown(place) && this.start(place));
      return;
    }
    if (place.older === true && (reason === 'CORRUPT' || reason === 'MEMBER_EXISTS')) {
      this.coverage.count('older folder refused');
      this.crash(place, false);
      place.lost = true;
      return;
    }
    this.failure ??= error;
  }

  /** Ends a process at once. `power`: unsynced data may be lost too, but nothing that a lying disk reported as synced. */
  crash(place: Place, power: boolean): void {
    const roles = this.rolesOf(place);
    for (const { disk } of roles)
      if (disk?.isLying === true && !this.#ignoreSync) disk.ignoreSyncs(false);
    this.crashAsIs(place, power);
    for (const role of roles) this.#keepRemains(role);
  }

  #keepRemains({ kind, id, disk, hurt, rotten, lost }: Place): void {
    const isWhole = kind !== 'proxy' && hurt === undefined && rotten !== true && lost !== true;
    if (disk === undefined || !isWhole || this.remains.length >= remainsMax) return;
    if (holdsAltered(this, { disk })) return;
    this.remains.push({ id, disk: disk.copy() });
  }

  /** A power cut that also loses the data that a lying disk reported as synced. */
  crashAsIs(place: Place, power: boolean): void {
    const { process } = place;
    if (process === undefined || process.isDead) return;
    this.trace(place.id, power ? 'crashes without power' : 'crashes');
    process.isDead = true;
    this.network.dropProcess(process, !power);
    for (const role of this.rolesOf(place)) {
      role.endedAt = this.schedule.now;
      role.disk = role.disk?.crash({ power });
      role.coordinator = undefined;
      role.raft = undefined;
      role.node = undefined;
      role.log = undefined;
      role.clients = undefined;
      role.running = undefined;
      role.isStopping = false;
    }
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
    return this.programs.levelOf(id) < (this.ghost.decided?.records ?? 0);
  }

  /** Does it run the former release? */
  isOld({ id }: Place): boolean {
    return this.programs.levelOf(id) === 0;
  }

  isDown(place: Place): boolean {
    return place.process === undefined || place.process.isDead;
  }

  /** Does it run, unpaused, with a disk that is not damaged? */
  isWell(place: Place): boolean {
    return (
      !this.isDown(place) &&
      place.process?.isPaused === false &&
      place.lost !== true &&
      place.isStopping !== true
    );
  }

  get hasTinyBudget(): boolean {
    return this.#options.hasTinyBudget === true;
  }

  /** Coordinators that count for a majority: they have taken part, and their disks still have everything they synced. */
  get wholeCoordinators(): readonly Place[] {
    return this.of('coordinator').filter(
      ({ hasTakenPart, hurt, older }) =>
        hasTakenPart === true && hurt === undefined && older !== true,
    );
  }

  /** The incarnation under which a place is a member of the newest view; -1: it is no member. */
  memberIncarnation(place: Place): number {
    const view = this.ghost.decided;
    return view?.members.find(({ id }) => id === place.id)?.incarnation ?? -1;
  }

  #watchCoordinator(
    place: Place,
    process: SimProcess,
    raft: RaftHandle,
    coordinator: CoordinatorHandle,
  ): void {
    if (process.isDead) return;
    if (raft.id !== place.id && place.replaces === true) this.coverage.count('server replaced');
    if (place.fileSystem.copies > 0) this.coverage.count('damaged coordinator replaced');
    place.raft = raft;
    place.coordinator = coordinator;
    this.raftWatch.watch(raft.id, process, raft.state);
    let wasLeader = false;
    let snapshot = raft.status.snapshot;
    raft.status$.subscribe(({ role, term, first, ...status }) => {
      if (process.isDead) return;
      place.hasTakenPart ||= raft.state.synced > 0;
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
      this.programs.checkView(view, this.of('coordinator'));
      this.ghost.decide(view);
      const members = view.members.map((m) => `${m.id}:${m.state}`).join(' ');
      this.trace(place.id, `view ${view.epoch} {${members}}`);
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

  /** Follows one incarnation of a node. @param held the blocks of the log that it has started on */
  #watchNode(place: Place, process: SimProcess, node: NodeHandle, held: readonly LogBlock[]): void {
    const { id } = place;
    place.node = node;
    this.ghost.watch(id, process, node, held);
    void node.removed.then(() => {
      if (process.isDead) return;
      if (place.process === process) this.ghost.forget(node);
      else {
        // The usurped process has learned of its removal.
        process.isDead = true;
        this.network.dropProcess(process);
      }
    });
    node.events$.subscribe((event) => {
      const text = textOf(event);
      if (text !== undefined) this.trace(id, text);
      try {
        checkFinding(this, place, node.state, event);
      } catch (error) {
        this.#failed(place, process, error);
      }
    });
  }
}

/** A damaged coordinator has waited in vain for a majority of the others. */
function isUnplaced(error: unknown): boolean {
  return KeychainError.from(error).message.includes(
    'no other coordinator has given it a new place',
  );
}

/** @param separate the number of processes with this role, unless the cluster consists of servers */
function placesOf(kind: PlaceKind, separate: number, { servers, spares }: ClusterOptions): Place[] {
  const full = servers?.count ?? separate;
  const hasNode = servers !== undefined || kind === 'node';
  return Array.from({ length: full + (hasNode ? (spares?.count ?? 0) : 0) }, (_, i) => {
    const id = `${servers === undefined ? kind : 'server'}-${i + 1}`;
    const place: Place = {
      kind,
      id,
      isSpare: i >= full,
      zone: spares?.zones[i],
      fileSystem: new FileSystem(id, () => place.disk?.bytes ?? 0),
      disk: undefined,
      process: undefined,
      endedAt: 0,
      stalledUntil: 0,
    };
    return place;
  });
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
    case 'SpareReconciled':
      return `feeds the spare ${event.from.id} after ${event.after.index}`;
    case 'ReplicaCaughtUp':
      return 'is a current replica';
    case 'SuffixCut':
      return `cuts back to ${event.after.index}`;
    default:
      return undefined;
  }
}
