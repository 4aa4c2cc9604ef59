import { crc32 } from 'node:zlib';
import { comparePaceDefault } from '../../../src/chain/protocol/comparison.js';
import { heldMsMax } from '../../../src/coordinator/detector/limits.js';
import { CheckFailure, check } from '../base/check.js';
import { SeededRandom } from '../base/seeded-random.js';
import type { RevisionOperation } from '../revisions/operation.js';
import { alterRecord, endTie, isRepaired } from './alterations.js';
import { SimArchive } from './archive.js';
import { enableUsers } from './client.js';
import { SimCluster } from './cluster.js';
import { Core } from './core.js';
import { inject } from './fault-plan.js';
import { LeaseHolders } from './lease-holders.js';
import { mixedPlanOf, type Plan } from './plan.js';
import { compareWithReplay } from './replicas.js';
import { Watchers } from './watchers.js';
import { Weather } from './weather.js';
import { Workload } from './workload.js';

export interface SimResult {
  readonly seed: number;
  readonly plan: Plan;
  readonly events: number;
  readonly operations: number;
  readonly simulatedMs: number;
  /** Hash of every transition that was traced. */
  readonly hash: number;
  readonly met: ReadonlyMap<string, number>;
  /** The error, the checker that found it, and the transitions before it. */
  readonly failure?: {
    readonly error: unknown;
    readonly checker: string;
    readonly trace: readonly string[];
    readonly history: readonly RevisionOperation[];
  };
}

export interface SimOptions {
  readonly faultsMs?: number;
  readonly ignoreSync?: boolean;
  /** Only these of the planned faults. */
  readonly faults?: readonly number[];
  /** Clocks run wrong by up to this part: then guarantees that rest on their bound aren't checked. */
  readonly drift?: number;
}

/** Milliseconds of simulated time within which a healed core must serve with every node. The last node may be held back. */
const healMs = 60_000 + heldMsMax;
const chunkMs = 50;
const lonelyWrites = 6;
const shortSilenceMs = 1_000;
/** Milliseconds for which the core must stay whole: longer than detection and a read lease together. */
const wholeMs = 2_500;

/** One seed: a cluster, clients, faults; then a core heals, and must serve and converge. */
export async function runSeed(seed: number, options: SimOptions = {}): Promise<SimResult> {
  const plan = mixedPlanOf(seed, options.faultsMs ?? 8_000);
  const trace: string[] = [];
  let hash = 0;
  const archive = SimArchive.faulty(new SeededRandom(plan.workloadSeed ^ plan.coreSeed));
  const cluster = new SimCluster({
    ...plan,
    archive,
    random: new SeededRandom(plan.clusterSeed),
    ignoreSync: options.ignoreSync ?? false,
    ...(options.drift === undefined ? undefined : { drift: options.drift }),
    // One run in four: tracing writes to the disk as well.
    isTraced: seed % 4 === 3,
    hasTinyBudget: seed % 7 === 5,
    // In one run in four nodes forget clients that may still try again: these must be refused, and nothing runs twice.
    sessionSilenceMs: seed % 4 === 1 ? shortSilenceMs : undefined,
    compareMs: plan.compareMs,
    trace: (line) => {
      trace.push(line);
      hash = crc32(line, hash);
    },
  });
  cluster.ghost.isTimely = options.drift === undefined;
  cluster.answers.isTimely = options.drift === undefined;
  const workload = new Workload(cluster, new SeededRandom(plan.workloadSeed), plan.keys);
  const run = new Run(cluster, workload, plan, options);
  let failure: SimResult['failure'];
  try {
    await run.all(archive);
  } catch (error) {
    const checker = error instanceof CheckFailure ? error.checker : 'assertion';
    cluster.trace('end', JSON.stringify(situation(cluster)));
    failure = { error, checker, trace, history: workload.recorder.operations };
  }
  const { counters } = cluster.network;
  for (const [what, times] of Object.entries(counters)) {
    if (times > 0) cluster.coverage.count(`fault: message ${what}`, times);
  }
  return {
    seed,
    plan,
    events: cluster.schedule.events,
    operations: workload.recorder.answered,
    simulatedMs: cluster.schedule.now,
    hash,
    met: cluster.coverage.met,
    ...(failure === undefined ? undefined : { failure }),
  };
}

class Run {
  readonly #cluster: SimCluster;
  readonly #workload: Workload;
  readonly #watchers: Watchers;
  readonly #holders: LeaseHolders;
  readonly #plan: Plan;
  readonly #options: SimOptions;

  constructor(cluster: SimCluster, workload: Workload, plan: Plan, options: SimOptions) {
    this.#cluster = cluster;
    this.#workload = workload;
    this.#watchers = new Watchers(cluster, new SeededRandom(plan.watchSeed));
    this.#holders = new LeaseHolders(cluster, new SeededRandom(plan.leaseSeed), workload);
    this.#plan = plan;
    this.#options = options;
  }

  async all(archive: SimArchive): Promise<void> {
    const { schedule } = this.#cluster;
    const plan = this.#plan;
    const workload = this.#workload;
    this.#cluster.startAll();
    await this.#until(plan.warmUpMs);
    if (plan.hasUsers === true)
      await this.#done(
        enableUsers(this.#cluster, new SeededRandom(plan.coreSeed)),
        'users are enabled',
      );
    workload.start(plan.clients, plan.pauseMs, true);
    this.#watchers.start(plan.watchers, workload.keys);
    this.#holders.start(plan.leaseHolders);
    await this.#faults();
    const core = await this.#end(new SeededRandom(plan.coreSeed));
    this.#cluster.trace('core', core.describe());
    await this.#heal(core);
    workload.stop();
    await this.#while(() => !workload.isIdle, 'clients end');
    await this.#endLeases();
    await this.#writeAlone(new SeededRandom(plan.coreSeed));
    await this.#endWatches();
    // A stream that broke then may cost a member its place later.
    await this.#heal(core);
    // A snapshot would copy the wrong value that the next step plants, with its right checksum.
    await this.#restore(archive);
    await this.#alter(core, new SeededRandom(plan.coreSeed));
    await this.#done(workload.readAll(core.nodes), 'every key is read at every node');
    if (this.#cluster.hasSpares) await this.#while(() => !core.isWhole, 'every spare is current');
    await this.#until(schedule.now + 500);
    await this.#done(compareWithReplay(this.#cluster), 'every log is replayed');
    if (this.#options.drift === undefined) workload.recorder.check();
  }

  async #faults(): Promise<void> {
    const { schedule } = this.#cluster;
    const { faults, faultsMs } = this.#plan;
    const weather = new Weather(this.#cluster);
    const from = schedule.now;
    for (const fault of faults) {
      if (this.#options.faults?.includes(fault.index) === false) continue;
      schedule.at(from + fault.at, () => inject(weather, fault));
    }
    await this.#until(from + faultsMs);
    weather.end();
  }

  /** The faults are over: chooses the processes that are healed. */
  async #end(random: SeededRandom): Promise<Core> {
    const cluster = this.#cluster;
    if (this.#plan.ending === 'all heal') return Core.all(cluster);
    if (this.#plan.ending === 'a core heals') return Core.some(cluster, random);
    await this.#heal(Core.all(cluster));
    const core = Core.someServing(cluster, random);
    cluster.trace('nodes', 'lose power together');
    for (const place of cluster.of('node')) cluster.crash(place, true);
    // Up to three times detection: no node may be removed while no serving node is heard.
    await this.#until(cluster.schedule.now + random.between(0, 3 * cluster.timing.detectionMs));
    // The nodes of the core come back one by one.
    for (const place of cluster.of('node')) {
      if (!core.has(place)) continue;
      const after = random.between(0, 3_000);
      cluster.schedule.after(after, () => cluster.isDown(place) && cluster.start(place));
    }
    await this.#until(cluster.schedule.now + 3_000);
    return core;
  }

  /** The core must recover by itself, and stay whole: a paused process learns late of what happened. */
  async #heal(core: Core): Promise<void> {
    const { schedule } = this.#cluster;
    const deadline = schedule.now + healMs;
    let wholeSince = schedule.now;
    while (schedule.now - wholeSince < wholeMs) {
      if (!core.isWhole) wholeSince = schedule.now;
      core.heal();
      const isLate = schedule.now >= deadline;
      check(!isLate, 'liveness', 'a healed core serves with every node', {});
      await this.#until(schedule.now + chunkMs);
    }
  }

  /** Writes that no other write follows, while streams break for a moment: none may need a later write to be answered. */
  async #writeAlone(random: SeededRandom): Promise<void> {
    const { schedule, network, coverage } = this.#cluster;
    for (let round = 0; round < lonelyWrites; round += 1) {
      const broken = network.counters.broken;
      network.breakChance = random.between(0.02, 0.3);
      const written = this.#workload.writeAlone();
      await this.#until(schedule.now + random.between(1, 20));
      network.calm();
      const isKnown = written.then((known) => {
        check(known, 'liveness', 'a write that nothing follows is answered');
      });
      await this.#done(isKnown, 'a write that nothing follows ends');
      if (network.counters.broken > broken) coverage.count('written alone while streams broke');
    }
  }

  async #endLeases(): Promise<void> {
    const holders = this.#holders;
    holders.stop();
    await this.#while(() => !holders.isIdle, 'clients with leases end');
    const isOpen = (): boolean => holders.open.length > 0;
    await this.#while(isOpen, 'an abandoned lease ends', () => holders.open);
  }

  async #endWatches(): Promise<void> {
    const watchers = this.#watchers;
    watchers.stop();
    const isLate = (): boolean => watchers.late.length > 0;
    await this.#while(isLate, 'each watch is told of everything', () => watchers.late);
    watchers.close();
  }

  async #restore(archive: SimArchive): Promise<void> {
    archive.heal();
    await this.#done(archive.caughtUp(this.#cluster), 'every commit reaches the archive');
    await this.#done(archive.checkRestores(this.#cluster), 'the archive is restored');
  }

  /** Alters one record on one disk: the cluster must find it, and resync only the stores that have it (R18). */
  async #alter(core: Core, random: SeededRandom): Promise<void> {
    const cluster = this.#cluster;
    if (this.#plan.compareMs >= comparePaceDefault.intervalMs) return;
    alterRecord(cluster, random);
    if (cluster.altered === undefined) return;
    const isOpen = (): boolean => {
      endTie(cluster);
      return !isRepaired(cluster, core.nodes) || !core.isWhole;
    };
    await this.#while(isOpen, 'an altered object is found and repaired');
    cluster.coverage.count('altered object mended');
    // A failing disk may not have synced since.
    for (const place of cluster.of('node')) {
      if (place.disk?.isFailing === true) cluster.crash(place, false);
    }
    await this.#heal(core);
  }

  async #until(time: number): Promise<void> {
    const { schedule, ghost, raftWatch } = this.#cluster;
    await schedule.runUntil(time, () => {
      ghost.check();
      raftWatch.check();
      this.#holders.look();
      const { failure: found, answers, spans } = this.#cluster;
      const clients = [this.#workload, this.#watchers, this.#holders];
      const ofClients = clients.find((each) => each.failure !== undefined)?.failure;
      const failure = found ?? answers.failure ?? ofClients ?? spans.failure;
      if (failure !== undefined) throw failure;
    });
  }

  async #while(
    isSo: () => boolean,
    what: string,
    findings: () => readonly unknown[] = () => [],
  ): Promise<void> {
    const { schedule } = this.#cluster;
    const deadline = schedule.now + healMs;
    while (isSo()) {
      const isLate = schedule.now >= deadline;
      check(!isLate, 'liveness', what, isLate ? { findings: findings() } : {});
      await this.#until(schedule.now + chunkMs);
    }
  }

  /** Runs the schedule until the work is done. */
  async #done(work: Promise<void>, what: string): Promise<void> {
    let ended = false;
    let failure: unknown;
    work
      .catch((error: unknown) => {
        failure = error;
      })
      .finally(() => {
        ended = true;
      });
    await this.#while(() => !ended, what);
    if (failure !== undefined) throw failure;
  }
}

function situation(cluster: SimCluster): Readonly<Record<string, unknown>> {
  const view = cluster.ghost.decided;
  return {
    view: view && {
      epoch: view.epoch,
      length: view.length,
      records: view.records,
      members: view.members.map((m) => `${m.id}:${m.state}`),
      others: view.others.map(
        (m) => `${m.id}:${m.state}${m.spare ? ' spare' : ''}${m.drained ? ' drained' : ''}`,
      ),
    },
    nodes: cluster.of('node').map(({ id, node, process, hurt }) => ({
      id,
      hurt,
      dead: process?.isDead,
      seen: node?.state.seen?.epoch,
      active: node?.state.active?.epoch,
      last: node?.state.ledger.last.index,
      watermark: node?.state.ledger.watermark.index,
      authority: node?.state.authority,
      bootWait: node && Math.round(node.state.bootWaitUntil),
      now: process && Math.round(process.clock.monotonic()),
      held: node && [...node.state.held],
      given: node && [...node.state.given.keys()],
      up: node?.state.up,
      down: node?.state.down,
      replica: node?.state.replica,
      fedSpares: node && [...node.state.spares.values()].map(({ from }) => from.id),
      parked: node?.state.hellos.length,
      findings: node?.state.findings,
    })),
    streams: cluster.network.describe(),
    coordinators: cluster.of('coordinator').map(({ id, raft, lost }) => ({
      id,
      lost,
      ...raft?.status,
    })),
  };
}
