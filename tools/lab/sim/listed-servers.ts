import { toHex } from '../../../src/base/bytes.js';
import { timingDefault } from '../../../src/base/timing.js';
import { servingOf } from '../../../src/chain/protocol/views.js';
import type { NodeHandle } from '../../../src/chain/runtime.js';
import type { View } from '../../../src/gen/keychaindb/v1/coordinator.js';
import { noPages } from '../../../src/net/http/web-pages.js';
import { isMajority, votersOf } from '../../../src/raft/group.js';
import type { RaftHandle } from '../../../src/raft/runtime.js';
import { type ClusterVerbs, retriedVerbs } from '../../../src/retry/cluster-verbs.js';
import type { ServerConfig } from '../../../src/server/config.js';
import type { RoleObserver } from '../../../src/server/host.js';
import { coordinatorsMax } from '../../../src/server/place.js';
import { startServer } from '../../../src/server/server.js';
import { check } from '../base/check.js';
import { SeededRandom } from '../base/seeded-random.js';
import { networkOf, simHost } from './host.js';
import { Network } from './network.js';
import { addressOf, clientAddressOf } from './place.js';
import { SimProcess } from './process.js';
import { RaftWatch } from './raft-watch.js';
import { Schedule } from './schedule.js';
import { ServerDisk } from './server-disk.js';

export interface Machine {
  readonly id: string;
  address: string;
  disk: ServerDisk;
  /** The disk before the last loss. */
  formerDisk?: ServerDisk | undefined;
  /** Flags of its next start. By default its list has all machines. */
  flags?: {
    readonly names?: readonly string[];
    readonly spare?: boolean;
    readonly advertise?: string;
  };
  process?: SimProcess | undefined;
  raft?: RaftHandle | undefined;
  node?: NodeHandle | undefined;
}

const limits = { keyBytesMax: 64, valueBytesMax: 1_024 };

/** Simulated servers with `--cluster` and without clients, and the checkers of R35. Unlike `SimCluster` they may lose any disk. */
export class ListedServers {
  readonly schedule = new Schedule();
  readonly random: SeededRandom;
  readonly network: Network;
  readonly machines: Machine[] = [];
  readonly trace: string[] = [];
  /** The cluster that a disk is known to belong to. */
  readonly clusterOn = new Map<ServerDisk, string>();
  /** The newest view of the newest cluster. */
  view: View | undefined;
  /** By cluster and id of a coordinator, and by the store id of a node. */
  readonly #diskOf = new Map<string, ServerDisk>();
  /** By cluster. */
  readonly #raftWatches = new Map<string, RaftWatch>();
  #failure: unknown;

  constructor(seed: number) {
    this.random = new SeededRandom(seed);
    this.network = new Network(this.schedule, this.random.fork());
  }

  /** One more machine, which is not started. */
  add(id = `s${this.machines.length + 1}`, address = addressOf(id)): Machine {
    const machine: Machine = { id, address, disk: this.#newDisk(() => machine) };
    this.machines.push(machine);
    return machine;
  }

  note(text: string): void {
    this.trace.push(`${this.schedule.now.toFixed(0).padStart(7)} ${text}`);
  }

  /** Does nothing if it runs. */
  start(machine: Machine): void {
    if (machine.process !== undefined) return;
    const process = new SimProcess(machine.id, this.schedule, this.random.fork(), 0);
    if (this.random.chance(0.2)) process.jumpWall(this.random.between(-1e7, 1e7));
    machine.process = process;
    this.note(`${machine.id} starts at ${machine.address}`);
    const fatal = (error: unknown): void => {
      if (!process.isDead) this.#failure ??= error;
    };
    const host = simHost({
      process,
      network: this.network,
      directories: machine.disk.directories(process.random),
      spans: { record: () => undefined },
      observer: this.#observer(machine, process, (): string => host.handshake.cluster.hex),
      wrap: (_path, accept) => accept,
      serves: () => undefined,
      logged: (text) => this.note(`${machine.id}: ${text}`),
      fatal,
    });
    startServer(this.#configOf(machine), host)
      .then(({ exited }) => exited)
      .then(() => process.isDead || this.restart(machine), fatal);
  }

  kill(machine: Machine): void {
    const { process } = machine;
    if (process === undefined) return;
    this.note(`${machine.id} ends`);
    process.isDead = true;
    this.network.dropProcess(process);
    machine.disk.crash(true);
    Object.assign(machine, { process: undefined, raft: undefined, node: undefined });
  }

  restart(machine: Machine): void {
    this.kill(machine);
    this.start(machine);
  }

  /** The machine is down afterwards. */
  changeDisk(machine: Machine, disk = this.#newDisk(() => machine)): void {
    this.kill(machine);
    this.note(`${machine.id} gets ${disk === machine.formerDisk ? 'its former' : 'an empty'} disk`);
    machine.formerDisk = machine.disk;
    machine.disk = disk;
  }

  operator(): ClusterVerbs {
    const process = new SimProcess('operator', this.schedule, this.random.fork(), 0);
    const addresses = this.machines.map(({ address }) => address);
    const network = networkOf(process, this.network);
    return retriedVerbs({ addresses, clock: process.clock, network });
  }

  /** Returns whether the condition came true in time. Throws what a checker has found, or what has ended a process. */
  async run(milliseconds: number, until = (): boolean => false): Promise<boolean> {
    const { schedule } = this;
    for (const end = schedule.now + milliseconds; schedule.now < end && !until(); ) {
      await schedule.runUntil(Math.min(end, schedule.now + 20), () => {
        for (const watch of this.#raftWatches.values()) watch.check();
        if (this.#failure !== undefined) throw this.#failure;
      });
    }
    return until();
  }

  /** Do all machines serve at their addresses, and does every voter run? */
  isWhole(machines: readonly Machine[] = this.machines): boolean {
    const group = machines.find(({ raft }) => raft?.status.isCurrent)?.raft?.status.group;
    if (this.view === undefined || group === undefined) return false;
    const serving = servingOf(this.view);
    const serves = ({ id, address, node }: Machine): boolean =>
      serving.some(
        (m) =>
          m.id === id && m.address === address && m.incarnation === node?.state.self.incarnation,
      );
    const running = group.members.filter(({ id, address, learner }) =>
      machines.some(
        (m) =>
          !learner &&
          m.raft?.id === id &&
          m.address === address &&
          m.raft.status.leader !== undefined,
      ),
    );
    const votersMin = Math.max(votersOf(group).length, Math.min(machines.length, coordinatorsMax));
    return machines.every(serves) && running.length >= votersMin;
  }

  /** Is a majority of the votes lost, or every copy of the newest data? Then the servers must wait for an operator. */
  get needsRecovery(): boolean {
    const [cluster] = this.#clusters;
    if (cluster === undefined) return false;
    const isKept = (key: string): boolean =>
      this.machines.some(({ disk }) => disk === this.#diskOf.get(key));
    // A founder that has not voted yet still can, if it has its first disk.
    const mayVote = (id: string): boolean =>
      isKept(`${cluster} ${id}`) || this.machines.some((m) => m.id === id && !m.formerDisk);
    const groups = this.machines.flatMap(({ raft }) => raft?.status.group ?? []);
    const hasLeader = this.machines.some(({ raft }) => raft?.status.isCurrent);
    const hasMajority = groups.length > 0 && groups.every((group) => isMajority(group, mayVote));
    if (!hasLeader) return !hasMajority;
    const serving = servingOf(this.view ?? { members: [] });
    return serving.length > 0 && !serving.some(({ storeId }) => isKept(toHex(storeId)));
  }

  get #clusters(): readonly string[] {
    return [...new Set(this.machines.flatMap(({ disk }) => this.clusterOn.get(disk) ?? []))];
  }

  #observer(machine: Machine, process: SimProcess, cluster: () => string): RoleObserver {
    const { id, disk } = machine;
    const belongs = (): void => {
      this.clusterOn.set(disk, cluster());
      const clusters = this.#clusters;
      check(clusters.length === 1, 'founding', 'there are never two clusters', { id, clusters });
    };
    return {
      coordinatorStarted: (raft, { view$ }) => {
        this.note(`${id} runs the coordinator ${raft.id} of ${cluster()}`);
        belongs();
        const vote = `${cluster()} ${raft.id}`;
        const isOwn = (this.#diskOf.get(vote) ?? disk) === disk;
        check(isOwn, 'votes', 'no lost vote counts twice', { vote });
        this.#diskOf.set(vote, disk);
        machine.raft = raft;
        const watch = this.#raftWatches.get(cluster()) ?? new RaftWatch();
        this.#raftWatches.set(cluster(), watch);
        watch.watch(raft.id, process, raft.state);
        view$.subscribe((view) => {
          const isSame = this.view !== undefined && toHex(this.view.clusterId) === cluster();
          if (!isSame || view.epoch > (this.view?.epoch ?? 0)) this.view = view;
        });
      },
      nodeStarts: async () => (node) => {
        machine.node = node;
        this.#diskOf.set(toHex(node.state.self.storeId), disk);
        belongs();
      },
    };
  }

  #configOf({ id, address, flags = {} }: Machine): ServerConfig {
    const named = this.machines.filter((machine) => flags.names?.includes(machine.id) ?? true);
    const cluster = new Map(named.map((machine) => [machine.id, machine.address]));
    return {
      id,
      timing: timingDefault,
      peers: { listen: address, advertise: flags.advertise ?? address },
      coordinator: { dataDir: id, cluster, snapshotEntries: 20, keptEntries: 3 },
      node: { dataDir: id, join: true, spare: flags.spare ?? false, limits },
      proxy: { listen: clientAddressOf(id), limits, pages: noPages },
    };
  }

  #newDisk(machine: () => Machine): ServerDisk {
    const { schedule, random } = this;
    const after = (ms: number, then: () => void) =>
      schedule.after(ms, () => machine().process?.run(then));
    return new ServerDisk({
      clock: { monotonic: () => 0, wall: () => 0, after, soon: (then) => after(0, then) },
      syncMs: () => random.between(0.2, 20),
      survivors: (batches) => random.int(batches + 1),
    });
  }
}
