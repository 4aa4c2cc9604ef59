import { timingDefault } from '../../../src/base/timing.js';
import { SeededRandom } from '../base/seeded-random.js';
import { Clients, type Load } from './clients.js';
import { type ClusterOptions, SimCluster } from './cluster.js';
import { Core } from './core.js';
import { type FaultKind, inject } from './fault-plan.js';
import { isComplete } from './founding.js';
import { checkData } from './run.js';
import { Weather } from './weather.js';

const lightLoad = { clients: 2, keys: 4, watchers: 1, leaseHolders: 1, pauseMs: 100 };

/** The world for a test that chooses its events itself. By default three servers with `--cluster`, under a light load. */
export class Script extends SimCluster {
  /** The trace, with the warnings of all logs. */
  readonly lines: readonly string[];
  readonly clients: Clients;
  readonly weather = new Weather(this);

  constructor(seed: number, options: Partial<ClusterOptions & Load> = {}) {
    const lines: string[] = [];
    super({
      ...(options.nodes === undefined && { servers: { count: 3 } }),
      random: new SeededRandom(seed),
      timing: timingDefault,
      trace: (line) => lines.push(line),
      ...options,
    });
    this.lines = lines;
    this.clients = new Clients(this, { ...lightLoad, workloadSeed: seed, ...options });
  }

  /** Resolves when all machines serve, and the clients have written. */
  async begin(): Promise<void> {
    this.startAll();
    const core = Core.all(this);
    const members = this.machines.filter(({ isServer, isSpare }) => isServer && !isSpare);
    const allVote = (): boolean => members.length === 0 || isComplete(this, members);
    await this.until('all machines serve', () => core.isWhole && allVote());
    this.clients.start();
    await this.written();
  }

  /** Resolves when the clients have changed keys so many times. */
  written(changes = 5): Promise<void> {
    const revision = this.ghost.revision + changes;
    return this.until('the clients write', () => this.ghost.revision >= revision);
  }

  /** Begins a fault of the table. */
  inject(kind: FaultKind): void {
    inject(this.weather, { kind, seed: this.random.uint32() });
  }

  /** Ends the faults, heals the core, and makes the last checks of a seed. */
  async finish(core = Core.all(this)): Promise<void> {
    this.weather.end();
    await core.recover();
    await this.clients.stop();
    await this.clients.endLeases();
    await this.clients.endWatches();
    await checkData(this, this.clients, core);
  }
}
