import {
  BehaviorSubject,
  EMPTY,
  filter,
  firstValueFrom,
  merge,
  type Observable,
  of,
  Subscription,
} from 'rxjs';
import { serverMetrics } from '../../api/etcd/metrics.js';
import { defaultClientUrl } from '../../api/etcd/servers.js';
import { addressOf } from '../../base/address.js';
import { assert } from '../../base/assert.js';
import { toHex } from '../../base/bytes.js';
import { every } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import type { HelloRequest, View } from '../../gen/keychaindb/v1/coordinator.js';
import { Succession } from '../../gen/keychaindb/v1/recovery.js';
import { type DescribeResponse, ServerService } from '../../gen/keychaindb/v1/server.js';
import type { OfKind } from '../../log/loop/subscribers.js';
import { awaitsPromotion } from '../../model/view.js';
import type { Listener } from '../../net/http/endpoint.js';
import { type HealthCheck, healthRoutes, isServerReady } from '../../net/http/health.js';
import { bindRoutes } from '../../net/http/route.js';
import { relayMethod } from '../../proxy/relay.js';
import { isVoter } from '../../raft/group.js';
import { Account } from '../../rpc/account.js';
import { unary } from '../../rpc/method.js';
import { LocalNetwork } from '../../rpc/network.js';
import type { Metrics } from '../../telemetry/metrics.js';
import { type TelemetryServiceOptions, telemetryMethods } from '../../telemetry/service.js';
import {
  Bootstrap,
  type CoordinatorPlan,
  nodeFolderOf,
  type Plan,
} from '../bootstrap/bootstrap.js';
import { meetMethod } from '../bootstrap/empty-server.js';
import { directoriesFor, type Starting } from '../bootstrap/inspect.js';
import { intentOf } from '../bootstrap/intent.js';
import { moveWitness } from '../bootstrap/recovery-stores.js';
import type { ProxyConfig, ServerConfig } from '../config.js';
import { type Host, hostOfRole, type ProcessHost } from '../host.js';
import { KeyExchange } from '../key-exchange.js';
import { type Job, type LifeInput, type Restart, tickMs } from '../life.js';
import { lifeMetrics, uneventfulLife } from '../life-events.js';
import { type Jobs, Life } from '../life-loop.js';
import { StoreKeeper } from '../stores/keeper.js';
import { listenForProbes } from '../waiting.js';
import { CoordinatorRole } from './coordinator.js';
import { Membership } from './membership.js';
import { type NodePlan, NodeRole } from './node.js';
import { ProxyRole, type RolesHere } from './proxy.js';
import { Recovery, type RecoveryParts } from './recovery.js';
import { Rivals } from './rivals.js';
import { withStoredStatus } from './stored-status.js';
import { WitnessRole, witnessNotice } from './witness.js';

/** A process that listens. It handles no signals. */
export interface RunningServer {
  /**
   * Resolves when the store is open and clients are served, with the host:port for clients, or else for other processes.
   * Stays pending if that fails: `exited` has the error.
   */
  readonly ready: Promise<string>;
  /** Resolves when a server first has its copy and its vote, or only waits for its promotion; for a separate role at once. */
  readonly joined: Promise<unknown>;
  /**
   * Resolves when all is closed: after `stop`, or because the server is to be started again with a new host. Rejects if the node can't
   * go on with its store.
   */
  readonly exited: Promise<'stopped' | 'restart'>;
  /** `leaves`: the node tells the coordinators that it leaves the chain. */
  stop(how: { readonly leaves: boolean }): void;
}

/** Starts the roles of a configuration: founds or joins the cluster, and listens. Rejects with the reason why it can't. */
export async function startServer(
  config: ServerConfig,
  given: ProcessHost,
): Promise<RunningServer> {
  const { clock, memory } = given;
  const peer = { address: '', hasTls: false };
  const account = new Account(memory, () => undefined);
  const network = new LocalNetwork(given.network, clock, { peer, account });
  const { handshake, life$ } = given;
  handshake.cluster.whenMet((peer, isNew) => {
    if (isNew) life$.next({ type: 'ForeignClusterMet', peer, ownClusterId: handshake.cluster.hex });
  });
  const host = { ...given, network };
  const intent = intentOf(config);
  const dirs = await directoriesFor(config, host);
  const parts = { config, dirs, host, keeper: new StoreKeeper(given) };
  // One object, since the inspection may change the address.
  const own = Object.assign(intent, { ...parts, keys: new KeyExchange(intent, host) });
  return new Server(own, network).start();
}

/** Milliseconds that one step of a stop may take. */
const stopStepMsMax = 60_000;

/** The steps of a stop, by the name of what they stop. */
type StopSteps = Readonly<Record<string, () => Promise<void> | undefined>>;

/** The roles of one process, and the jobs that life.ts gives them. */
class Server {
  readonly #config: ServerConfig;
  readonly #host: Host;
  readonly #own: Starting;
  readonly #network: LocalNetwork;
  readonly #life: Life;
  readonly #bootstrap: Bootstrap;
  /** What heartbeats carry. */
  readonly #life$ = new BehaviorSubject(uneventfulLife);
  /** host:port at which the other processes reach this one. */
  #address = '';
  /** host:port for clients; the port is 0 until the kernel has chosen one. */
  #clientAddress: string;
  /** host:port of coordinators, from the flags and the data directory. */
  #known: readonly string[] = [];
  #coordinator: CoordinatorRole | undefined;
  #node: NodeRole | undefined;
  #proxy: ProxyRole | undefined;
  #witness: WitnessRole | undefined;
  /** Set for a server. */
  #recovery: Recovery | undefined;
  #rivals: Rivals | undefined;
  #membership: Membership | undefined;
  /** The polls that end before the roles stop. */
  readonly #polls = new Subscription();
  /** Set when the process listens. */
  #stopSteps: ((leaves: boolean) => StopSteps) | undefined;
  #onListening: (running: RunningServer) => void = () => undefined;

  constructor(own: Starting, network: LocalNetwork) {
    this.#own = own;
    this.#config = own.config;
    this.#host = own.host;
    this.#network = network;
    this.#bootstrap = new Bootstrap(own);
    this.#clientAddress = own.config.proxy?.listen ?? '';
    const followers = { id: own.config.id, report$: this.#life$ };
    this.#life = new Life(own.isServer, this.#jobs(this.#bootstrap), own.host, followers);
  }

  start(): Promise<RunningServer> {
    return new Promise((resolve, reject) => {
      this.#onListening = resolve;
      this.#life.ended.catch(reject);
      this.#life.give({ type: 'Started' });
    });
  }

  #jobs(bootstrap: Bootstrap): Jobs {
    return {
      inspect: () => bootstrap.inspect(),
      compareBackups: () => bootstrap.compareBackups(),
      move: ({ successor }) => bootstrap.move(successor),
      replaceVote: () => bootstrap.replaceVote(),
      giveUpVote: ({ why }) => bootstrap.giveUpVote(why),
      foundOrJoin: () => bootstrap.foundOrJoin(),
      openRoles: async () => {
        await this.#openRoles(await bootstrap.plan());
        const running = await this.#listen();
        // In this order, so that no signal comes first.
        this.#life.give({ type: 'Listening' });
        this.#onListening(running);
        return undefined;
      },
      checkMembership: () => {
        assert(this.#membership !== undefined, 'only a server is a member');
        return this.#membership.check();
      },
      startTicks: async () => this.#startTicks(),
      seekSuccessor: async () => {
        await this.#recovery?.followSuccessor().catch(this.#host.fatal);
        return { type: 'SurveyEnded' };
      },
      closeRoles: (job) => this.#closeRoles(job),
      awaitReturn: () => bootstrap.awaitReturn(),
    };
  }

  /** Each role may dial the ones before it at once. */
  async #openRoles(plan: Plan): Promise<void> {
    const network = this.#network;
    const { id, address, config, keeper, keys } = this.#own;
    const { hello } = plan;
    this.#address = address;
    this.#known = plan.coordinators;
    if (plan.coordinator !== undefined) {
      const role = await this.#startCoordinator(plan.coordinator, config.node && hello?.name);
      network.offer(address, role.methods);
      this.#membership = hello && new Membership(this.#own, hello, role, this.#everKnown);
    }
    if (config.node !== undefined) {
      const folder = await nodeFolderOf(this.#own, { ...plan, coordinators: this.#coordinators() });
      const ofNode: NodePlan = {
        ...config.node,
        ...{ folder, keeper, keys, memberId: hello?.memberId },
        // A server says hello instead.
        join: config.node.join && hello === undefined,
        coordinators: this.#coordinators,
        accepts: this.#accepts,
        life: () => (this.#life$.value === uneventfulLife ? undefined : this.#life$.value),
        restart: (restart) => this.#restart(restart),
      };
      const node = this.#openNode(ofNode, plan.stored?.view, this.#hostOf('node', folder.id));
      network.offer(address, node.methods);
    }
    if (config.witness !== undefined && hello !== undefined) this.#openWitness(hello);
    if (config.proxy !== undefined) this.#openProxy(config.proxy, this.#hostOf('proxy', id));
  }

  readonly #everKnown = (): readonly string[] => [
    ...new Set([...this.#known, ...(this.#node?.announced ?? [])]),
  ];

  /** host:port. */
  readonly #coordinators = (): readonly string[] =>
    this.#membership?.coordinators() ?? this.#everKnown();

  #hostOf(role: Parameters<typeof hostOfRole>[1], id: string): Host {
    return this.#own.isServer ? hostOfRole(this.#host, role, id) : this.#host;
  }

  /** @param node the id of the node in this process */
  async #startCoordinator(
    plan: CoordinatorPlan,
    node: string | undefined,
  ): Promise<CoordinatorRole> {
    const { id, config, host, keeper, isServer } = this.#own;
    const { folder } = plan.store;
    // The next start replaces the store like a damaged one.
    const rolledBack = (outgrownBy?: string): void => {
      host.life$.next({ type: 'VoteLost', coordinator: folder.id, cause: 'rolledBack' });
      folder
        .storeNotes({ isRolledBack: true, outgrownBy })
        .then(() => this.#restart({ type: 'rolledBack' }), host.fatal);
    };
    const whole = { ...plan, keeper, ...(isServer && { node, rolledBack }) };
    this.#coordinator = await CoordinatorRole.start(whole, config, this.#hostOf('coordinator', id));
    return this.#coordinator;
  }

  #openNode(plan: NodePlan, storedView: View | undefined, ofRole: Host): NodeRole {
    const node = new NodeRole(plan, this.#config, ofRole);
    this.#node = node;
    ofRole.telemetry.metrics.table(lifeMetrics, () => this.#life$.value);
    if (this.#config.coordinator === undefined) return node;
    const { folder } = plan;
    this.#openRecovery({
      id: node.id,
      storedView,
      leave: async (succession) => {
        await folder.beginSuccession(Succession.encode(succession).finish());
        this.#restart({ type: 'recovered' });
      },
    });
    this.#rivals = new Rivals({ ...this.#own, view: () => node.current?.view }, this.#host);
    return node;
  }

  #openWitness(hello: HelloRequest): void {
    this.#witness = this.#coordinator && new WitnessRole(hello, this.#coordinator);
    this.#openRecovery({
      id: hello.name,
      storedView: undefined,
      leave: async (unstored) => this.#restart({ type: 'recovered', unstored }),
    });
  }

  #openRecovery(parts: Pick<RecoveryParts, 'id' | 'storedView' | 'leave'>): void {
    const [node, coordinator, address] = [this.#node, this.#coordinator, this.#address];
    assert(coordinator !== undefined, 'a server has a coordinator');
    const archive = this.#config.node?.archive?.archive;
    const others = (): readonly string[] => [...this.#everKnown(), ...this.#coordinators()];
    this.#recovery = new Recovery(
      { ...parts, node, coordinator, archive, address, others, describe: this.#describe },
      this.#host,
    );
  }

  #openProxy(proxy: ProxyConfig, ofRole: Host): void {
    const coordinators = this.#coordinators();
    const here = this.#node &&
      this.#coordinator && {
        node: this.#node,
        coordinator: this.#coordinator,
        coordinators: this.#coordinators,
        address: this.#address,
        describe: this.#describe,
        recover: this.#recovery?.recoverMethod,
      };
    this.#proxy = new ProxyRole(
      { ...proxy, coordinators, here, accepts: this.#accepts },
      this.#config,
      ofRole,
    );
    if (here !== undefined) etcdMetrics(this.#host.telemetry.metrics, here, this.#proxy);
  }

  /**
   * R34: may node and proxy follow a process that shows a view of this cluster? The first view decides for a process that has
   * no cluster, unless the process runs a coordinator: then only the log of that coordinator does.
   */
  readonly #accepts = (clusterId: Uint8Array, address: string): boolean => {
    const { cluster } = this.#host.handshake;
    if (this.#coordinator === undefined ? cluster.adopt(clusterId) : cluster.is(clusterId))
      return true;
    cluster.rejects({ process: 'a coordinator', address, cluster: toHex(clusterId) });
    return false;
  };

  async #listen(): Promise<RunningServer> {
    const { telemetry } = this.#host;
    const node = this.#node;
    // The address of this server answers for the coordinators, too: it always knows the present ones.
    const coordinators = [...new Set([this.#address, ...this.#coordinators()])];
    const serverChecks$: Observable<readonly HealthCheck[]> =
      this.#proxy?.serverChecks$ ?? this.#witness?.checks$ ?? of([]);
    const workers =
      node &&
      this.#host.workers?.({
        node: { id: node.id, address: this.#address },
        nodeReady$: node.serving$,
        serverChecks$,
        coordinators,
      });
    const own: TelemetryServiceOptions = {
      id: this.#config.id,
      names: [node, this.#coordinator].flatMap((role) => role?.id ?? []),
      log: telemetry.log,
      traces: telemetry.traces,
      find: node?.findSpans,
      load: this.#proxy && (() => telemetry.load.report(this.#host.clock.monotonic())),
      siblings: workers?.siblings ?? this.#host.siblings,
    };
    const peers = await this.#listenForPeers(own);
    const clients = workers === undefined ? await this.#listenForClients(own) : undefined;
    const listening = (clients ?? peers)?.address ?? '';
    // The node joins the chain while workers are still starting.
    const served = workers?.start() ?? Promise.resolve(listening);
    void served.then((address) => {
      this.#clientAddress = address;
      this.#life.give({ type: 'Served' });
    });
    telemetry.begin();
    this.#coordinator?.begin();

    const store = node?.store.open();
    const running = store?.then((opened) => node?.run(opened, this.#address));
    this.#polls.add(this.#rivals?.changes$.subscribe((event) => this.#host.life$.next(event)));
    this.#stopSteps = (leaves) => ({
      recovery: () => this.#recovery?.stop(),
      // Clients go first, while the node and the coordinator still serve their last calls.
      clients: () => {
        this.#proxy?.watches.close();
        return workers?.stop() ?? clients?.close();
      },
      node: () => {
        node?.stop(leaves);
        return running;
      },
      proxy: () => this.#proxy?.close(),
      coordinator: () => this.#coordinator?.stop(),
      connections: () => {
        this.#host.network.close();
        return peers?.close();
      },
      telemetry: () => telemetry.close(),
    });
    return {
      ready: new Promise(
        (resolve) =>
          void Promise.allSettled([store]).then(
            ([{ status }]) => status === 'fulfilled' && resolve(served),
          ),
      ),
      joined: firstValueFrom(merge(serverChecks$.pipe(filter(isServerReady)), this.#isLearning$)),
      exited: Promise.all([this.#life.ended, running]).then(([how]) => how),
      stop: ({ leaves }) => this.#life.give({ type: 'Signalled', leaves }),
    };
  }

  /** Emits when a learner has its copy. Installers promote it only after its service has started. */
  get #isLearning$(): Observable<unknown> {
    const node = this.#node;
    if (node === undefined) return EMPTY;
    return node.serving$.pipe(
      filter((isCurrent) => isCurrent && awaitsPromotion(node.view, node.id)),
    );
  }

  #restart(restart: Restart): void {
    this.#life.give({ type: 'RestartNeeded', restart });
  }

  #startTicks(): undefined {
    const recovery = this.#recovery;
    if (recovery === undefined) return;
    const tick = (): void => {
      const others = this.#node?.current?.view?.others.length ?? 0;
      this.#life.give({ type: 'Ticked', hearsCluster: recovery.hearsCluster, others });
    };
    this.#polls.add(every(this.#host.clock, tickMs, tick));
  }

  async #closeRoles({ leaves, restart }: OfKind<Job, 'closeRoles'>): Promise<LifeInput> {
    assert(this.#stopSteps !== undefined, 'the process listens');
    this.#polls.unsubscribe();
    this.#membership?.close();
    await this.#stopInOrder(this.#stopSteps(leaves));
    const own = this.#own;
    if (restart?.type === 'retired') await this.#membership?.renew(restart.isRemoved);
    if (restart?.type === 'copyRestored') await this.#node?.restore(restart.copy);
    if (restart?.type === 'recovered' && restart.unstored) await moveWitness(own, restart.unstored);
    return { type: 'Closed' };
  }

  /** A step that hangs ends the process: a crash loses nothing that was acknowledged. */
  async #stopInOrder(steps: StopSteps): Promise<void> {
    const { clock, fatal } = this.#host;
    for (const [name, step] of Object.entries(steps)) {
      const message = `${this.#config.id} could not stop its ${name} within ${stopStepMsMax / 1_000} s, and exits as in a crash`;
      const cancel = clock.after(stopStepMsMax, () =>
        fatal(new KeychainError('INTERNAL', message)),
      );
      await Promise.resolve(step()).finally(cancel);
    }
  }

  #listenForClients(own: TelemetryServiceOptions): Promise<Listener> | undefined {
    const [witness, { probes }] = [this.#witness, this.#own];
    if (witness === undefined) return this.#proxy?.listen(own);
    const text = witnessNotice(this.#own);
    return probes && listenForProbes(probes, { text }, this.#host, witness.checks);
  }

  /** Listens for the other processes: Raft, heartbeats, the chain, and the operations that proxies pass on. */
  async #listenForPeers(own: TelemetryServiceOptions): Promise<Listener | undefined> {
    const { peers } = this.#config;
    if (peers === undefined) return undefined;
    const [coordinator, node, proxy] = [this.#coordinator, this.#node, this.#proxy];
    const { metrics } = this.#host.telemetry;
    const routes = bindRoutes(healthRoutes, { checks: () => this.#checks(), metrics });
    const listener = await this.#own.keys.listen({
      address: peers.listen,
      flag: this.#own.probes === undefined ? '--listen' : '--peer-listen',
      methods: [
        ...(coordinator ? withStoredStatus(coordinator.methods, proxy?.storedStatus) : []),
        meetMethod(
          this.#own,
          (request) => this.#rivals?.called(request),
          () => node?.hasUsers,
        ),
        ...(node?.methods ?? []),
        ...(proxy === undefined ? [] : [relayMethod(this.#host.network, () => proxy.proxy.view)]),
        ...(this.#recovery?.methods ?? []),
        ...telemetryMethods(own),
        ...(node === undefined
          ? []
          : [
              unary(ServerService.describe, this.#describe),
              unary(
                ServerService.erase,
                async (_call, request) =>
                  node.current?.erase(request) ?? { left: ['it is starting'], needsCompaction: 0 },
              ),
              unary(ServerService.reclaim, async () => (await node.current?.reclaim()) ?? {}),
            ]),
      ],
      cluster: () => this.#host.handshake.cluster.id,
      ...(proxy === undefined && { http: { routes } }),
    });
    if (!this.#own.isServer) this.#address = peers.advertise ?? listener.address;
    this.#host.handshake.advertise(this.#address);
    (node?.serving$ ?? coordinator?.hasLeader$)?.subscribe(listener.serving);
    return listener;
  }

  /** The health of a process without a proxy. */
  #checks(): readonly HealthCheck[] {
    if (this.#witness !== undefined) return this.#witness.checks();
    if (this.#node !== undefined) {
      return [
        {
          name: 'chain',
          failed: this.#node.isReady ? '' : 'this node does not serve in the chain',
        },
      ];
    }
    const hasLeader = this.#coordinator?.raft.status.leader !== undefined;
    return [{ name: 'leader', failed: hasLeader ? '' : 'this coordinator knows of no leader' }];
  }

  readonly #describe = (): DescribeResponse => {
    const node = this.#node;
    assert(node !== undefined, 'a server has a node');
    const listen = this.#clientAddress;
    const url = defaultClientUrl({ listen, peer: this.#address, hasTls: this.#host.hasClientTls });
    const clientUrls =
      this.#config.proxy?.clientUrls ??
      (this.#proxy === undefined || addressOf(listen).port === 0 ? [] : [url]);
    return { clientUrls, ...node.describe() };
  };
}

function etcdMetrics(
  metrics: Metrics,
  { node, coordinator, describe }: RolesHere,
  role: ProxyRole,
): void {
  serverMetrics(metrics, {
    headsSeen: () => role.headsSeen,
    syncs: node.meter.syncs,
    quotaBytes: () => node.current?.state.bounds.quotaBytes,
    facts: () => {
      const { id, group, leader } = coordinator.raft.status;
      const lacksMajority = leader === undefined && isVoter(group, id);
      return {
        id: node.id,
        view: role.proxy.view,
        own: describe(),
        lacksMajority,
        isReady: node.isReady,
      };
    },
  });
}
