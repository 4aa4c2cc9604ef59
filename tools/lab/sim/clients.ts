import { SeededRandom } from '../base/seeded-random.js';
import type { SimCluster } from './cluster.js';
import { LeaseHolders } from './lease-holders.js';
import { Tenants } from './tenants.js';
import { Watchers } from './watchers.js';
import { Workload } from './workload.js';

export interface Load {
  readonly clients: number;
  readonly keys: number;
  /** Clients that watch keys. */
  readonly watchers: number;
  /** Clients that hold leases. */
  readonly leaseHolders: number;
  /** Further clients write into prefixes with quotas. */
  readonly hasQuotas?: boolean;
  /** Mean milliseconds between a client's operations. */
  readonly pauseMs: number;
  readonly workloadSeed: number;
}

/** The usual clients of a run: they read and write through both APIs, watch, and hold leases. Each checks its answers. */
export class Clients {
  readonly workload: Workload;
  readonly #cluster: SimCluster;
  readonly #load: Load;
  readonly #random: SeededRandom;
  #watchers: Watchers | undefined;
  #holders: LeaseHolders | undefined;
  #tenants: Tenants | undefined;

  constructor(cluster: SimCluster, load: Load) {
    this.#cluster = cluster;
    this.#load = load;
    this.#random = new SeededRandom(load.workloadSeed);
    this.workload = new Workload(cluster, this.#random.fork(), load.keys);
  }

  /** Also after `disconnect`. */
  start(): void {
    const { clients, pauseMs, watchers, leaseHolders } = this.#load;
    this.#watchers = new Watchers(this.#cluster, this.#random.fork());
    this.#holders = new LeaseHolders(this.#cluster, this.#random.fork(), this.workload);
    this.workload.start(clients, pauseMs, true);
    this.#watchers.start(watchers, this.workload.keys);
    this.#holders.start(leaseHolders);
    if (this.#load.hasQuotas === true) {
      this.#tenants = new Tenants(this.#cluster, this.workload.recorder);
      this.#tenants.start(this.#random.fork());
    }
    this.#cluster.checkers.add(this.#check);
  }

  readonly #check = (): void => {
    this.#holders?.look();
    this.#tenants?.look();
    const failure =
      this.workload.failure ??
      this.#watchers?.failure ??
      this.#holders?.failure ??
      this.#tenants?.failure;
    if (failure !== undefined) throw failure;
  };

  /** Waits for the running requests. The watches stay open. */
  async stop(): Promise<void> {
    this.workload.stop();
    this.#holders?.stop();
    this.#tenants?.stop();
    const isIdle = (): boolean =>
      [this.workload, this.#holders, this.#tenants].every((each) => each?.isIdle !== false);
    await this.#cluster.until('clients end', isIdle);
  }

  async endLeases(): Promise<void> {
    const facts = (): readonly string[] => this.#holders?.open ?? [];
    await this.#cluster.until('an abandoned lease ends', () => facts().length === 0, { facts });
  }

  async endWatches(): Promise<void> {
    this.#watchers?.stop();
    const facts = (): readonly unknown[] => this.#watchers?.late ?? [];
    const what = 'each watch is told of everything';
    await this.#cluster.until(what, () => facts().length === 0, { facts });
    this.#watchers?.close();
  }

  /** Before data is given up: checks all answers so far. Later ones need not agree with them. */
  async disconnect(): Promise<void> {
    await this.stop();
    if (this.#cluster.ghost.isTimely) this.workload.recorder.check();
    this.workload.recorder.forgetAnswers();
    this.abandon();
  }

  /** For a cluster whose data is gone: the requests that still run are not checked. */
  abandon(): void {
    this.workload.stop();
    this.#holders?.stop();
    this.#tenants?.stop();
    this.#watchers?.close();
    this.#cluster.checkers.delete(this.#check);
    this.#cluster.answers.floors.clear();
  }
}
