import { KeychainError } from '../../../src/base/errors.js';
import { type Timing, timingDefault } from '../../../src/base/timing.js';
import { afterEviction } from '../../../src/coordinator/detector/limits.js';
import type { Operator } from '../../../src/coordinator/operator.js';
import { WatchService } from '../../../src/gen/etcdserverpb/watch.js';
import {
  ChainService,
  type FollowDown,
  type FollowUp,
} from '../../../src/gen/keychaindb/v1/chain.js';
import { KVService } from '../../../src/gen/keychaindb/v1/kv.js';
import { isKeptOut, servingOf } from '../../../src/model/view.js';
import { type ClusterVerbs, retriedVerbs } from '../../../src/rpc/retry/cluster-verbs.js';
import type { Acceptor } from '../../../src/rpc/streams/channel.js';
import type { ServerConfig } from '../../../src/server/config.js';
import type { ProcessHost } from '../../../src/server/host.js';
import { startServer } from '../../../src/server/roles/server.js';
import { CheckFailure, check } from '../base/check.js';
import { type Site, serversOf } from '../base/layouts.js';
import type { MemoryEngine } from '../base/memory-engine.js';
import type { SeededRandom } from '../base/seeded-random.js';
import { Answers } from './answers.js';
import { arrange } from './arrangement.js';
import { AuthorWitness } from './authors.js';
import type { CommittedChanges } from './committed-changes.js';
import { Coverage } from './coverage.js';
import { directoriesOf } from './directories.js';
import { type ClusterOptions, Flags, type SpareOptions } from './flags.js';
import type { Ghost } from './ghost.js';
import { Histories } from './histories.js';
import { networkOf, simHost } from './host.js';
import { LastCopies } from './last-copies.js';
import type { Place, PlaceKind } from './machine.js';
import { Disk, Machine, type MachineOptions, serverRoles } from './machine.js';
import { Installer } from './member-calls.js';
import { Network } from './network.js';
import { ProcessObserver } from './observer.js';
import { SimProcess } from './process.js';
import { Programs } from './programs.js';
import { type Alteration, holdsAltered } from './right-findings.js';
import { Schedule } from './schedule.js';
import { slowCopies } from './slow-links.js';
import { slowReaders } from './slow-reader.js';
import { Spans } from './spans.js';
import { TinyResponseMemory } from './tiny-budget.js';

export type { ClusterOptions, SpareOptions };

/** Number of disks, copied after crashes, that are checked at the end of the run. */
const remainsMax = 10;

/** The default, a nervous timing, and one with read leases that outlast its detection. */
const timings: readonly Timing[] = [
  timingDefault,
  timingDefault,
  { ...timingDefault, heartbeatMs: 50, detectionMs: 250 },
  { ...timingDefault, readLeaseMs: 1_000 },
];

/** Simulated milliseconds within which a cluster without faults must get anything done. The last node may be held back. */
const livenessMs = 60_000 + afterEviction.maxMs;

/** A machine, or one of its roles. */
type Named = Pick<Machine, 'id'>;

export interface Wait {
  readonly withinMs?: number;
  /** Milliseconds between two polls. */
  readonly everyMs?: number;
  /** For the message of a failure. */
  readonly facts?: () => unknown;
}

/** The world of machines. `startServer` starts each process; only network, disks, clocks and chance are simulated. */
export class SimCluster {
  readonly schedule = new Schedule();
  readonly network: Network;
  readonly machines: Machine[] = [];
  /** The roles of all machines. */
  readonly places: Place[] = [];
  /** Copies of whole disks as crashes left them. */
  readonly remains: { readonly id: string; readonly disk: MemoryEngine }[] = [];
  readonly coverage = new Coverage();
  readonly histories = new Histories(this.machines, this.coverage);
  readonly lastCopies = new LastCopies();
  readonly answers = new Answers(this.schedule);
  readonly authors = new AuthorWitness();
  /** Each runs after every step of `pass`, and throws what it finds. */
  readonly checkers = new Set<() => void>([
    () => this.histories.check(),
    () => this.authors.check(this.ghost),
  ]);
  readonly spans: Spans;
  readonly programs: Programs;
  /** Some nodes start with --spare, or a length leaves members out. In any cluster a fault may make a spare of a member. */
  readonly hasSpares: boolean;
  readonly timing: Timing;
  readonly random: SeededRandom;
  /** Clocks run wrong by up to this part. */
  readonly drift: number;
  readonly #usurped: SimProcess[] = [];
  /** The ids of the nodes whose copies take long. */
  readonly slowCopies = new Set<string>();
  /** The error that ended a process; the first one ends the run. */
  failure: unknown;
  /** False: supervisors restart processes, and nobody does anything else. */
  hasOperator = true;
  /** Set if a fault or a drill may need them. */
  pastDisks: { of(machine: Machine): readonly (() => void)[]; stop(): void } | undefined;
  /** The record that was altered after the faults. */
  altered: Alteration | undefined;
  /** Of root, for all clients, if the cluster needs users. */
  token: string | undefined;
  readonly #options: ClusterOptions;
  readonly #flags: Flags;
  #installer: Installer | undefined;

  constructor(options: ClusterOptions) {
    this.#options = options;
    this.random = options.random;
    const { servers, spares, layout, coordinators = 0, nodes = 0, proxies = 0 } = options;
    this.timing = options.timing ?? this.random.pick(timings);
    this.spans = new Spans(options.isTraced ?? false, this.coverage);
    this.drift = options.drift ?? this.timing.drift * 0.99;
    this.programs = new Programs(
      this.random.fork(),
      this.coverage,
      servers === undefined ? options.isMixed : false,
    );
    this.network = new Network(this.schedule, this.random.fork());
    this.#flags = new Flags(this, options);
    this.hasSpares = (spares ?? layout?.replicas ?? layout?.length) !== undefined;
    if (layout?.setsMinimum) this.histories.askedMinimums.add(layout.minCopies);
    if (layout !== undefined) for (const site of serversOf(layout)) this.#addSite(site);
    else if (servers !== undefined) this.#addMachines('s', serverRoles, servers.count);
    else {
      this.#addMachines('coordinator-', ['coordinator'], coordinators);
      this.#addMachines('node-', ['node'], nodes);
      this.#addMachines('proxy-', ['proxy'], proxies);
    }
  }

  #addMachines(prefix: string, kinds: readonly PlaceKind[], members: number): void {
    const spares = kinds.includes('node') ? this.#options.spares : undefined;
    for (let i = 0; i < members + (spares?.count ?? 0); i += 1)
      this.add(`${prefix}${i + 1}`, { kinds, isSpare: i >= members, zone: spares?.zones[i] });
  }

  #addSite({ id, zone, kind }: Site): void {
    const isWitness = kind === 'witness';
    const kinds = isWitness ? (['coordinator'] as const) : serverRoles;
    this.add(id, { kinds, zone, isWitness, isSpare: kind === 'replica' });
  }

  /** One more machine, by default a server. It is not started. */
  add(id = `s${this.machines.length + 1}`, options: Partial<MachineOptions> = {}): Machine {
    const { schedule, random } = this;
    const { ignoreSync, hasBlobs } = this.#options;
    const machine = new Machine({
      id,
      kinds: serverRoles,
      schedule,
      random,
      ignoreSync,
      hasBlobs,
      ...options,
    });
    this.machines.push(machine);
    this.places.push(...machine.roles);
    return machine;
  }

  named(id: string): Machine {
    const machine = this.machines.find((each) => each.id === id);
    if (machine === undefined) throw new Error(`there is no machine ${id}`);
    return machine;
  }

  nodesOf(members: readonly { readonly id: string }[]): readonly Place[] {
    return this.of('node').filter((place) => members.some(({ id }) => id === place.id));
  }

  of(kind: PlaceKind): readonly Place[] {
    return this.places.filter((place) => place.kind === kind);
  }

  /** One transition: time in milliseconds, where, what. */
  trace(where: string, what: string): void {
    this.#options.trace?.(
      `${this.schedule.now.toFixed(3).padStart(11)} ${where.padEnd(14)} ${what}`,
    );
  }

  /** Of the newest cluster: a recovery begins another one. */
  get ghost(): Ghost {
    return this.histories.newest.ghost;
  }

  get committed(): CommittedChanges {
    return this.histories.newest.committed;
  }

  /** The nodes that are SERVING in the newest view. */
  get serving(): readonly Place[] {
    return this.nodesOf(servingOf(this.ghost.decided ?? { members: [] }));
  }

  /** A leader that has removed itself closes its coordinator, whose last status still says that it leads. So the newest term decides. */
  get leader(): Place | undefined {
    const leaders = this.places.filter(({ raft }) => raft?.status.isCurrent === true);
    return leaders.sort((a, b) => (b.raft?.status.term ?? 0) - (a.raft?.status.term ?? 0))[0];
  }

  /** The admin client of the command line, on the simulated network. */
  operator(): ClusterVerbs {
    const process = new SimProcess('operator', this.schedule, this.random.fork(), 0);
    const addresses = this.of('coordinator').map(({ machine }) => machine.address);
    const network = networkOf(process, this.network);
    return retriedVerbs({ addresses, clock: process.clock, network });
  }

  /** Ends the run after this step. */
  fail(error: unknown): void {
    this.failure ??= error;
  }

  /** Lets simulated time pass. Rejects with what a checker has found, or what has ended a process. */
  pass(milliseconds: number): Promise<void> {
    return this.schedule.runUntil(this.schedule.now + milliseconds, () => {
      const failure = this.failure ?? this.answers.failure ?? this.spans.failure;
      if (failure !== undefined) throw failure;
      for (const checker of this.checkers) checker();
    });
  }

  /** Lets time pass until it is so. Rejects if that takes too long. */
  async until(
    what: string,
    isSo: () => boolean | Promise<boolean>,
    wait: Wait = {},
  ): Promise<void> {
    const { withinMs = livenessMs, everyMs = 50, facts } = wait;
    for (const end = this.schedule.now + withinMs; !(await isSo()); await this.pass(everyMs))
      if (this.schedule.now >= end) check(false, 'liveness', what, { facts: facts?.() });
  }

  /** Lets time pass until the work is done. */
  async done<Result>(what: string, work: Promise<Result>): Promise<Result> {
    let isSettled = false;
    void Promise.allSettled([work]).then(() => {
      isSettled = true;
    });
    await this.until(what, () => isSettled, { everyMs: 10 });
    return work;
  }

  /** Such a cluster closes, and then takes a new server only after `member add`. */
  get usesKey(): boolean {
    return this.#options.usesKey === true;
  }

  get installer(): Installer {
    this.#installer ??= new Installer(this, this.random.fork());
    return this.#installer;
  }

  /** Is an installer adding or removing this server? Then no other operator does. */
  isInstalling(machine?: Named): boolean {
    const busy = [...(this.#installer?.busy ?? [])];
    return busy.some(({ id }) => machine === undefined || id === machine.id);
  }

  /** `member add`. A refusal is ignored. */
  addMember(operator: Operator, { id, address }: Machine, spare: boolean): void {
    // The promotion of a drained server is refused, with the advice to add it again.
    const isDrained = this.ghost.decided?.others.some((m) => m.id === id && m.drained);
    if (this.isInstalling({ id }) && !isDrained) return;
    this.histories.newest.changes.asksToAdd(id);
    operator.addMember({ id, address, spare, expectedEpoch: 0 }, 1_000).catch(() => undefined);
  }

  /** A server that the installer has removed without learning it prints `member add`, and an operator runs that. */
  undoRemovalsGivenUp(): void {
    const coordinator = this.leader?.coordinator;
    if (coordinator?.view === undefined) return;
    for (const machine of this.#installer?.givenUp ?? [])
      if (isKeptOut(coordinator.view, machine))
        this.addMember(coordinator.operator, machine, false);
  }

  /** `chain min-copies`; 0 is the default. A refusal is ignored. */
  setMinCopies(operator: Operator | undefined, count: number): void {
    this.histories.askedMinimums.add(count);
    operator?.setMinCopies({ count, expectedEpoch: 0 }, 1_000).catch(() => undefined);
  }

  startAll(): void {
    const { servers, hasEtcdFlags } = this.#options;
    if (hasEtcdFlags && this.#installer === undefined && servers?.founders !== undefined)
      this.installer.grow(this.machines.filter(({ isSpare }) => !isSpare).slice(servers.founders));
    for (const machine of this.machines) this.start(machine);
    this.#configure();
  }

  /** An operator asks until the chain has its length and its minimum. */
  #configure(): void {
    const { spares, layout, minCopies: count } = this.#options;
    const view = this.ghost.decided;
    const operator = this.leader?.coordinator?.operator;
    const refused = (): void => undefined;
    if (layout !== undefined) {
      if (!this.hasOperator || arrange(layout, view, operator) !== 'not yet') return;
    } else if (spares?.length && !view?.length)
      operator?.setChainLength({ length: spares.length, expectedEpoch: 0 }, 1_000).catch(refused);
    else if (count !== undefined && view?.minCopiesOverride === undefined)
      this.setMinCopies(operator, count);
    else return;
    this.schedule.after(300, () => this.#configure());
  }

  /** Does nothing if the machine runs. */
  start({ id }: Named): void {
    const machine = this.named(id);
    if (!machine.isUp && !this.#installer?.unannounced.has(machine)) this.#launch(machine);
  }

  /** The configuration of its next start. */
  configOf(machine: Machine, process: SimProcess): ServerConfig {
    return this.#flags.of(machine, process);
  }

  #launch(machine: Machine): void {
    machine.freeAddress?.();
    if (machine.isLost) return;
    const process = new SimProcess(machine.id, this.schedule, this.random.fork(), this.drift);
    machine.begin(process);
    this.network.lit(machine.id);
    this.trace(machine.id, 'starts');
    this.programs.starts(machine, this.ghost.decided);
    const isCurrent = (): boolean => !process.isDead && machine.process === process;
    const failed = (error: unknown): void => {
      if (isCurrent()) this.#exited(machine, error);
    };
    const host = this.#hostOf(machine, process, failed);
    machine.host = host;
    const config = this.#flags.of(machine, process);
    machine.listed = [...(config.coordinator?.cluster?.servers.keys() ?? [])];
    startServer(config, host)
      .then((running) => {
        if (isCurrent()) machine.running = running;
        return running.exited;
      })
      .then((end) => {
        if (end === 'restart' && isCurrent()) this.restart(machine, false);
      })
      .catch(failed);
  }

  restart(machine: Named, power: boolean): void {
    this.crash(machine, power);
    this.start(machine);
  }

  /** As SIGTERM does, or SIGINT if it does not leave the chain. @param exited called when the process has ended by itself */
  stop({ id }: Named, exited: () => void, { leaves = true } = {}): void {
    const machine = this.named(id);
    const { running, process } = machine;
    machine.running = undefined;
    machine.isStopping = true;
    running?.stop({ leaves });
    const end = (): void => {
      if (process?.isDead !== false) return;
      this.coverage.count('server stopped in order');
      this.crash(machine, false);
      exited();
    };
    // `start` reports the error.
    running?.exited.then(end, () => undefined);
  }

  #hostOf(machine: Machine, process: SimProcess, fatal: (error: unknown) => void): ProcessHost {
    const { id } = machine;
    const observer = new ProcessObserver(this, machine, process);
    const host = simHost({
      process,
      network: this.network,
      directories: directoriesOf(machine, process),
      spans: this.spans,
      responses: this.hasTinyBudget
        ? new TinyResponseMemory(process.clock, this.coverage)
        : undefined,
      observer,
      usesKey: this.#options.usesKey,
      wrap: (path, accept) => this.#wrapped(id, path, accept),
      serves: (clients) => {
        if (!process.isDead) machine.role('proxy').clients = clients;
      },
      logged: (text) => {
        if (process.isDead) return;
        machine.lastWarning = text;
        this.trace(id, text);
      },
      wentAstray: () => this.coverage.count('dial gone astray'),
      fatal,
    });
    host.life$.subscribe((event) => observer.lived(event));
    return host;
  }

  /** Checks the answers of nodes, and slows down watches and copies. */
  #wrapped(id: string, path: string, accept: Acceptor<never, never>): Acceptor<never, never> {
    if (path === KVService.session.path) return this.answers.watch(id, accept);
    if (path === ChainService.follow.path) {
      const gapMsOf = (to: string): number =>
        this.slowCopies.has(to) ? 0.7 * this.timing.detectionMs : 0;
      return slowCopies(accept as Acceptor<FollowDown, FollowUp>, this.schedule, gapMsOf);
    }
    if (path !== KVService.watch.path && path !== WatchService.watch.path) return accept;
    const slowed = (): void => this.coverage.count('watches read slowly');
    return slowReaders(accept, this.schedule, this.random.fork(), slowed);
  }

  /** An error has ended the process. Unless a fault explains it, the run has found a defect. */
  #exited(machine: Machine, error: unknown): void {
    const { reason, message } = KeychainError.from(error);
    this.trace(machine.id, `exits: ${message}`);
    const isDiskFailing = machine.roles.some(
      ({ disk, fileSystem }) => disk?.isFailing === true || fileSystem.isCauseOf(error),
    );
    // Too few of the others run for a replacement.
    const waitsForOthers = machine.halt === 'lastCoordinator';
    const coordinator = machine.role('coordinator');
    this.crash(machine, false);
    if (error instanceof CheckFailure) this.fail(error);
    else if (machine.halt === 'tooManyCopies') {
      // An operator does what the message says.
      if (this.hasOperator) machine.role('node').fileSystem.dropCopies('all');
    } else if (isDiskFailing) {
      if (reason === 'DISK_FULL') this.coverage.count('write did not fit');
      this.coverage.count('disk error');
    } else if (coordinator.older === true && (reason === 'CORRUPT' || reason === 'MEMBER_EXISTS')) {
      this.coverage.count('older folder refused');
      // An operator gives up a separate coordinator, and replaces that of a server.
      machine.isLost = !machine.isServer;
      if (this.hasOperator) {
        machine.replaces = true;
        coordinator.disk = undefined;
      }
    } else if (!waitsForOthers && machine.halt !== 'repeated') this.fail(error);
    this.schedule.after(300, () => this.start(machine));
  }

  /** Ends a process at once. `power`: unsynced data may be lost too, but nothing that a lying disk reported as synced. */
  crash({ id }: Named, power: boolean): void {
    const { roles, isUp } = this.named(id);
    if (!isUp) return;
    for (const { disk } of roles)
      if (disk?.isLying === true && !this.#options.ignoreSync) disk.ignoreSyncs(false);
    this.crashAsIs({ id }, power);
    for (const role of roles) this.#keepRemains(role);
  }

  #keepRemains({ kind, id, disk, hurt, rotten }: Place): void {
    const isWhole = kind !== 'proxy' && hurt === undefined && rotten !== true;
    if (disk === undefined || !isWhole || this.remains.length >= remainsMax) return;
    if (holdsAltered(this, { disk })) return;
    this.remains.push({ id, disk: disk.copy() });
  }

  /** A power cut that also loses the data that a lying disk reported as synced. */
  crashAsIs({ id }: Named, power: boolean): void {
    const machine = this.named(id);
    if (machine.process === undefined || !machine.isUp) return;
    this.trace(id, power ? 'crashes without power' : 'crashes');
    machine.end(power);
    this.network.dropProcess(machine.process, !power);
  }

  /** The machine is down afterwards. */
  changeDisk(machine: Machine, disk = new Disk()): void {
    this.crash(machine, true);
    this.trace(machine.id, `gets ${disk === machine.formerDisk ? 'its former' : 'an empty'} disk`);
    machine.mount(disk);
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
    this.#launch(place.machine);
  }

  /** Ends usurped processes that still run. */
  endUsurped(): void {
    for (const process of this.#usurped.splice(0)) {
      process.end();
      this.network.dropProcess(process);
    }
  }

  /** Does it run a program that can't read all records? */
  isOutdated({ id }: Named): boolean {
    return this.programs.levelOf(id) < (this.ghost.decided?.records ?? 0);
  }

  isDown(place: Place): boolean {
    return !place.machine.isUp;
  }

  /** Does it run, neither paused nor told to stop? */
  isWell(place: Place): boolean {
    return !this.isDown(place) && place.process?.isPaused === false && !place.machine.isStopping;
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
}
