import { crc32 } from '../../../src/base/crc32.js';
import { comparePaceDefault } from '../../../src/chain/protocol/divergence/comparison.js';
import { CheckFailure, check } from '../base/check.js';
import { SeededRandom } from '../base/seeded-random.js';
import type { RevisionOperation } from '../revisions/operation.js';
import { alterRecord, endTie, isRepaired } from './alterations.js';
import { SimArchive } from './archive.js';
import { enableUsers } from './client.js';
import { Clients } from './clients.js';
import { SimCluster } from './cluster.js';
import { Core } from './core.js';
import type { Met } from './coverage.js';
import { Drills } from './drills.js';
import { inject } from './fault-plan.js';
import { survivesFounding } from './founding.js';
import { strikeDuringCopy } from './long-copy.js';
import { destroyMinority } from './lost-minority.js';
import { LostQuorum } from './lost-quorum.js';
import { drillMember } from './member-drills.js';
import { mixedPlanOf, type Plan } from './plan.js';
import { provokingPlan } from './rare-situations.js';
import { compareWithReplay } from './replicas.js';
import { PastDisks } from './reverts.js';
import { Weather } from './weather.js';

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
  /** A small run that aims at this situation, in place of the usual draw. */
  readonly provoke?: Met | undefined;
  readonly ignoreSync?: boolean;
  /** Only these of the planned faults. */
  readonly faults?: readonly number[];
  /** Clocks run wrong by up to this part: then guarantees that rest on their bound aren't checked. */
  readonly drift?: number;
}

const lonelyWrites = 6;

/** One seed: a cluster, clients, faults; then a core heals, and must serve and converge. */
export function runSeed(seed: number, options: SimOptions = {}): Promise<SimResult> {
  const { provoke, faultsMs = 8_000 } = options;
  return runPlan(provoke ? provokingPlan(provoke, seed) : mixedPlanOf(seed, faultsMs), options);
}

export async function runPlan(plan: Plan, options: SimOptions = {}): Promise<SimResult> {
  const { seed } = plan;
  const trace: string[] = [];
  let hash = 0;
  // The checker of the archive follows one cluster id.
  const keepsId = plan.hitsFounding !== true && plan.ending !== 'lost quorum';
  const archive = !keepsId
    ? undefined
    : SimArchive.faulty(new SeededRandom(plan.workloadSeed ^ plan.coreSeed));
  const cluster = new SimCluster({
    ...plan,
    hasEtcdFlags: plan.topology !== '--cluster',
    variesLists: true,
    // Without the key a cluster with users stands for one with peer certificates.
    usesKey: plan.hasUsers === true && (plan.topology === 'learners' || !plan.servers?.founders),
    archive,
    random: new SeededRandom(plan.clusterSeed),
    ignoreSync: options.ignoreSync ?? false,
    ...(options.drift === undefined ? undefined : { drift: options.drift }),
    trace: (line) => {
      trace.push(line);
      hash = crc32(Buffer.from(line), hash);
    },
  });
  cluster.ghost.isTimely = options.drift === undefined;
  cluster.answers.isTimely = options.drift === undefined;
  const clients = new Clients(cluster, plan);
  const { workload } = clients;
  const run = new Run(cluster, clients, plan, options);
  let failure: SimResult['failure'];
  // It would end a real process.
  const rejected = (error: unknown): void =>
    cluster.fail(new CheckFailure('unhandled rejection', String(error)));
  process.on('unhandledRejection', rejected);
  try {
    await run.all(archive);
  } catch (error) {
    const checker = error instanceof CheckFailure ? error.checker : 'assertion';
    cluster.trace('end', JSON.stringify(situation(cluster)));
    failure = { error, checker, trace, history: workload.recorder.operations };
  }
  process.off('unhandledRejection', rejected);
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
  readonly #clients: Clients;
  readonly #plan: Plan;
  readonly #options: SimOptions;

  constructor(cluster: SimCluster, clients: Clients, plan: Plan, options: SimOptions) {
    this.#cluster = cluster;
    this.#clients = clients;
    this.#plan = plan;
    this.#options = options;
  }

  async all(archive: SimArchive | undefined): Promise<void> {
    const [cluster, clients, plan] = [this.#cluster, this.#clients, this.#plan];
    const random = new SeededRandom(plan.coreSeed);
    const needsPast =
      plan.memberDrill === 'bootsOldDisk' || plan.faults.some(({ kind }) => kind === 'old disk');
    if (needsPast) cluster.pastDisks = new PastDisks(cluster);
    cluster.startAll();
    await cluster.pass(plan.warmUpMs);
    if (plan.hasUsers === true)
      await cluster.done('users are enabled', enableUsers(cluster, random.fork()));
    clients.start();
    archive?.begin(cluster);
    if (plan.hitsFounding !== true) await this.#faults();
    else if (!(await survivesFounding(cluster, clients, () => this.#faults()))) return;
    const core = await this.#end(random.fork());
    cluster.pastDisks?.stop();
    cluster.trace('core', core.describe());
    await core.recover();
    await clients.stop();
    await clients.endLeases();
    await this.#writeAlone(random.fork());
    await clients.endWatches();
    // A stream that broke then may cost a member its place later.
    await core.recover();
    // A snapshot would copy the wrong value that the next step plants, with its right checksum.
    if (archive !== undefined) await this.#restore(archive);
    await this.#alter(core, random.fork());
    await checkData(cluster, clients, core);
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
    await this.#cluster.pass(faultsMs);
    weather.end();
  }

  /** The faults are over: chooses the processes that are healed. */
  async #end(random: SeededRandom): Promise<Core> {
    const cluster = this.#cluster;
    if (this.#plan.servers !== undefined) return this.#endServers(random);
    if (this.#plan.ending === 'all heal') return Core.all(cluster);
    if (this.#plan.ending === 'a core heals') return Core.some(cluster, random);
    await Core.all(cluster).recover();
    const core = Core.someServing(cluster, random);
    cluster.trace('nodes', 'lose power together');
    for (const place of cluster.of('node')) cluster.crash(place, true);
    // Up to three times detection: no node may be removed while no serving node is heard.
    await cluster.pass(random.between(0, 3 * cluster.timing.detectionMs));
    // The nodes of the core come back one by one.
    for (const place of cluster.of('node')) {
      if (!core.has(place)) continue;
      const after = random.between(0, 3_000);
      cluster.schedule.after(after, () => cluster.start(place));
    }
    await cluster.pass(3_000);
    return core;
  }

  async #endServers(random: SeededRandom): Promise<Core> {
    const [cluster, { ending, layout, drills = [] }] = [this.#cluster, this.#plan];
    if (ending === 'a core heals') return destroyMinority(cluster, this.#clients, random, false);
    const all = Core.all(cluster);
    await all.recover();
    cluster.pastDisks?.stop();
    const { memberDrill } = this.#plan;
    if (memberDrill !== undefined) await drillMember(cluster, random.fork(), memberDrill);
    if (this.#plan.hasLongCopy === true) {
      await strikeDuringCopy(cluster, random.fork());
      return Core.all(cluster);
    }
    if (ending === 'lost quorum') {
      await new LostQuorum(cluster, this.#clients).strike();
      await all.recover();
    } else if (layout !== undefined) {
      const drilled = new Drills(cluster, this.#clients, layout, random.fork());
      const core = await drilled.run(drills, ending === 'blackout');
      if (core !== undefined) return core;
      await all.recover();
    }
    if (ending === 'blackout') for (const machine of cluster.machines) cluster.crash(machine, true);
    return destroyMinority(cluster, this.#clients, random, true);
  }

  /** Writes that no other write follows, while streams break for a moment: none may need a later write to be answered. */
  async #writeAlone(random: SeededRandom): Promise<void> {
    const { network, coverage } = this.#cluster;
    for (let round = 0; round < lonelyWrites; round += 1) {
      const broken = network.counters.broken;
      network.breakChance = random.between(0.02, 0.3);
      const written = this.#clients.workload.writeAlone();
      await this.#cluster.pass(random.between(1, 20));
      network.calm();
      const isKnown = written.then((known) => {
        check(known, 'liveness', 'a write that nothing follows is answered');
      });
      await this.#cluster.done('a write that nothing follows ends', isKnown);
      if (network.counters.broken > broken) coverage.count('written alone while streams broke');
    }
  }

  async #restore(archive: SimArchive): Promise<void> {
    archive.heal();
    await this.#cluster.done('every commit reaches the archive', archive.caughtUp(this.#cluster));
    await this.#cluster.done('the archive is restored', archive.checkRestores(this.#cluster));
  }

  /** Alters one record on one disk: the cluster must find it, and resync only the stores that have it (R18). */
  async #alter(core: Core, random: SeededRandom): Promise<void> {
    const cluster = this.#cluster;
    if (this.#plan.compareMs >= comparePaceDefault.compareInterval) return;
    alterRecord(cluster, random);
    if (cluster.altered === undefined) return;
    const isOpen = (): boolean => {
      endTie(cluster);
      return !isRepaired(cluster, core.nodes) || !core.isWhole;
    };
    await cluster.until('an altered object is found and repaired', () => !isOpen());
    cluster.coverage.count('altered object mended');
    // A failing disk may not have synced since.
    for (const place of cluster.of('node')) {
      if (place.disk?.isFailing === true) cluster.crash(place, false);
    }
    await core.recover();
  }
}

/** The end of a run, without other clients: every node of the core has the committed data, and every answer agrees with the log. */
export async function checkData(
  cluster: SimCluster,
  { workload }: Clients,
  core: Core,
): Promise<void> {
  await cluster.done('every key is read at every node', workload.readAll(core.nodes));
  if (cluster.hasSpares) await cluster.until('every spare is current', () => core.isWhole);
  await cluster.pass(500);
  await cluster.done('every log is replayed', compareWithReplay(cluster));
  if (cluster.ghost.isTimely) workload.recorder.check();
}

function situation(cluster: SimCluster): Readonly<Record<string, unknown>> {
  const view = cluster.ghost.decided;
  return {
    view: view && {
      epoch: view.epoch,
      length: view.length,
      minCopies: view.minCopies,
      eligible: view.eligible?.stores.map(({ id }) => id),
      records: view.records,
      zones: view.zones?.names,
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
    coordinators: cluster.of('coordinator').map(({ id, raft, machine }) => ({
      id,
      lost: machine.isLost,
      ...raft?.status,
    })),
  };
}
