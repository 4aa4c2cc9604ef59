import { nodeDefaults, proxyDefaults } from '../../../src/base/settings.js';
import { noPages } from '../../../src/net/http/web-pages.js';
import type { ServerConfig } from '../../../src/server/config.js';
import type { RoleObserver } from '../../../src/server/host.js';
import { startServer } from '../../../src/server/roles/server.js';
import { CheckFailure } from '../base/check.js';
import type { SeededRandom } from '../base/seeded-random.js';
import type { SimCluster } from './cluster.js';
import { directoriesOf } from './directories.js';
import { simHost } from './host.js';
import { addressOf, Machine, serverRoles } from './machine.js';
import { SimProcess } from './process.js';
import { type Fault, pickUp } from './weather.js';

/*
 * R34: a second cluster, of one server, gets the address of a server that is down. No process of either cluster may exit, no
 * write may reach the second cluster, and no member may move to it. The usual checkers watch the first cluster.
 */

/** Milliseconds in which a sole server founds its cluster. */
const foundingMs = 3_000;

export const addressRecycled: Fault = (weather, random) => {
  const { cluster } = weather;
  const lost = pickUp(weather, random, cluster.of('node'));
  // An empty server can't tell the clusters apart: it would rightly join the only one that answers.
  const hasEmpty = (): boolean =>
    cluster.of('node').some(({ node }) => node?.state.seen === undefined);
  if (lost === undefined || hasEmpty()) return;
  // A restore drill uses the names of the real cluster. Any other server starts empty, at the recycled address.
  const isDrill = random.chance(0.5);
  const other = new OtherCluster(cluster, random, isDrill ? lost.id : 'other');
  if (isDrill) other.start(addressOf(other.name));
  weather.undo(isDrill ? foundingMs : 0, () => {
    other.kill();
    if (!weather.mayWorsen || hasEmpty() || (isDrill && !other.isFounded)) return;
    weather.did('address recycled', lost.id, 'loses its address to another cluster');
    cluster.crash(lost, false);
    other.start(lost.machine.address);
    lost.machine.freeAddress = () => other.kill();
    // A server that restarts has no view yet, and the other cluster may be the first to show one.
    weather.later(random.between(0, foundingMs), () => {
      const restarted = pickUp(weather, random, cluster.of('node'));
      if (restarted === undefined) return;
      cluster.crash(restarted, false);
      weather.restartSoon(random, restarted);
    });
    weather.undo(random.between(1_000, 2 * foundingMs), () => {
      other.kill();
      weather.restartSoon(random, lost);
    });
  });
};

class OtherCluster {
  /** Of its machine. */
  readonly name: string;
  isFounded = false;
  readonly #cluster: SimCluster;
  readonly #random: SeededRandom;
  readonly #id: string;
  readonly #machine: Machine;

  constructor(cluster: SimCluster, random: SeededRandom, id: string) {
    this.name = `other-${random.uint32()}`;
    this.#cluster = cluster;
    this.#random = random;
    this.#id = id;
    const { schedule } = cluster;
    this.#machine = new Machine({ id: this.name, kinds: serverRoles, schedule, random });
  }

  start(address: string): void {
    const { schedule, network } = this.#cluster;
    const process = new SimProcess(this.name, schedule, this.#random.fork(), 0);
    this.#machine.begin(process);
    const fatal = (error: unknown): void => this.#fail(process, `it exits: ${String(error)}`);
    const host = simHost({
      process,
      network,
      directories: directoriesOf(this.#machine, process),
      spans: { record: () => undefined },
      observer: this.#observer(process),
      wrap: (_path, accept) => accept,
      serves: () => undefined,
      logged: () => undefined,
      fatal,
    });
    startServer(this.#config(address), host)
      .then(({ exited }) => exited)
      .catch(fatal);
  }

  kill(): void {
    const { process } = this.#machine;
    if (process === undefined || process.isDead) return;
    this.#machine.end(false);
    this.#cluster.network.dropProcess(process);
  }

  #fail(process: SimProcess, what: string): void {
    if (process.isDead) return;
    this.#cluster.failure ??= new CheckFailure(
      'other cluster',
      `the other cluster is disturbed: ${what}`,
    );
  }

  #observer(process: SimProcess): RoleObserver {
    return {
      coordinatorStarted: (_raft, { view$ }) =>
        view$.subscribe(({ members, others }) => {
          this.isFounded ||= members.length > 0;
          const moved = [...members, ...others].find(({ id }) => id !== this.#id);
          if (moved !== undefined) this.#fail(process, `${moved.id} has joined it`);
        }),
      nodeStarts: async () => (node) =>
        node.events$.subscribe(() => {
          // It has no clients of its own, and the empty state has revision 1.
          if (node.state.ledger.committedRevision > 1) this.#fail(process, 'it has taken a write');
          if (node.view?.members.some(({ id }) => id !== this.#id))
            this.#fail(process, 'its node follows the first cluster');
        }),
    };
  }

  #config(address: string): ServerConfig {
    const id = this.#id;
    const limits = { keyBytesMax: 64, valueBytesMax: 1_024 };
    return {
      id,
      timing: this.#cluster.timing,
      peers: { listen: address, advertise: address },
      coordinator: {
        dataDir: id,
        cluster: { servers: new Map([[id, address]]), mayFound: true, isPrivate: true },
      },
      node: { dataDir: id, join: true, settings: { ...nodeDefaults, ...limits } },
      proxy: {
        listen: `${this.name}:2`,
        pages: noPages,
        settings: { ...proxyDefaults, ...limits },
      },
    };
  }
}
