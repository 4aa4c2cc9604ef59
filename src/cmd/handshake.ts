import { systemClock } from '../base/clock.js';
import { Handshake } from '../net/grpc/handshake.js';
import type { ProtocolVersion } from '../wire/protocol-version.js';
import type { ProcessTls } from './host/process-tls.js';
import type { ProcessTelemetry } from './host/telemetry.js';

/** Introduces a process to the others. Logs each process of another major version once, and counts them. */
export function startHandshake(
  role: 'coordinator' | 'node' | 'proxy' | 'server',
  id: string,
  { log, metrics }: Pick<ProcessTelemetry, 'log' | 'metrics'>,
  version: ProtocolVersion,
  { connector }: Pick<ProcessTls, 'connector'>,
): Handshake {
  const handshake = new Handshake({
    process: `${role} ${id}`,
    clock: systemClock,
    version,
    connector,
    refused: ({ process, version, message, remedy }) =>
      log.error({ reason: 'VERSION_UNKNOWN', process, version }, `${message}; ${remedy}`),
  });
  metrics.gauge(
    'keychaindb_peers_refused',
    'Processes that speak another major version of the protocol: nothing is exchanged with them.',
    () => handshake.refused.length,
  );
  return handshake;
}
