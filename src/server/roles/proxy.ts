import {
  BehaviorSubject,
  distinctUntilChanged,
  map,
  merge,
  Observable,
  of,
  type Subscription,
  switchMap,
} from 'rxjs';
import { ArchiveRelay } from '../../api/archive-relay.js';
import { etcdHealthRoutes } from '../../api/etcd/http/health.js';
import { httpRoutes } from '../../api/etcd/http/routes.js';
import type { SaveBackup } from '../../api/etcd/maintenance.js';
import { etcdMethods } from '../../api/etcd/methods.js';
import { failedProposals } from '../../api/etcd/metrics.js';
import { type Describe, ServerDirectory } from '../../api/etcd/servers.js';
import { SortMemory } from '../../api/etcd/sort-memory.js';
import { Operators } from '../../api/operators.js';
import { reflectionMethods } from '../../api/reflection.js';
import { proxyChecks, restRoutes } from '../../api/rest/routes.js';
import { kvMethods, relayedMethods } from '../../api/service.js';
import { storedStatus } from '../../api/status/stored.js';
import { every } from '../../base/clock.js';
import { deadlineMsMax } from '../../base/limits.js';
import type { ProxySettings } from '../../base/settings.js';
import type { Timing } from '../../base/timing.js';
import { version } from '../../base/version.js';
import { consoleRoutes } from '../../console/routes.js';
import {
  type ChainStatusResponse,
  CoordinatorService,
} from '../../gen/keychaindb/v1/coordinator.js';
import { KVService } from '../../gen/keychaindb/v1/kv.js';
import { type DescribeResponse, ServerService } from '../../gen/keychaindb/v1/server.js';
import { everyoneIn, nodesOf } from '../../model/view.js';
import type { Listener } from '../../net/http/endpoint.js';
import { firstFailure, type HealthCheck } from '../../net/http/health.js';
import type { Route } from '../../net/http/route.js';
import { ClientMeter } from '../../proxy/client-meter.js';
import { Audit } from '../../proxy/login/audit.js';
import { proxyMetrics } from '../../proxy/metrics.js';
import { viewPipelines } from '../../proxy/pipelines.js';
import type { NodePlace } from '../../proxy/routing/state.js';
import { type ProxyHandle, startProxy, strangerNotice } from '../../proxy/runtime.js';
import type { ProxyTelemetry } from '../../proxy/tracing.js';
import { ProxyWatches, type WatchesOptions } from '../../proxy/watches.js';
import { isVoter } from '../../raft/group.js';
import { certificateNamesUser } from '../../rpc/client-auth.js';
import type { Method } from '../../rpc/method.js';
import type { ClusterVerbs } from '../../rpc/retry/cluster-verbs.js';
import { traceIdOf } from '../../rpc/streams/trace-context.js';
import { watchedViews } from '../../rpc/streams/view-streams.js';
import { TelemetryPeers } from '../../telemetry/peers.js';
import { RequestMeter } from '../../telemetry/request-meter.js';
import {
  getLoad,
  getTrace,
  notedRequests,
  type TelemetryServiceOptions,
  telemetryMethods,
} from '../../telemetry/service.js';
import type { ProxyConfig, ServerConfig } from '../config.js';
import type { Host, ProcessTelemetry } from '../host.js';
import { ticks, verbsOf } from '../host.js';
import { type AcceptsCluster, ownCoordinators } from '../stored-cluster.js';
import { closing } from './closing.js';
import { etcdBackup } from './etcd-backup.js';
import { type CheckedRoles, standbyChecks, watchServerChecks } from './readiness.js';
import { askRecent, sampleTraffic } from './recent.js';
import { relayedRecover } from './recovery.js';

export interface ProxyPlan extends ProxyConfig {
  /** host:port of the coordinators that are known at the start. */
  readonly coordinators: readonly string[];
  readonly accepts: AcceptsCluster;
  /** The other roles of this process, if it is a server. */
  readonly here?: RolesHere | undefined;
}

export interface RolesHere extends CheckedRoles {
  /** host:port at which other servers reach them. */
  readonly address: string;
  /** host:port, as they are known now. */
  coordinators(): readonly string[];
  describe(): DescribeResponse;
  readonly recover: Method | undefined;
}

/** Milliseconds between two requests for the coordinators' addresses, and the time for an answer: coordinators come and go. */
const coordinatorsMs = 1_000;

/** A proxy, which knows the chain and the coordinators, and offers both APIs to clients. */
export class ProxyRole {
  readonly proxy: ProxyHandle;
  readonly watches: ProxyWatches;
  /** The coordinators, for the calls that the proxy relays. */
  readonly cluster: ClusterVerbs;
  /** The checks of the server that this proxy belongs to. A separate proxy has only that of a standby. */
  readonly serverChecks$: BehaviorSubject<readonly HealthCheck[]>;
  headsSeen = 0;
  readonly #serving$ = new BehaviorSubject(false);
  /** Set when the proxy listens. */
  #directory: ServerDirectory | undefined;
  readonly #id: string;
  readonly #plan: ProxyPlan;
  readonly #host: Host;
  /** The node of the same server. */
  readonly #near: NodePlace | undefined;
  readonly #meter = new RequestMeter();
  readonly #clients: ClientMeter;
  /** The other processes of the cluster, for traces and their load. */
  readonly #peers: TelemetryPeers;
  readonly #following: Subscription;
  readonly #watching: WatchesOptions;

  constructor(plan: ProxyPlan, { id, timing: ofNodes }: ServerConfig, host: Host) {
    const { coordinators, here } = plan;
    const { clock, random, usage, network, fatal } = host;
    const near = here === undefined ? plan.near : { id: here.node.id, address: here.address };
    this.#id = id;
    this.#plan = plan;
    this.#host = host;
    this.#near = near;
    const nearReady$ = here?.node.serving$ ?? plan.nearReady$;
    this.#clients = clientMeter(host, plan.settings);
    this.cluster = verbsOf(coordinators, host);
    this.#peers = new TelemetryPeers(network, () => this.#processes());

    const addresses$ = new BehaviorSubject(coordinators);
    addresses$.subscribe((all) => this.cluster.follow(all));
    this.#following = this.#coordinators$().subscribe((addresses) => addresses$.next(addresses));
    // A voter that has a leader learns each view at once, and soon misses that leader. So the others need not repeat the view here.
    const watched$ = here?.coordinator.raft.status$.pipe(
      map(({ id, leader, group }) => leader !== undefined && isVoter(group, id)),
      distinctUntilChanged(),
      switchMap((isLed) => (isLed ? of([here.address]) : addresses$)),
    );

    const timing = calmer(ofNodes);
    const telemetry = operationTelemetry(
      host.telemetry,
      this.#meter,
      this.#clients,
      new TelemetryPeers(network, async () => this.#elsewhere(this.proxy.view?.members ?? [])),
    );
    const watched = watchedViews(network.dialer(CoordinatorService.watchViews), clock, timing);
    const dialer = ownCoordinators(watched, plan.accepts, (view) => view);
    this.proxy = startProxy({
      id,
      clock,
      random,
      usage,
      timing,
      views: { addresses$: watched$ ?? addresses$, dialer },
      nodes: network.dialer(KVService.session),
      relays: network.dialer(ServerService.relay),
      ...(near && { near }),
      nearReady$,
      readNear: here && ((operation, newest) => here.node.current?.readNow(operation, newest)),
      nearWatermark$: here?.node.watermark$,
      strangers$: here === undefined ? strangersOf(host) : undefined,
      settings: plan.settings,
      jwtKey: plan.jwtKey,
      certificateNamesUser: certificateNamesUser(host.clientAuth),
      enabling: closing(host, near !== undefined, () => this.proxy.view),
      telemetry,
      fatal,
      notice: (text) => host.telemetry.log.warn(text),
    });
    const { view$, logins } = this.proxy;
    this.#watching = {
      view$,
      nodes: network.dialer(KVService.watch),
      logins,
      clock,
      timing,
      random,
      telemetry,
      ...(near && { near: near.id }),
      nearReady$,
    };
    this.watches = new ProxyWatches(this.#watching);
    this.serverChecks$ = plan.serverChecks$ ?? new BehaviorSubject<readonly HealthCheck[]>([]);
    this.#following.add(
      here && watchServerChecks(here, this.proxy, clock, ofNodes).subscribe(this.serverChecks$),
    );
    this.#followViews();
  }

  #followViews(): void {
    const { handshake, fatal } = this.#host;
    const pipelines = viewPipelines(this.proxy.view$, {
      isHealthy$: this.serverChecks$.pipe(map((checks) => firstFailure(checks) === '')),
      viewSeen: (view) => {
        handshake.peers.expect(everyoneIn(view));
        if (this.#near !== undefined) this.#directory?.follow(view);
      },
      headChanged: () => {
        this.headsSeen += 1;
      },
      serving: (isServing) => this.#serving$.next(isServing),
    });
    merge(...pipelines).subscribe({ error: fatal });
  }

  readonly clusterId = (): Uint8Array => this.#host.handshake.cluster.id;

  /** V5. A worker asks the main process of its server. */
  readonly storedStatus = async (timeoutMs: number): Promise<ChainStatusResponse | undefined> => {
    const { here, near } = this.#plan;
    const asked = { stored: true };
    if (here === undefined)
      return (
        near &&
        this.#host.network.call(near.address, CoordinatorService.chainStatus, asked, { timeoutMs })
      );
    const { seen, self, ledger } = here.node.current?.state ?? {};
    if (!seen || !self || !ledger) return undefined;
    const { id, incarnation } = self;
    const log = { index: ledger.last.index, watermark: ledger.watermark.index };
    const own = { id, incarnation, ...log, revision: ledger.committedRevision, version: version() };
    return storedStatus(seen, own, here.node.announced);
  };

  /** Serves clients. @param own the telemetry service of the process */
  async listen(own: TelemetryServiceOptions): Promise<Listener> {
    const { proxy, watches, cluster, storedStatus } = this;
    const { listen: address, settings: limits, pages } = this.#plan;
    const { clock, telemetry, siblings } = this.#host;
    const { audit, metrics, slowMs } = telemetry;
    proxyMetrics(metrics, this.#meter, proxy, watches.watches);
    const traced = { ...own, others: this.#peers };
    const parts = { proxy, watches, cluster, clock, limits, storedStatus };
    const etcd = this.#etcd();
    this.#following.add(sampleTraffic(this.#host, this.#meter));
    const archive = new ArchiveRelay(proxy, this.#host.network);
    const methods = [
      ...this.#clients.withStreams(kvMethods(parts)),
      ...relayedMethods(parts),
      this.#plan.here?.recover ?? relayedRecover(this.#host.network, this.#near?.address),
      ...archive.methods,
      ...telemetryMethods(traced),
      ...this.#clients.withCalls(etcd.methods),
    ];
    const rest = restRoutes({
      ...parts,
      checks: () => [...proxyChecks(proxy), ...this.serverChecks$.value],
      metrics: siblings ?? metrics,
      archive,
      recent: async () => askRecent(this.#host, Object.values((await this.#group()) ?? {})),
      load: () => getLoad(traced),
      meter: this.#clients,
      servers: () => etcd.directory.list(this.#near && proxy.view),
      traces: {
        find: (request) => getTrace(traced, request),
        noted: () => notedRequests(traced, slowMs),
      },
    });
    const routes = [...rest, ...etcd.routes, ...consoleRoutes];
    const listener = await this.#host.listen({
      address,
      flag: '--listen',
      methods: [...methods, ...reflectionMethods(methods)],
      cluster: this.clusterId,
      operators: new Operators({ proxy, cluster, audit, isOpen: () => isOpen(this.#host) }),
      unread: (call, error) => proxy.unread(call, error),
      http: { routes, pages, keyBytesMax: limits.keyBytesMax, audit },
    });
    this.#serving$.subscribe(listener.serving);
    return listener;
  }

  async close(): Promise<void> {
    this.#following.unsubscribe();
    await this.proxy.close();
    this.cluster.close();
  }

  #etcd(): {
    readonly methods: readonly Method[];
    readonly routes: readonly Route[];
    readonly directory: ServerDirectory;
  } {
    const { proxy, watches } = this;
    const { here, settings } = this.#plan;
    const { clock, network, telemetry } = this.#host;
    const node = this.#near;
    const describe: Describe = async ({ id, address }) =>
      id === here?.node.id ? here.describe() : this.#peers.describe(address);
    const directory = new ServerDirectory(describe);
    this.#directory = directory;
    if (node !== undefined && proxy.view !== undefined) directory.follow(proxy.view);
    const reclaim = async (address: string): Promise<unknown> =>
      address === here?.address
        ? here.node.current?.reclaim()
        : network.call(address, ServerService.reclaim, {}, { timeoutMs: deadlineMsMax });
    const isAdvertised = this.#plan.clientUrls !== undefined;
    const cluster = {
      clock,
      node,
      isAdvertised,
      hasPeerTls: this.#host.hasPeerTls,
      describe,
      directory,
      reclaim,
      coordinators: this.cluster,
    };
    const context = {
      name: this.#id,
      sorts: new SortMemory(this.#host.usage),
      named: { revision: 0 },
      handler: proxy,
      clock,
      limits: settings,
      settings,
      view: () => proxy.view,
    };
    failedProposals(telemetry.metrics, this.#meter);
    // At SIGTERM the watches of clients end at once, and a running backup gets time to finish.
    const save: SaveBackup = (call, send) => {
      const own = new ProxyWatches(this.#watching);
      return etcdBackup(own, clock)(call, send).finally(() => own.close());
    };
    const whyUnready = (): string => firstFailure(this.serverChecks$.value);
    return {
      directory,
      methods: etcdMethods(context, {
        cluster,
        watches,
        save,
        whyUnready,
        metrics: telemetry.metrics,
      }),
      routes: [
        ...httpRoutes(clock, settings),
        ...etcdHealthRoutes(context, this.cluster, node?.id, whyUnready),
      ],
    };
  }

  /** host:port of every coordinator as they come and go, and of those that were named at the start. */
  #coordinators$(): Observable<readonly string[]> {
    const { coordinators: named, here } = this.#plan;
    if (here !== undefined) {
      return merge(here.coordinator.raft.status$, ticks(this.#host.clock, coordinatorsMs)).pipe(
        map(here.coordinators),
        distinctUntilChanged((a, b) => a.join() === b.join()),
      );
    }
    return new Observable((subscriber) =>
      every(this.#host.clock, coordinatorsMs, () => {
        // While the cluster is unknown, a coordinator of another cluster might answer.
        if (this.clusterId().byteLength === 0) return;
        // If nobody answers, keep the known addresses: the coordinators named at the start may be gone for good.
        void this.#group().then(
          (group) => group && subscriber.next([...new Set([...named, ...Object.values(group)])]),
        );
      }),
    );
  }

  /** host:port of the coordinators by id; undefined if none answers. The same answer tells a separate proxy of a standby. */
  async #group(): Promise<Readonly<Record<string, string>> | undefined> {
    const status = await this.cluster.status(coordinatorsMs, true).catch(() => undefined);
    const isSeparate = this.#plan.here === undefined && this.#plan.serverChecks$ === undefined;
    if (isSeparate && status?.standby) this.serverChecks$.next(standbyChecks(status));
    // A new coordinator replays groups that it is no member of, and whose members may all be retired.
    const { coordinators = [] } = status ?? {};
    const isReplaying = coordinators.length > 0 && !coordinators.some(({ answered }) => answered);
    return isReplaying ? undefined : status?.members;
  }

  /** host:port of every other node and coordinator, by id. */
  async #processes(): Promise<ReadonlyMap<string, string>> {
    const group = Object.entries((await this.#group()) ?? {});
    const coordinators = group.map(([id, address]) => ({ id, address }));
    return this.#elsewhere([...nodesOf(this.proxy.view), ...coordinators]);
  }

  #elsewhere(processes: readonly NodePlace[]): ReadonlyMap<string, string> {
    const others = processes.filter(({ address }) => address !== this.#plan.here?.address);
    return new Map(others.map(({ id, address }) => [id, address]));
  }
}

/** K1: may strangers use the peer ports? */
function isOpen({ hasPeerTls, handshake }: Host): boolean {
  return hasPeerTls !== true && handshake.keys?.own === undefined;
}

/** What a separate proxy tells the clients that it can't serve: its cluster may have been replaced, and nothing else would say so. */
function strangersOf({ handshake: { cluster } }: Host): Observable<string> {
  return new Observable((subscriber) =>
    cluster.whenMet(({ process, address, cluster: theirs }) => {
      const role = process.includes('coordinator') ? 'a coordinator' : process;
      subscriber.next(strangerNotice(`at ${address} ${role}`, theirs, cluster.hex));
    }),
  );
}

/**
 * A proxy looks at its streams half as often as a node, because nobody's place in the chain depends on them. A stream that is
 * open and dead is noticed after the same time, or one heartbeat interval later.
 */
function calmer(timing: Timing): Timing {
  const { heartbeatMs, detectionMs } = timing;
  return { ...timing, heartbeatMs: 2 * heartbeatMs, detectionMs: detectionMs + heartbeatMs };
}

function clientMeter(
  { clock, telemetry: { load, slowMs, log } }: Host,
  { authors }: ProxySettings,
): ClientMeter {
  return new ClientMeter({
    load,
    clock,
    slowMs,
    isAnonymousInSpans: !authors,
    slow: (request, kind) => log.warn(request, `a ${kind} was slow`),
  });
}

/** Traces and logs the operations of clients. */
function operationTelemetry(
  { own, log, audit, traces, sampler, slowMs, contentBytes, wall }: ProcessTelemetry,
  meter: RequestMeter,
  clients: ClientMeter,
  peers: TelemetryPeers,
): ProxyTelemetry {
  return {
    ...{ meter, clients, own, sink: traces, sampler, slowMs, contentBytes },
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
    noted: ({ traceId, verb, milliseconds, reason, request, unsaid }) => {
      const ms = Math.round(milliseconds);
      const fields = { trace_id: traceId, verb, ...request, ms, reason, unsaid };
      log.warn(fields, reason === '' ? 'a write was slow' : 'a write failed');
    },
  };
}
