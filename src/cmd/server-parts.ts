import { Connections } from '../net/dial/connections.js';
import type { Handshake } from '../net/grpc/handshake.js';
import { LocalStreams } from '../wire/local-channel.js';
import { protocolVersion } from '../wire/protocol-version.js';
import { dialableAddress } from './flags/options.js';
import type { ServerFlags } from './flags/server-flags.js';
import { startHandshake } from './handshake.js';
import { type ProcessTls, startTls } from './host/process-tls.js';
import { type ProcessTelemetry, startTelemetry } from './host/telemetry.js';
import { type RequestMemory, requestMemory } from './request-memory.js';

/** The parts that the roles of a server share. */
export interface ServerParts {
  readonly flags: ServerFlags;
  /** host:port at which the other servers reach this one. */
  readonly address: string;
  readonly telemetry: ProcessTelemetry;
  readonly handshake: Handshake;
  readonly tls: ProcessTls;
  readonly memory: RequestMemory;
  /** The streams between the roles. */
  readonly local: LocalStreams;
}

export function openParts(flags: ServerFlags): ServerParts {
  const { id, peerListen, advertise = flags.initialCluster?.get(id) } = flags;
  const address = dialableAddress({ listen: peerListen, advertise });
  const telemetry = startTelemetry('server', id, flags);
  const tls = startTls(flags, telemetry);
  const handshake = startHandshake('server', id, telemetry, protocolVersion, tls);
  const memory = requestMemory(telemetry.metrics);
  return { flags, address, telemetry, handshake, tls, memory, local: new LocalStreams() };
}

/** Each role closes its own connections. */
export function connected({ handshake, local }: ServerParts): {
  readonly handshake: Handshake;
  readonly connections: Connections;
} {
  return { handshake, connections: new Connections(handshake, local) };
}
