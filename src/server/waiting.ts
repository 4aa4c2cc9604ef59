import { KeychainError } from '../base/errors.js';
import { plain } from '../base/terminal-text.js';
import { settlingMs } from '../base/timing.js';
import { ChainService } from '../gen/keychaindb/v1/chain.js';
import { CoordinatorService } from '../gen/keychaindb/v1/coordinator.js';
import { KVService } from '../gen/keychaindb/v1/kv.js';
import { RaftService } from '../gen/keychaindb/v1/raft.js';
import { ServerService } from '../gen/keychaindb/v1/server.js';
import type { Caller } from '../log/directory/data-folder.js';
import type { Listener } from '../net/http/endpoint.js';
import { type HealthCheck, healthRoutes } from '../net/http/health.js';
import { bindRoutes, type Route } from '../net/http/route.js';
import type { Call } from '../rpc/call.js';
import { saidInHeaders } from '../rpc/handshake.js';
import { type Definition, type Method, stream, unary } from '../rpc/method.js';
import type { ProbeAddresses } from './config.js';
import type { Host } from './host.js';

/* What operators, clients and peers see of a server that has no place in a cluster. */

/** Milliseconds of waiting before the first line in the log, and between lines with different reasons. */
const newReasonMs = 3_000;
/** Milliseconds between lines with the same reason. */
const sameReasonMs = 30_000;

/** Why a server waits. It is logged if the wait lasts, and as a warning if it lasts long. */
export class WaitReason {
  text: string;
  readonly #id: string;
  readonly #host: Host;
  readonly #since: number;
  #logged: { readonly text: string; readonly at: number };

  constructor(id: string, host: Host) {
    this.#id = id;
    this.#host = host;
    this.text = `${id} looks for its cluster`;
    this.#since = host.clock.monotonic();
    this.#logged = { text: '', at: this.#since };
  }

  set(why: string): void {
    const text = `${this.#id} waits: ${plain(why)}`;
    const at = this.#host.clock.monotonic();
    this.text = text;
    if (at - this.#logged.at < (text === this.#logged.text ? sameReasonMs : newReasonMs)) return;
    this.#logged = { text, at };
    this.#host.life$.next({
      type: 'Waiting',
      why: plain(why),
      isLong: at - this.#since >= settlingMs,
    });
  }
}

/** Answers at the address for clients: alive, and by default not ready. Refuses every request with the reason. */
export function listenForProbes(
  { listen }: ProbeAddresses,
  reason: Pick<WaitReason, 'text'>,
  host: Host,
  checks = (): readonly HealthCheck[] => [{ name: 'cluster', failed: reason.text }],
): Promise<Listener> {
  const refuse = (): never => {
    throw new KeychainError('NOT_SERVING', reason.text);
  };
  // A client could take 404 for a missing key.
  const refusals = (['GET', 'POST', 'PUT', 'DELETE'] as const).flatMap((method) =>
    ['/', '/health', '/v1/', '/v3/'].map(
      (path): Route => ({ method, path, isHealth: true, run: refuse }),
    ),
  );
  const probes = bindRoutes(healthRoutes, { checks, metrics: host.telemetry.metrics });
  return host.listen({
    address: listen,
    flag: '--listen',
    methods: [],
    isHttp1Only: true,
    operators: { permit: refuse },
    http: { routes: [...probes, ...refusals] },
  });
}

/**
 * Refuses the calls of other processes, so that they turn to the next server.
 * @param memberCalls gets each coordinator or node of some cluster that calls
 */
export function peerRefusals(id: string, memberCalls: (caller: Caller) => void): readonly Method[] {
  const services = [RaftService, CoordinatorService, ChainService, KVService, ServerService];
  const definitions = services.flatMap((service) => Object.values(service) as Definition[]);
  return definitions.map((definition) => {
    const refuse = (call: Call): never => {
      const said = saidInHeaders((name) => call.header(name));
      const { path } = definition;
      // A new node names no cluster.
      const isMember =
        path === RaftService.messages.path ||
        (path === CoordinatorService.heartbeat.path && said.cluster !== undefined);
      const address = said.address ?? call.connection.peer.address.replace(/:\d+$/, '');
      if (isMember) memberCalls({ process: said.process ?? 'a process', address });
      throw new KeychainError('NO_LEADER', `${id} is empty, and has no place in a cluster yet`);
    };
    return definition.responseStream ? stream(definition, refuse) : unary(definition, refuse);
  });
}
