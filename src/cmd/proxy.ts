import { BehaviorSubject, type Observable } from 'rxjs';
import { Operators } from '../api/operators.js';
import { reflection } from '../api/reflection.js';
import { type GatewayHandle, startGateway } from '../api/rest/gateway.js';
import type { TraceReader } from '../api/rest/trace-reader.js';
import { coordinatorService, kvHandler, kvService } from '../api/service.js';
import { noBytes } from '../base/bytes.js';
import { type Cancel, every, systemClock } from '../base/clock.js';
import { systemRandom } from '../base/random.js';
import type { Timing } from '../base/timing.js';
import { consoleRoutes } from '../console/routes.js';
import type { ClusterOptions } from '../etcd/cluster.js';
import { type Describe, ServerDirectory } from '../etcd/servers.js';
import {
  type ClusterStatusResponse,
  CoordinatorService,
  MemberState,
} from '../gen/keychaindb/v1/coordinator.js';
import { KVService } from '../gen/keychaindb/v1/kv.js';
import type { DescribeResponse } from '../gen/keychaindb/v1/server.js';
import { TelemetryService } from '../gen/keychaindb/v1/telemetry.js';
import { Connections } from '../net/dial/connections.js';
import { dialStream } from '../net/dial/framed-dialer.js';
import type { OwnCluster } from '../net/grpc/cluster-name.js';
import { DirectCalls } from '../net/grpc/direct-calls.js';
import { withPermit } from '../net/grpc/guarded-service.js';
import type { Handshake } from '../net/grpc/handshake.js';
import { type GrpcListener, listen } from '../net/listener.js';
import { Audit } from '../proxy/audit.js';
import { proxyMetrics } from '../proxy/metrics.js';
import { type ProxyHandle, startProxy } from '../proxy/runtime.js';
import type { ProxyTelemetry } from '../proxy/tracing.js';
import { ProxyWatches } from '../proxy/watches.js';
import { type ClusterVerbs, clusterVerbs } from '../retry/cluster-verbs.js';
import { TelemetryPeers } from '../telemetry/peers.js';
import { RequestMeter } from '../telemetry/request-meter.js';
import {
  getTrace,
  notedRequests,
  type TelemetryServiceOptions,
  telemetryService,
} from '../telemetry/service.js';
import { protocolVersion } from '../wire/protocol-version.js';
import { traceIdOf } from '../wire/trace-context.js';
import { watchedViews } from '../wire/view-streams.js';
import { etcdApi } from './etcd.js';
import { limitsOf, timingOf } from './flags/options.js';
import type { ProxyFlags, ProxyPlan } from './flags/proxy-flags.js';
import { startHandshake } from './handshake.js';
import { type ProcessTls, startTls } from './host/process-tls.js';
import { type ProcessTelemetry, startTelemetry } from './host/telemetry.js';
import { checkOpenAddress } from './open-address.js';
import { type RequestMemory, requestMemory } from './request-memory.js';
import { announce, fatal, untilStopped } from './terminal/process.js';
import type { WorkerLink } from './workers/worker-link.js';

/**
 * Runs one proxy until it is told to stop.
 * @param worker set if several processes form one proxy, and this is one of them
 */
export async function runProxy(plan: ProxyPlan, worker?: WorkerLink): Promise<void> {
  const proxy = await listenAsProxy(openProxy(plan), worker);
  const { telemetry, listener, gateway } = proxy;
  // A signal may come as soon as the process says that it is ready.
  const stopped = worker?.untilStopped() ?? untilStopped();
  if (worker === undefined) announce(telemetry.log, listener.address, gateway.address);
  else worker.listens(listener.address, gateway.address);
  telemetry.begin();
  await stopped;
  await stopProxy(proxy);
}

/** A proxy that knows the chain and the coordinators, but listens nowhere yet. */
export interface OpenProxy {
  readonly flags: ProxyFlags;
  readonly telemetry: ProcessTelemetry;
  readonly handshake: Handshake;
  readonly tls: ProcessTls;
  readonly connections: Connections;
  readonly proxy: ProxyHandle;
  /** The id of the node of the same server. */
  readonly node: string | undefined;
  /** host:port at which other servers reach that node. */
  readonly nodeAddress: string | undefined;
  readonly watches: ProxyWatches;
  readonly meter: RequestMeter;
  /** The coordinators, for the verbs that the proxy relays. */
  readonly cluster: ClusterVerbs;
  readonly ownCluster: OwnCluster;
  readonly stopLooking: Cancel;
  /** The other processes of the cluster, for traces. */
  readonly peers: TelemetryPeers;
}

export interface ListeningProxy extends OpenProxy {
  readonly gateway: GatewayHandle;
  readonly listener: GrpcListener;
}

export function openProxy({ flags, worker, server }: ProxyPlan): OpenProxy {
  const telemetry = startTelemetry('proxy', flags.id, flags, worker);
  if ((worker ?? 1) === 1 && server === undefined) warnOfOpenAddress(flags, telemetry);
  const tls = startTls(flags, telemetry);
  const handshake = startHandshake('proxy', flags.id, telemetry, protocolVersion, tls);
  const connections = new Connections(handshake);
  if (server !== undefined) connections.reach(server.address, server.localAddress);
  return openProxyWith({
    ...{ flags, telemetry, connections, handshake, tls },
    ...(server && { near: { ...server, areHere: false } }),
  });
}

function warnOfOpenAddress(flags: ProxyFlags, { log }: ProcessTelemetry): void {
  const { listen, http } = flags;
  const clients = { '--listen': listen, '--http': http };
  checkOpenAddress({ clients, processes: {} }, flags, { log });
}

export interface ProxyParts
  extends Pick<OpenProxy, 'flags' | 'telemetry' | 'handshake' | 'tls' | 'connections'> {
  /** Set in a server. */
  readonly near?: NearRoles;
}

/** The other roles of the server that a proxy belongs to. */
export interface NearRoles {
  /** The id of the node. */
  readonly node: string;
  /** host:port at which other servers reach these roles. */
  readonly address: string;
  /** The process of the proxy runs them. */
  readonly areHere: boolean;
  /** host:port of every coordinator; absent if none runs in this process. */
  readonly coordinators$?: Observable<readonly string[]>;
  /** host:port of the coordinators that show the proxy their views; absent: all do. */
  readonly watched$?: Observable<readonly string[]>;
}

export function openProxyWith(parts: ProxyParts): OpenProxy {
  const { flags, telemetry, handshake, tls, connections, near } = parts;
  const { id, coordinators } = flags;
  const { log } = telemetry;
  const clock = systemClock;
  /** The first view names the cluster. */
  const ownCluster = (): Uint8Array => proxy.view?.clusterId ?? noBytes;
  const cluster = clusterVerbs({ addresses: coordinators, clock, handshake, cluster: ownCluster });
  const addresses$ = new BehaviorSubject(coordinators);
  addresses$.subscribe((addresses) => cluster.follow(addresses));
  const look = (): void => {
    // Before the first view, a coordinator of another cluster might answer.
    if (proxy.view === undefined) return;
    void coordinatorsNow(cluster, coordinators).then((found) => {
      // If nobody answers, keep the known addresses: the coordinators named at the start may be gone for good.
      if (found !== undefined) addresses$.next(found);
    });
  };
  const told = near?.coordinators$?.subscribe((addresses) => addresses$.next(addresses));
  const stopLooking =
    told === undefined ? every(clock, coordinatorsMs, look) : () => told.unsubscribe();
  const meter = new RequestMeter();
  const peers = new TelemetryPeers(connections, clock, () =>
    processes(proxy, cluster, near?.areHere ? near.address : undefined),
  );
  const timing = calmer(timingOf(flags));
  const views = dialStream(connections, 'views', CoordinatorService.watchViews);
  const operations = operationTelemetry(telemetry, meter, peers);
  const proxy = startProxy({
    id,
    clock,
    random: systemRandom,
    timing,
    views: { addresses$: near?.watched$ ?? addresses$, dialer: watchedViews(views, clock, timing) },
    nodes: dialStream(connections, 'sessions', KVService.session),
    ...(near && { near: { id: near.node, address: near.address } }),
    limits: limitsOf(flags),
    telemetry: operations,
    fatal: fatal(log),
    notice: (text) => log.warn(text),
  });
  const watches = new ProxyWatches({
    view$: proxy.view$,
    nodes: dialStream(connections, 'watches', KVService.watch),
    ...(near && { near: near.node }),
    users: proxy.users,
    ...{ clock, timing, random: systemRandom, telemetry: operations },
  });
  return {
    ...{ flags, telemetry, handshake, tls, connections, proxy, watches, meter },
    ...{ cluster, ownCluster, stopLooking, peers, node: near?.node, nodeAddress: near?.address },
  };
}

/**
 * A proxy looks at its streams half as often as a node, because nobody's place in the chain depends on them. A stream that is
 * open and dead is noticed after the same time, or one heartbeat interval later.
 */
function calmer(timing: Timing): Timing {
  const { heartbeatMs, detectionMs } = timing;
  return { ...timing, heartbeatMs: 2 * heartbeatMs, detectionMs: detectionMs + heartbeatMs };
}

/** Traces and logs the operations of clients. */
function operationTelemetry(
  { own, log, audit, traces, ratio, slowMs, contentBytes, wall }: ProcessTelemetry,
  meter: RequestMeter,
  peers: TelemetryPeers,
): ProxyTelemetry {
  return {
    ...{ meter, own, sink: traces, ratio, slowMs, contentBytes },
    micros: (ms) => wall.micros(ms),
    audit: new Audit(audit, contentBytes),
    keep: async (request, traceId) => {
      const asked = Buffer.from(traceId, 'hex');
      const wanted = { traceId: asked, entry: undefined, request, keep: true };
      return (await peers.getTrace(wanted)).spans;
    },
    answered: (verb, reason, ms, trace) => {
      if (!log.isLevelEnabled('debug')) return;
      log.debug({ verb, reason, ms, trace_id: traceIdOf(trace) || undefined }, 'answered');
    },
    noted: ({ traceId, verb, milliseconds, reason, unsaid }) => {
      const fields = { trace_id: traceId, verb, ms: Math.round(milliseconds), reason, unsaid };
      log.warn(fields, reason === '' ? 'a write was slow' : 'a write failed');
    },
  };
}

/** What a proxy shares with the other roles of its process. */
export interface ProxySurroundings {
  readonly memory?: RequestMemory;
  /** The ids of the other roles. */
  readonly names?: readonly string[];
  /** Makes the spans of a write that the node in this process took part in. */
  readonly find?: TelemetryServiceOptions['find'];
  /** Describes the server that runs in this process. */
  readonly describe?: () => DescribeResponse;
  readonly reclaim?: ClusterOptions['reclaim'];
}

/** What etcd's calls about the cluster need. The directory follows the views from now on. */
function clusterOf(
  opened: OpenProxy,
  { describe: own, reclaim }: ProxySurroundings,
): ClusterOptions {
  const { proxy, peers, cluster, node: id, nodeAddress: address } = opened;
  const describe: Describe = async (member) =>
    own !== undefined && member.id === id ? own() : peers.describe(member.address);
  const directory = new ServerDirectory(describe);
  const node = id === undefined || address === undefined ? undefined : { id, address };
  if (node !== undefined) proxy.view$.subscribe((view) => void directory.refresh(view));
  return { clock: systemClock, node, describe, directory, reclaim, coordinators: cluster };
}

/** Listens for HTTP and gRPC. */
export async function listenAsProxy(
  opened: OpenProxy,
  worker?: WorkerLink,
  shared: ProxySurroundings = {},
): Promise<ListeningProxy> {
  const { flags, telemetry, handshake, proxy, watches, meter, cluster, ownCluster, peers } = opened;
  const security = opened.tls.clients;
  const { log, traces, metrics } = telemetry;
  const clock = systemClock;
  const limits = limitsOf(flags);
  proxyMetrics(metrics, meter, proxy, watches.watches);
  const { memory = requestMemory(metrics), names = [], find } = shared;
  worker?.answersFor(telemetry);
  const operators = new Operators(proxy, security?.access, telemetry.audit);
  const permit: Operators['permit'] = (...caller) => operators.permit(...caller);
  const etcd = etcdApi({
    progressNotifyMs: flags.watchProgressNotifyInterval,
    ...{ name: flags.id, handler: kvHandler(proxy), view: () => proxy.view },
    ...{ watches, clock, random: systemRandom, cluster: clusterOf(opened, shared) },
  });
  const traced = {
    ...{ id: flags.id, names, log, traces, others: peers },
    ...(worker && { siblings: worker }),
    ...(find && { find }),
  };
  const gateway = await startGateway({
    address: flags.http,
    security,
    pages: { origins: flags.cors ?? [], hosts: flags.hostWhitelist ?? [] },
    clock,
    proxy,
    watches,
    cluster,
    operators,
    audit: telemetry.audit,
    random: systemRandom,
    limits,
    ...memory,
    metrics: worker ?? metrics,
    node: opened.node,
    traces: traceReader(traced, telemetry.slowMs),
    others: [...etcd.routes, ...consoleRoutes],
  });
  const services = [
    { definition: KVService, implementation: kvService(proxy, clock, memory.answers, watches) },
    withPermit(CoordinatorService, coordinatorService(proxy, cluster, clock), permit),
    withPermit(TelemetryService, telemetryService(traced), permit),
    ...etcd.services,
  ];
  const listener = await listen({
    address: flags.listen,
    flag: '--listen',
    direct: new DirectCalls({
      ...{ handler: kvHandler(proxy), random: systemRandom, limits },
      ...memory,
      takesCertifiedUsers: true,
    }),
    arriving: memory.arriving,
    handshake,
    cluster: ownCluster,
    http1: gateway,
    security,
    hasLargeAnswers: true,
    services: [...services, ...reflection(services)],
  });
  proxy.view$.subscribe(({ members }) => {
    listener.serving(members.some((m) => m.state === MemberState.SERVING));
  });
  return { ...opened, gateway, listener };
}

function traceReader(traced: TelemetryServiceOptions, slowMs: number): TraceReader {
  return {
    find: (request) => getTrace(traced, request),
    noted: () => notedRequests(traced, slowMs),
  };
}

export async function stopProxy(running: ListeningProxy): Promise<void> {
  // Clients of watches go to another proxy at once.
  running.watches.close();
  // First refuse new clients and finish the running requests; then leave the nodes.
  await running.listener.close();
  await closeProxy(running);
}

/** For a proxy that listens nowhere any more. */
export async function closeProxy(opened: OpenProxy): Promise<void> {
  const { telemetry, connections, proxy, cluster, stopLooking } = opened;
  stopLooking();
  await proxy.close();
  cluster.close();
  connections.close();
  await telemetry.close();
}

/**
 * host:port of every node and coordinator, by id: from the view, and from the coordinators if they answer.
 * @param own the address of this process, which is left out
 */
async function processes(
  { view }: ProxyHandle,
  cluster: ClusterVerbs,
  own: string | undefined,
): Promise<ReadonlyMap<string, string>> {
  const members = [...(view?.members ?? []), ...(view?.others ?? [])];
  const nodes = members.map(({ id, address }) => [id, address] as const);
  const { members: group } = await cluster
    .status(statusMs)
    .catch((): Pick<ClusterStatusResponse, 'members'> => ({ members: {} }));
  const all = [...nodes, ...Object.entries(group)];
  return new Map(all.filter(([, address]) => address !== own));
}

/** Milliseconds between two requests for the coordinators' addresses: coordinators come and go. */
const coordinatorsMs = 1_000;

/** Addresses of the coordinators that were named at the start, and of the group's present members; undefined if none answers. */
async function coordinatorsNow(
  cluster: ClusterVerbs,
  named: readonly string[],
): Promise<readonly string[] | undefined> {
  const answer = await cluster.status(statusMs).catch(() => undefined);
  return answer && [...new Set([...named, ...Object.values(answer.members)])];
}

/** Milliseconds that coordinators may take to name their addresses. */
const statusMs = 1_000;
