import { toHex } from '../base/bytes.js';
import { systemClock } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import { systemRandom } from '../base/random.js';
import { nodeMetrics } from '../chain/metrics.js';
import type { NodeHandle } from '../chain/node.js';
import { servesIn } from '../chain/protocol/views.js';
import { nodeChainService, nodeKvHandler, nodeKvService } from '../chain/service.js';
import { NodeMeter } from '../chain/telemetry/meter.js';
import { ChainService } from '../gen/keychaindb/v1/chain.js';
import { KVService } from '../gen/keychaindb/v1/kv.js';
import { type GetTraceRequest, TelemetryService } from '../gen/keychaindb/v1/telemetry.js';
import type { DataFolder } from '../log/data-folder.js';
import { Connections } from '../net/dial/connections.js';
import { DirectCalls } from '../net/grpc/direct-calls.js';
import type { GrpcService } from '../net/grpc/grpc-service.js';
import type { Handshake } from '../net/grpc/handshake.js';
import { type GrpcListener, listen } from '../net/listener.js';
import { telemetryService } from '../telemetry/service.js';
import type { Span } from '../telemetry/span.js';
import type { ProtocolVersion } from '../wire/protocol-version.js';
import type { NodeFlags } from './flags/node-flags.js';
import { dialableAddress, limitsOf } from './flags/options.js';
import { startHandshake } from './handshake.js';
import { startHealthServer } from './health-server.js';
import { startTls } from './host/process-tls.js';
import { openFolder, warnIfReadable } from './host/role-folder.js';
import { type ProcessTelemetry, startTelemetry } from './host/telemetry.js';
import { checkOpenAddress } from './open-address.js';
import { type RequestMemory, requestMemory } from './request-memory.js';
import { fatal } from './terminal/process.js';

/** A node that has its folder, but listens nowhere yet. */
export interface OpenNode {
  readonly flags: NodeFlags;
  readonly telemetry: ProcessTelemetry;
  readonly folder: DataFolder;
  readonly meter: NodeMeter;
  /** Ends the process. */
  readonly fatal: (error: unknown) => void;
}

/** A node that listens. All of its incarnations share these parts. */
export interface ListeningNode extends OpenNode {
  /** host:port for HTTP alone, if there is one. */
  readonly http: string | undefined;
  readonly listener: GrpcListener;
  /** host:port at which the others reach it. */
  readonly address: string;
  readonly handshake: Handshake;
  readonly connections: Connections;
}

export async function openNode(flags: NodeFlags): Promise<OpenNode> {
  dialableAddress(flags);
  const telemetry = startTelemetry('node', flags.id, flags);
  const { listen, http } = flags;
  const own = { '--listen': listen, '--http': http };
  checkOpenAddress({ clients: {}, processes: own }, flags, telemetry);
  await warnIfReadable(flags.dataDir, telemetry.log);
  const folder = await openFolder('node', flags);
  return { flags, telemetry, folder, meter: new NodeMeter(), fatal: fatal(telemetry.log) };
}

/** @param current the present incarnation; until there is one, requests get NOT_SERVING */
export async function listenAsNode(
  node: OpenNode,
  current: CurrentNode,
  protocol: ProtocolVersion,
): Promise<ListeningNode> {
  const { flags, telemetry } = node;
  const { id } = flags;
  const { log, traces, metrics } = telemetry;
  const checks = () => [
    { name: 'chain', failed: isServing(current()) ? '' : 'this node does not serve in the chain' },
  ];
  const tls = startTls(flags, telemetry);
  const http = await startHealthServer(flags.http, checks, metrics, tls.processes);
  const handshake = startHandshake('node', id, telemetry, protocol, tls);
  const memory = requestMemory(metrics);
  const { services, direct, find } = offerOfNode(node, current, memory);
  const own = telemetryService({ id, log, traces, find });
  const listener = await listen({
    address: flags.listen,
    flag: '--listen',
    direct,
    arriving: memory.arriving,
    handshake,
    http1: http,
    security: tls.processes,
    services: [...services, { definition: TelemetryService, implementation: own }],
  });
  const address = flags.advertise ?? listener.address;
  const connections = new Connections(handshake);
  return { ...node, http: http.address, listener, address, handshake, connections };
}

/** The present incarnation of a node; undefined before the first. */
export type CurrentNode = () => NodeHandle | undefined;

/** Makes the spans of a write. */
export type FindSpans = (request: GetTraceRequest) => Promise<readonly Span[]>;

/** From the records of the present incarnation. */
export function findSpans(current: CurrentNode): FindSpans {
  return async ({ traceId, entry, request }) =>
    (await current()?.tracing.find({
      traceId: traceId.byteLength > 0 ? toHex(traceId) : undefined,
      id: entry,
      request,
    })) ?? [];
}

/** What a node offers to others, wherever its process listens. */
export interface NodeOffer {
  readonly services: readonly GrpcService[];
  readonly direct: DirectCalls;
  readonly find: FindSpans;
  /** Throws NOT_SERVING until there is an incarnation. */
  readonly started: () => NodeHandle;
}

/** Call this once: it defines the metrics of the node, too. */
export function offerOfNode(
  { flags, telemetry, folder, meter }: OpenNode,
  current: CurrentNode,
  memory: RequestMemory,
): NodeOffer {
  const { id } = flags;
  const now = () => systemClock.monotonic();
  const { metrics } = telemetry;
  nodeMetrics({ metrics, meter, node: current, now, engine: folder.engine });
  const started = (): NodeHandle => {
    const handle = current();
    if (handle !== undefined) return handle;
    throw new KeychainError('NOT_SERVING', `${id} is starting`);
  };
  const services = [
    { definition: KVService, implementation: nodeKvService(started) },
    { definition: ChainService, implementation: nodeChainService(started) },
  ];
  const handler = nodeKvHandler(started);
  const limits = limitsOf(flags);
  const direct = new DirectCalls({ handler, random: systemRandom, limits, ...memory });
  return { services, direct, find: findSpans(current), started };
}

export function isServing(node: NodeHandle | undefined): boolean {
  if (node === undefined) return false;
  const { active, self, removed } = node.state;
  return active !== undefined && !removed && servesIn(active, self);
}
