import { coordinatorService } from '../api/service.js';
import { systemClock } from '../base/clock.js';
import { CoordinatorService } from '../gen/keychaindb/v1/coordinator.js';
import {
  type DescribeResponse,
  type ServerServer,
  ServerService,
} from '../gen/keychaindb/v1/server.js';
import { TelemetryService } from '../gen/keychaindb/v1/telemetry.js';
import { answer } from '../net/grpc/grpc-answer.js';
import type { GrpcService } from '../net/grpc/grpc-service.js';
import { type GrpcListener, listen } from '../net/listener.js';
import { type TelemetrySiblings, telemetryService } from '../telemetry/service.js';
import { type Decider, offerOfCoordinator } from './coordinator.js';
import type { ListeningNode, NodeOffer } from './node-listener.js';
import type { OpenProxy } from './proxy.js';
import type { ServerParts } from './server-parts.js';

export interface PeerRoles {
  /** Undefined: this server runs no coordinator. */
  readonly decider: Decider | undefined;
  readonly node: NodeOffer;
  readonly proxy: OpenProxy;
  /** The ids of the roles. */
  readonly names: readonly string[];
  readonly describe: () => DescribeResponse;
  /** The workers of this server. */
  readonly siblings: TelemetrySiblings | undefined;
}

/** Listens for the other servers: Raft, heartbeats, the chain, and the operations that their proxies pass on. */
export function listenForPeers(
  { flags, telemetry, handshake, tls, memory }: ServerParts,
  { decider, node, proxy, names, siblings, describe }: PeerRoles,
): Promise<GrpcListener> {
  const { id } = flags;
  const { log, traces } = telemetry;
  const { find } = node;
  const group = decider === undefined ? [relayed(proxy)] : offerOfCoordinator(decider);
  const own = telemetryService({
    ...{ id, names, log, traces, find },
    ...(siblings && { siblings }),
  });
  const server: ServerServer = {
    describe: (_call, callback) => answer(Promise.resolve().then(describe), callback),
  };
  return listen({
    address: flags.peerListen,
    flag: '--peer-listen',
    direct: node.direct,
    arriving: memory.arriving,
    handshake,
    security: tls.processes,
    cluster: decider === undefined ? proxy.ownCluster : () => decider.folder.clusterId,
    services: [
      ...group,
      ...node.services,
      { definition: TelemetryService, implementation: own },
      { definition: ServerService, implementation: server },
    ],
  });
}

/** A server without a coordinator passes questions about the cluster on, so that every server can be named in --join. */
function relayed({ proxy, cluster }: OpenProxy): GrpcService {
  const implementation = coordinatorService(proxy, cluster, systemClock);
  return { definition: CoordinatorService, implementation };
}

/** For a role that stops before its process does: the address stays open for the other roles. */
export function shared(listener: GrpcListener): Pick<ListeningNode, 'listener' | 'http'> {
  return { listener: { ...listener, close: () => Promise.resolve() }, http: undefined };
}
