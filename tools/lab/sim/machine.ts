import { toHex } from '../../../src/base/bytes.js';
import type { NodeHandle } from '../../../src/chain/runtime.js';
import type { RaftHandle } from '../../../src/raft/runtime.js';
import type { Definition } from '../../../src/rpc/method.js';
import type { ServerConfig } from '../../../src/server/config.js';
import type { Directories, Host } from '../../../src/server/host.js';
import { startServer } from '../../../src/server/server.js';
import { storedCluster } from '../../../src/server/stored-cluster.js';
import type { SeededRandom } from '../base/seeded-random.js';
import { type Calls, simHost } from './host.js';
import type { Network } from './network.js';
import { SimProcess } from './process.js';
import type { Schedule } from './schedule.js';
import { ServerDisk } from './server-disk.js';

const restartMs = 100;

export interface Surroundings {
  readonly schedule: Schedule;
  readonly network: Network;
  readonly random: SeededRandom;
  trace(text: string): void;
  exited(machine: Machine, error: unknown): void;
  coordinatorStarted(machine: Machine): void;
  /** Called when a store is set aside or emptied. */
  storeMoves(machine: Machine): void;
}

/** One simulated server with its disks. Unlike a place of `SimCluster`, it may belong to several clusters in its life. */
export class Machine {
  readonly id: string;
  /** The cluster of each store that was set aside; '': the store was empty. */
  readonly copies: string[] = [];
  readonly #config: ServerConfig;
  readonly #world: Surroundings;
  #disk: ServerDisk;
  #process: SimProcess | undefined;
  #running: { host?: Host; node?: NodeHandle; raft?: RaftHandle; clients?: Calls | undefined } = {};

  constructor(config: ServerConfig, world: Surroundings) {
    this.id = config.id;
    this.#config = config;
    this.#world = world;
    this.#disk = this.#newDisk();
  }

  get isUp(): boolean {
    return this.#process !== undefined;
  }

  get node(): NodeHandle | undefined {
    return this.#running.node;
  }

  get raft(): RaftHandle | undefined {
    return this.#running.raft;
  }

  /** In hex; '' while it is down or has none. */
  get cluster(): string {
    return this.#running.host?.handshake.cluster.hex ?? '';
  }

  start(): void {
    if (this.isUp) return;
    const world = this.#world;
    const process = new SimProcess(this.id, world.schedule, world.random.fork(), 0);
    const running = this.#running;
    const fatal = (error: unknown): void => process.run(() => this.#exited(error));
    this.#process = process;
    world.network.lit(this.id);
    world.trace(`${this.id} starts`);
    running.host = simHost({
      process,
      network: world.network,
      directories: this.#directories(process),
      spans: { record: () => undefined },
      observer: {
        coordinatorStarted: (raft) => {
          running.raft = raft;
          process.run(() => world.coordinatorStarted(this));
        },
        nodeStarts: async () => (node) => {
          running.node = node;
        },
      },
      wrap: (_path, accept) => accept,
      serves: (clients) => {
        running.clients = clients;
      },
      logged: (text) => world.trace(`${this.id}: ${text}`),
      fatal,
    });
    startServer(this.#config, running.host)
      .then(({ exited }) => exited)
      .then(() => process.run(() => this.restart(false)), fatal);
  }

  /** After an error of its disk a supervisor starts it again. */
  #exited(error: unknown): void {
    if (!this.#disk.fileSystem.isCauseOf(error)) {
      this.#world.exited(this, error);
      return;
    }
    this.#world.trace(`${this.id} exits: ${String(error)}`);
    this.crash(false);
    this.#world.schedule.after(restartMs, () => this.start());
  }

  /** Another program fills its disk for a while. */
  fillDisk(milliseconds: number): void {
    const { fileSystem } = this.#disk;
    fileSystem.fill({ takesReserve: true });
    this.#world.schedule.after(milliseconds, () => fileSystem.freeTaken());
  }

  /** @param power unsynced data is lost, and connections get no answer */
  crash(power: boolean): void {
    if (this.#process === undefined) return;
    this.#world.trace(`${this.id} is down`);
    this.#process.isDead = true;
    this.#world.network.dropProcess(this.#process, !power);
    this.#process = undefined;
    this.#running = {};
    this.#disk.crash(power);
  }

  restart(power: boolean): void {
    this.crash(power);
    this.start();
  }

  loseDisks(): void {
    this.crash(true);
    this.#disk = this.#newDisk();
  }

  /** Calls its address for clients. Rejects after `timeoutMs`, also if the server crashes meanwhile. */
  call<Request, Response>(
    { path }: Definition<Request, Response>,
    request: Request,
    timeoutMs: number,
  ): Promise<Response> {
    return new Promise((resolve, reject) => {
      const { clients } = this.#running;
      this.#world.schedule.after(clients ? timeoutMs : 0, () => reject(new Error('no answer')));
      clients?.run(path, request, { timeoutMs }).then((each) => resolve(each as Response), reject);
    });
  }

  #newDisk(): ServerDisk {
    const { schedule, random } = this.#world;
    const after = (ms: number, then: () => void) => schedule.after(ms, then);
    return new ServerDisk({
      clock: { monotonic: () => 0, wall: () => 0, after, soon: (then) => after(0, then) },
      syncMs: () => random.between(0.2, 1.5),
      survivors: (batches) => random.int(batches + 1),
    });
  }

  #directories({ random }: SimProcess): Directories {
    const directories = this.#disk.directories(random);
    return {
      ...directories,
      setAside: async (dir, isDamaged) => {
        const { view } = await storedCluster(await directories.open('node', dir, this.id, true));
        this.#world.storeMoves(this);
        const copy = await directories.setAside(dir, isDamaged);
        this.copies.push(view === undefined ? '' : toHex(view.clusterId));
        return copy;
      },
      emptyAtNextOpen: (dir, keep) => {
        this.#world.storeMoves(this);
        return directories.emptyAtNextOpen(dir, keep);
      },
    };
  }
}
