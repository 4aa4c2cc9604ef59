import { rm } from 'node:fs/promises';
import { setTimeout as pause } from 'node:timers/promises';
import type { KeychainClient, View } from '../../../../src/client/client.js';
import { MemberState } from '../../../../src/gen/keychaindb/v1/coordinator.js';
import type { SeededRandom } from '../../base/seeded-random.js';
import { type LabProcess, servingIds } from '../../processes/cluster.js';
import { endConnections, obstacleToEndConnections } from '../../processes/connections.js';
import { type Network, outside } from '../../processes/network.js';
import type { Run } from '../run/run.js';

type Kind = 'kill' | 'stop' | 'cut' | 'divide' | 'kill all nodes' | 'remove folder';

/** A kind is the more likely the more often it stands here. */
const kinds: readonly Kind[] = [
  ...(['kill', 'kill', 'kill', 'kill', 'kill', 'kill', 'kill', 'kill'] as const),
  ...(['stop', 'stop', 'stop', 'stop', 'stop', 'stop', 'stop'] as const),
  ...(['cut', 'cut', 'cut', 'cut', 'cut', 'cut', 'cut', 'cut', 'cut', 'cut'] as const),
  ...(['divide', 'divide', 'divide', 'kill all nodes', 'remove folder', 'remove folder'] as const),
];
const roles: readonly LabProcess['role'][] = [
  ...(['node', 'node', 'node', 'node'] as const),
  ...(['coordinator', 'coordinator', 'proxy'] as const),
];
/** From one process to another. */
type Way = readonly [from: string, to: string];

export async function atRandom(run: Run): Promise<void> {
  const obstacle = run.hasNetwork ? undefined : await obstacleToEndConnections();
  if (obstacle !== undefined) run.say(`skipped: cuts: ${obstacle}`);
  const injected = new Faults(run, obstacle === undefined);
  await injected.run(performance.now() + 1_000 * (run.settings.seconds ?? 60));
  const { kills, stops, cuts, foldersRemoved } = injected;
  run.say(`${kills} kills, ${stops} stops, ${cuts} cuts, ${foldersRemoved} folders removed`);
}

/** Kills, stops and cuts real processes by a seeded schedule, and brings every one of them back. */
class Faults {
  kills = 0;
  stops = 0;
  cuts = 0;
  foldersRemoved = 0;
  readonly #run: Run;
  /** Can TCP connections be ended from outside? */
  readonly #endsConnections: boolean;
  readonly #coordinators: ReadonlyMap<string, KeychainClient>;
  /** Processes with a fault under way: they get no second one. */
  readonly #faulty = new Set<string>();
  readonly #underWay = new Set<Promise<unknown>>();

  constructor(run: Run, endsConnections: boolean) {
    this.#run = run;
    this.#endsConnections = endsConnections;
    const { lab } = run;
    this.#coordinators = new Map(
      lab
        .of('coordinator')
        .map(({ id, grpc }) => [id, lab.client({ endpoints: [grpc], timeoutMs: 1_000 })]),
    );
  }

  /** Begins faults until the given time; resolves when the last fault is over. */
  async run(end: number): Promise<void> {
    const random = this.#run.random.fork();
    while (performance.now() < end) {
      const step = random.fork();
      await pause(step.between(200, 2_000));
      await this.#next(step);
    }
    await Promise.all(this.#underWay);
  }

  async #next(random: SeededRandom): Promise<void> {
    const kind = random.pick(kinds);
    if (kind === 'remove folder') return this.#removeFolder(random);
    if (kind === 'kill all nodes') return this.#killAllNodes(random);
    if (kind === 'divide') return this.#beginDivision(random);
    const victim = this.#victim(random);
    if (victim === undefined) return;
    if (kind === 'kill') this.#begin(victim.id, this.#kill(victim.id, random.between(0, 4_000)));
    if (kind === 'stop') this.#begin(victim.id, this.#stop(victim.id, lasting(random)));
    if (kind === 'cut') this.#begin(victim.id, this.#cut(victim, random));
  }

  #begin(id: string, fault: Promise<void>): void {
    this.#faulty.add(id);
    const work = this.#run.report
      .attempt(id, () => fault)
      .finally(() => {
        this.#faulty.delete(id);
        this.#underWay.delete(work);
      });
    this.#underWay.add(work);
  }

  /**
   * Picks a process to hurt. A majority of the nodes and of the coordinators, and one proxy, are left alone: a chain
   * that can't go on can't show differences either.
   */
  #victim(random: SeededRandom): LabProcess | undefined {
    const role = random.pick(roles);
    const all = this.#run.lab.of(role);
    const sound = all.filter(({ id }) => !this.#faulty.has(id));
    const left = role === 'proxy' ? 1 : Math.floor(all.length / 2) + 1;
    return sound.length > left ? random.pick(sound) : undefined;
  }

  async #kill(id: string, forMs: number): Promise<void> {
    this.#run.say(`kill ${id} for ${Math.round(forMs)} ms`);
    this.kills += 1;
    await this.#run.lab.kill(id);
    await pause(forMs);
    this.#run.lab.start(id);
  }

  async #stop(id: string, forMs: number): Promise<void> {
    this.#run.say(`stop ${id} for ${Math.round(forMs)} ms`);
    this.stops += 1;
    this.#run.lab.signal(id, 'SIGSTOP');
    await pause(forMs);
    this.#run.lab.signal(id, 'SIGCONT');
  }

  async #cut({ id, grpc }: LabProcess, random: SeededRandom): Promise<void> {
    if (this.#run.hasNetwork) return this.#cutOff(this.#run.network, id, random);
    if (!this.#endsConnections) return;
    this.#run.say(`end the connections of ${id}`);
    this.cuts += 1;
    await endConnections(Number(grpc.split(':')[1]));
  }

  #beginDivision(random: SeededRandom): void {
    const name = 'division';
    if (!this.#run.hasNetwork || this.#faulty.has(name)) return;
    this.#begin(name, this.#divide(this.#run.network, random));
  }

  /** Cuts the processes into two sides, in one or both directions. Clients are on one side, or reach both. */
  async #divide(network: Network, random: SeededRandom): Promise<void> {
    const one: string[] = [];
    const other: string[] = [];
    for (const { id } of this.#run.lab.processes) (random.chance(0.5) ? one : other).push(id);
    if (random.chance(0.5)) other.push(outside);
    const isOneWay = random.chance(0.3);
    const forMs = lasting(random);
    const sides = `${one.join(' ')} ${isOneWay ? '->' : '<->'} ${other.join(' ')}`;
    const ways = one.flatMap((from) =>
      other.flatMap((to): Way[] => [[from, to], ...(isOneWay ? [] : [[to, from] as const])]),
    );
    this.#run.say(`divide for ${Math.round(forMs)} ms: ${sides}`);
    await this.#cutFor(network, ways, forMs);
  }

  async #cutFor(network: Network, ways: readonly Way[], forMs: number): Promise<void> {
    this.cuts += 1;
    await Promise.all(ways.map(([from, to]) => network.cut(from, to)));
    await pause(forMs);
    await Promise.all(ways.map(([from, to]) => network.heal(from, to)));
  }

  /**
   * Cuts a process off from one other process or from all, in one or both directions. Clients mostly still reach the
   * process, so it has to know by itself which requests it may still answer.
   */
  async #cutOff(network: Network, id: string, random: SeededRandom): Promise<void> {
    const others = this.#run.lab.processes.map((each) => each.id).filter((o) => o !== id);
    const peers = random.pick([others, others, [...others, outside], [random.pick(others)]]);
    const arrow = random.pick(['->', '<-', '<->'] as const);
    const forMs = lasting(random);
    const all = peers.includes(outside) ? 'everyone' : 'all processes';
    const name = peers.length === 1 ? (peers[0] ?? '') : all;
    this.#run.say(`cut ${id} ${arrow} ${name} for ${Math.round(forMs)} ms`);
    const ways = peers.flatMap((peer): Way[] => [
      ...(arrow === '<-' ? [] : [[id, peer] as const]),
      ...(arrow === '->' ? [] : [[peer, id] as const]),
    ]);
    await this.#cutFor(network, ways, forMs);
  }

  /** No node is left to serve: the chain goes on from the stores, in any order of their return. */
  async #killAllNodes(random: SeededRandom): Promise<void> {
    await Promise.all(this.#underWay);
    this.#run.say('kill all nodes');
    for (const { id } of this.#run.lab.of('node')) {
      this.#begin(id, this.#kill(id, random.between(0, 3_000)));
    }
  }

  /**
   * A node loses its folder while it is down. Nothing else goes wrong meanwhile, and other nodes serve: their stores
   * have every acknowledged write.
   */
  async #removeFolder(random: SeededRandom): Promise<void> {
    const { lab } = this.#run;
    const copies = Math.min(3, lab.of('node').length);
    await Promise.all(this.#underWay);
    const before = await this.#untilAgreed((view) => servingIds(view).length >= copies);
    const id = random.pick(servingIds(before));
    const { incarnation = 0 } = before.members.find((member) => member.id === id) ?? {};
    const forMs = random.between(0, 3_000);
    this.#run.say(`kill ${id} and remove its folder, for ${Math.round(forMs)} ms`);
    this.kills += 1;
    await lab.kill(id);
    const now = await this.#untilAgreed(() => true);
    const isSafe = servingIds(now).some((other) => other !== id);
    if (isSafe) {
      await rm(lab.named(id).dataDir, { recursive: true });
      this.foldersRemoved += 1;
    } else {
      this.#run.say(`${id} keeps its folder: no other one serves`);
    }
    await pause(forMs);
    this.#run.lab.start(id);
    await this.#untilAgreed(({ members }) =>
      members.some(
        (m) => m.id === id && m.state === MemberState.SERVING && m.incarnation > incarnation,
      ),
    );
    this.#run.say(`${id} serves again`);
  }

  /** Resolves when every running coordinator shows the same view, as wanted: a single coordinator may show an old one. */
  async #untilAgreed(isSo: (view: View) => boolean): Promise<View> {
    const agreed = async (): Promise<View> => {
      const running = [...this.#coordinators].filter(([id]) => this.#run.lab.shouldRun(id));
      const shown = await Promise.all(running.map(([, client]) => client.members()));
      const [view] = shown;
      if (view && shown.every(({ epoch }) => epoch === view.epoch) && isSo(view)) return view;
      throw new Error(JSON.stringify(shown));
    };
    return this.#run.eventually('the coordinators agree', agreed);
  }
}

/** Half of the faults last long enough for the chain to go on without a node, which takes up to two seconds. */
function lasting(random: SeededRandom): number {
  return random.chance(0.5) ? random.between(200, 2_000) : random.between(2_500, 5_000);
}
