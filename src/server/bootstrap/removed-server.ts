import type { Listener } from '../../net/http/endpoint.js';
import { verbsOf } from '../host.js';
import type { StoredCluster } from '../stored-cluster.js';
import { listenForProbes, removalNotice } from '../waiting.js';
import type { Starting } from './inspect.js';
import { mayReturn } from './joining.js';
import { committedFacts } from './joining-server.js';
import { successorOf } from './recovery-stores.js';

/** S5: a removed server runs no role. It does not exit either, because its supervisor would only start it again. */
export class RemovedServer {
  /** The epoch of the view that has let it return; 0: none has. An older view that keeps it out is void. */
  returnedIn = 0;
  readonly #own: Starting;
  readonly #stored: StoredCluster;
  readonly #others: readonly string[];
  #probes: Promise<Listener | undefined> | undefined;

  /** @param others host:port of the servers to ask */
  constructor(own: Starting, stored: StoredCluster, others: readonly string[]) {
    this.#own = own;
    this.#stored = stored;
    this.#others = others;
  }

  /** Asks once whether it was added again, or whether a recovery has made another cluster that must be asked. */
  async mayReturn(): Promise<boolean> {
    const { host } = this.#own;
    this.#probes ??= this.#announce();
    await this.#probes;
    const facts = await committedFacts(verbsOf(this.#others, host)).catch(() => undefined);
    if (facts === undefined) return !!(await successorOf(this.#own, this.#stored, undefined));
    if (mayReturn(this.#own, facts)) this.returnedIn = facts.view.epoch;
    return this.returnedIn > 0;
  }

  async #announce(): Promise<Listener | undefined> {
    const { id, probes, host } = this.#own;
    const why = removalNotice(this.#own);
    host.life$.next({ type: 'RemovedFromCluster', why });
    return probes && listenForProbes(probes, { text: `${id}: ${why}` }, host);
  }

  async close(): Promise<void> {
    await (await this.#probes)?.close();
  }
}
