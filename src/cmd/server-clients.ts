import { dialedHere } from '../base/address.js';
import { exitCodes } from '../base/exit-codes.js';
import {
  type ListeningProxy,
  listenAsProxy,
  type OpenProxy,
  type ProxySurroundings,
} from './proxy.js';
import type { ServerParts } from './server-parts.js';
import { type Addresses, Workers } from './workers/workers.js';

/** Serves the clients of a server: `Workers`, or the process of the server itself. */
export interface ServesClients {
  /** Returns the addresses, or the exit code of a worker that could not start. */
  start(): Promise<Addresses | number>;
  /** The server is leaving the chain; clients are served until `stop`. */
  leave(): void;
  /** Finishes the running requests. Resolves with the exit code for the server. */
  stop(): Promise<number>;
}

/** Workers of a server; undefined if it has none. They reach its other roles at the address for the other servers. */
export function workersOf(
  { flags, address, telemetry }: ServerParts,
  proxy: OpenProxy,
  node: string,
): Workers | undefined {
  if ((flags.workers ?? 1) === 1) return undefined;
  // This server answers for the coordinators, too: it always knows the present ones.
  const coordinators = [...new Set([address, ...proxy.flags.coordinators])];
  const server = { node, address, localAddress: dialedHere(flags.peerListen) };
  return new Workers({ flags: { ...proxy.flags, coordinators }, server }, telemetry.log);
}

export class ClientsHere implements ServesClients {
  readonly #proxy: ListeningProxy;

  static async listen(proxy: OpenProxy, shared: ProxySurroundings): Promise<ClientsHere> {
    return new ClientsHere(await listenAsProxy(proxy, undefined, shared));
  }

  private constructor(proxy: ListeningProxy) {
    this.#proxy = proxy;
  }

  start(): Promise<Addresses> {
    const { listener, gateway } = this.#proxy;
    return Promise.resolve({
      grpc: listener.address,
      http: gateway.address ?? listener.address,
    });
  }

  leave(): void {}

  async stop(): Promise<number> {
    const { watches, listener } = this.#proxy;
    // Watches never end by themselves: the listener would wait for them.
    watches.close();
    await listener.close();
    return exitCodes.ok;
  }
}
