import { systemClock } from '../../base/clock.js';
import { systemUsage } from '../../base/process-usage.js';
import { systemRandom } from '../../base/random.js';
import { SocketNetwork } from '../../net/dial/network.js';
import { listen } from '../../net/listener.js';
import { Handshake } from '../../rpc/handshake.js';
import { RequestMemory } from '../../rpc/request-memory.js';
import { ResponseMemory } from '../../rpc/response-budget.js';
import type { Host } from '../../server/host.js';
import { type ProtocolVersion, protocolVersion } from '../../wire/protocol-version.js';
import type { TelemetryFlags } from '../flags/role-flags.js';
import type { TlsFlags } from '../flags/tls-flags.js';
import { fatal } from '../terminal/process.js';
import { directories } from './directories.js';
import { startTls } from './process-tls.js';
import { startTelemetry } from './telemetry.js';

export interface HostOptions {
  readonly role: 'coordinator' | 'node' | 'proxy' | 'server';
  readonly flags: TelemetryFlags & TlsFlags & { readonly id: string };
  /** The number of this process, if several processes share the id. */
  readonly worker?: number | undefined;
  /** The protocol version that the process names. */
  readonly protocol?: ProtocolVersion | undefined;
}

/** The host of a real process: its sockets, disks, clock, certificates and log. Throws BAD_REQUEST. */
export function realHost({
  role,
  flags,
  worker,
  protocol = protocolVersion,
}: HostOptions): Host & { readonly network: SocketNetwork } {
  const telemetry = startTelemetry(role, flags.id, flags, worker);
  const { log, metrics } = telemetry;
  const tls = startTls(flags, telemetry);
  const [clock, random] = [systemClock, systemRandom];
  const handshake = new Handshake({
    process: `${role} ${flags.id}`,
    clock,
    version: protocol,
    refused: ({ process, version, message, remedy }) =>
      log.error({ reason: 'VERSION_UNKNOWN', process, version }, `${message}; ${remedy}`),
  });
  metrics.gauge(
    'keychaindb_peers_refused',
    'Processes that speak another major version of the protocol: nothing is exchanged with them.',
    () => handshake.refused.length,
  );
  const memory = { requests: new RequestMemory(), responses: new ResponseMemory(clock) };
  metrics.queues(() => [
    { name: 'arriving_bytes', length: memory.requests.bytes, limit: memory.requests.limit },
    { name: 'unfetched_bytes', length: memory.responses.bytes, limit: memory.responses.limit },
  ]);
  return {
    clock,
    random,
    usage: systemUsage,
    network: new SocketNetwork(handshake, tls.connector),
    handshake,
    memory,
    directories,
    telemetry,
    hasClientTls: tls.clients !== undefined,
    listen: (endpoint) => {
      const security = endpoint.operators === undefined ? tls.processes : tls.clients;
      return listen({ ...endpoint, memory, random, handshake, security });
    },
    fatal: fatal(log),
  };
}
