import type { HelloRequest } from '../../gen/keychaindb/v1/coordinator.js';
import { removalNotice } from '../../model/servers.js';
import type { Listener } from '../../net/http/endpoint.js';
import type { ClusterVerbs } from '../../rpc/retry/cluster-verbs.js';
import { verbsOf } from '../host.js';
import { listenForProbes } from '../waiting.js';
import { sayHello } from './hello.js';
import type { Starting } from './inspect.js';

/** S5: a removed server runs no role. It does not exit either, because its supervisor would only start it again. */
export class RemovedServer {
  readonly #own: Starting;
  readonly #hello: HelloRequest;
  readonly #others: readonly string[];
  readonly #verbs: ClusterVerbs;
  readonly #reason = { text: '' };
  #probes: Promise<Listener> | undefined;

  /** @param others host:port of the servers to ask */
  constructor(own: Starting, hello: HelloRequest, others: readonly string[]) {
    this.#own = own;
    this.#hello = hello;
    this.#others = others;
    this.#verbs = verbsOf(others, own.host);
    this.#announce(removalNotice(hello));
    this.#probes = own.probes && listenForProbes(own.probes, this.#reason, own.host);
  }

  /** Asks once whether it was added again. Undefined: nobody answers. */
  async mayReturn(): Promise<boolean | undefined> {
    await this.#probes;
    const outcome = await sayHello(this.#hello, this.#verbs, this.#others);
    if (outcome.type === 'unanswered') return undefined;
    // A server is probed last, and this one listens only when its roles run.
    if (outcome.type !== 'removed' && outcome.type !== 'refused') return true;
    this.#announce(outcome.why);
    return false;
  }

  #announce(why: string): void {
    const { id, host } = this.#own;
    if (this.#reason.text !== `${id}: ${why}`) host.life$.next({ type: 'RemovedFromCluster', why });
    this.#reason.text = `${id}: ${why}`;
  }

  async close(): Promise<void> {
    this.#verbs.close();
    await (await this.#probes)?.close();
  }
}
