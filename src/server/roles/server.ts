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
import { relayedMethods } from '../../api/service.js';
import { addressOf } from '../../base/address.js';
import { assert } from '../../base/assert.js';
import { toHex } from '../../base/bytes.js';
import { every, pause } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import { CoordinatorService, ServerVote, type View } from '../../gen/keychaindb/v1/coordinator.js';
import { Succession } from '../../gen/keychaindb/v1/recovery.js';
import { type DescribeResponse, ServerService } from '../../gen/keychaindb/v1/server.js';
import type { OfKind } from '../../log/loop/subscribers.js';
import { awaitsPromotion } from '../../model/view.js';
import type { Listener } from '../../net/http/endpoint.js';
import { type HealthCheck, healthRoutes, isServerReady } from '../../net/http/health.js';
import { bindRoutes } from '../../net/http/route.js';
import { relayMethod } from '../../proxy/relay.js';
import { Account } from '../../rpc/account.js';
import { type Method, unary } from '../../rpc/method.js';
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
import { RunningJoin, storeVote } from '../bootstrap/joining-server.js';
import { moveWitness } from '../bootstrap/recovery-stores.js';
import type { ProxyConfig, ServerConfig } from '../config.js';
import { type Host, hostOfRole, type ProcessHost } from '../host.js';
import { KeyExchange } from '../key-exchange.js';
import { type Job, type LifeInput, type Restart, tickMs } from '../life.js';
import { lifeMetrics, uneventfulLife } from '../life-events.js';
import { type Jobs, Life } from '../life-loop.js';
import { clusterIn, type StoredCluster } from '../stored-cluster.js';
import { StoreKeeper } from '../stores/keeper.js';
import { listenForProbes, peerRefusals } from '../waiting.js';
import { CoordinatorRole, removedExitMs } from './coordinator.js';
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
  #coordinators: readonly string[] = [];
  #coordinator: CoordinatorRole | undefined;
  #node: NodeRole | undefined;
  #proxy: ProxyRole | undefined;
  #witness: WitnessRole | undefined;
  /** Set for a server. */
  #recovery: Recovery | undefined;
  #rivals: Rivals | undefined;
  #join: RunningJoin | undefined;
  readonly #awaitsVote$ = new BehaviorSubject(false);
  /** The polls that end before the roles stop. */
  readonly #polls = new Subscription();
  /** Set when the process listens. */
  #stopSteps: ((leaves: boolean, isRemoved: boolean) => StopSteps) | undefined;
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
      completeMembership: () => this.#runningJoin().completeMembership(),
      takeFreeVote: () => {
        if (this.#awaitsVote$.value) this.#awaitsVote$.next(false);
        return this.#runningJoin().takeFreeVote();
      },
      awaitRemoval: async () => {
        assert(this.#coordinator !== undefined, 'it has a vote');
        await this.#coordinator.raft.removed;
        await pause(this.#host.clock, removedExitMs);
        return { type: 'RestartNeeded', restart: { type: 'removed' } };
      },
      startTicks: async () => this.#startTicks(),
      seekSuccessor: async () => {
        await this.#recovery?.followSuccessor().catch(this.#host.fatal);
        return { type: 'SurveyEnded' };
      },
      closeRoles: (job) => this.#closeRoles(job),
      awaitReturn: async () => {
        const input = await bootstrap.awaitReturn(this.#stopSteps && this.#lastKnown());
        if (input.type === 'Admitted' && this.#stopSteps) this.#host.network.close();
        return input;
      },
      closeProbes: async () => {
        await bootstrap.closeProbes();
        return { type: 'Closed' };
      },
    };
  }

  /** Each role may dial the ones before it at once. */
  async #openRoles(plan: Plan): Promise<void> {
    const network = this.#network;
    const { id, address, config, keeper, wantsSpare, isServer } = this.#own;
    this.#address = address;
    if (plan.coordinator !== undefined)
      await this.#startCoordinator(plan.coordinator, config.node && (plan.node?.id ?? id));
    if (config.coordinator !== undefined) network.offer(address, this.#coordinator?.methods ?? []);
    const members = this.#coordinator?.raft.status.group.members ?? [];
    const coordinators = [...new Set([...plan.coordinators, ...members.map((m) => m.address)])];
    this.#coordinators = coordinators;
    if (config.node !== undefined) {
      const folder = await nodeFolderOf(this.#own, { ...plan, coordinators });
      const ofNode: NodePlan = {
        ...config.node,
        spare: wantsSpare || plan.isSpare === true,
        folder,
        coordinators,
        accepts: this.#accepts,
        keeper,
        keys: this.#own.keys,
        life: () => (this.#life$.value === uneventfulLife ? undefined : this.#life$.value),
        vote: () => this.#vote,
        restart: (restart) => this.#restart(restart),
      };
      this.#awaitsVote$.next(isServer && !plan.coordinator && !ofNode.spare);
      const node = this.#openNode(ofNode, plan.stored?.view, this.#hostOf('node', folder.id));
      network.offer(address, node.methods);
    }
    if (config.witness !== undefined) this.#openWitness();
    if (config.proxy !== undefined) this.#openProxy(config.proxy, this.#hostOf('proxy', id));
  }

  get #vote(): ServerVote | undefined {
    if (this.#coordinator !== undefined) return ServerVote.HELD;
    return this.#awaitsVote$.value ? ServerVote.AWAITED : undefined;
  }

  #lastKnown(): StoredCluster {
    const coordinators = [...new Set([...this.#coordinators, ...(this.#node?.announced ?? [])])];
    const contact = { clusterId: this.#host.handshake.cluster.hex, coordinators };
    return clusterIn(this.#node?.view, this.#own.id, contact);
  }

  #hostOf(role: Parameters<typeof hostOfRole>[1], id: string): Host {
    return this.#own.isServer ? hostOfRole(this.#host, role, id) : this.#host;
  }

  /** @param node the id of the node in this process */
  async #startCoordinator(plan: CoordinatorPlan, node: string | undefined): Promise<void> {
    const { config, host, keeper, isServer } = this.#own;
    const { folder } = plan.store;
    // The next start replaces the store like a damaged one.
    const rolledBack = (): void => {
      host.life$.next({ type: 'VoteLost', coordinator: folder.id, cause: 'rolledBack' });
      folder
        .storeNotes({ isRolledBack: true })
        .then(() => this.#restart({ type: 'voteLost', cause: 'rolledBack' }), host.fatal);
    };
    const whole = { ...plan, keeper, ...(isServer && { node, rolledBack }) };
    this.#coordinator = await CoordinatorRole.start(
      whole,
      config,
      this.#hostOf('coordinator', folder.id),
    );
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
      others: () => [...this.#own.named, ...(folder.contact?.coordinators ?? [])],
      leave: async (succession) => {
        await folder.beginSuccession(Succession.encode(succession).finish());
        this.#restart({ type: 'recovered' });
      },
    });
    this.#rivals = new Rivals({ ...this.#own, view: () => node.current?.view }, this.#host);
    return node;
  }

  #openWitness(): void {
    const { id, named } = this.#own;
    this.#witness = new WitnessRole(this.#own, this.#coordinator);
    this.#openRecovery({
      id,
      storedView: undefined,
      others: () => [...named, ...this.#coordinators],
      leave: async (unstored) => this.#restart({ type: 'recovered', unstored }),
    });
  }

  #openRecovery(parts: Pick<RecoveryParts, 'id' | 'storedView' | 'others' | 'leave'>): void {
    const roles = { node: this.#node, coordinator: this.#coordinator, describe: this.#describe };
    const archive = this.#config.node?.archive?.archive;
    this.#recovery = new Recovery(
      { ...parts, ...roles, archive, address: this.#address },
      this.#host,
    );
  }

  #openProxy(proxy: ProxyConfig, ofRole: Host): void {
    const [address, coordinators] = [this.#address, this.#coordinators];
    const here = this.#node && {
      node: this.#node,
      coordinator: this.#coordinator,
      awaitsVote$: this.#awaitsVote$,
      address,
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
    const coordinators = [...new Set([this.#address, ...this.#coordinators])];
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
    this.#stopSteps = (leaves, isRemoved) => ({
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
        // A removed server goes on asking whether it may return.
        if (!isRemoved) this.#host.network.close();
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

  #runningJoin(): RunningJoin {
    const [node, coordinator] = [this.#node ?? this.#witness, this.#coordinator];
    assert(node !== undefined, 'only a server joins');
    const isStopping = (): boolean => !['joining', 'voteless'].includes(this.#life.phase);
    const roles = { node, coordinator, coordinators: this.#coordinators, isStopping };
    this.#join ??= new RunningJoin(this.#own, roles);
    return this.#join;
  }

  #startTicks(): undefined {
    const recovery = this.#recovery;
    if (recovery === undefined) return;
    const tick = (): void => {
      const others = this.#node?.current?.view?.others.length ?? 0;
      this.#life.give({ type: 'Ticked', hearsCluster: recovery.hearsCluster, others });
      // A server with a vote stays until the group has removed that, too.
      if (!this.#coordinator && this.#bootstrap.isKeptOut(this.#node?.view))
        this.#restart({ type: 'removed' });
    };
    this.#polls.add(every(this.#host.clock, tickMs, tick));
  }

  async #closeRoles({ leaves, restart }: OfKind<Job, 'closeRoles'>): Promise<LifeInput> {
    assert(this.#stopSteps !== undefined, 'the process listens');
    this.#polls.unsubscribe();
    await this.#stopInOrder(this.#stopSteps(leaves, restart?.type === 'removed'));
    const own = this.#own;
    if (restart?.type === 'voteAdded') await storeVote(own, restart.name);
    const isVoteRemoved =
      restart?.type === 'voteLost' ? restart.cause === 'removed' : restart?.type === 'removed';
    if (isVoteRemoved && this.#coordinator) await own.keeper.resetVote(own.dirs.coordinator);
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
        // A server without a coordinator passes questions about the cluster on, so that every server can be named in a list.
        ...(coordinator
          ? withStoredStatus(coordinator.methods, proxy?.storedStatus)
          : proxy === undefined
            ? []
            : relayedToPeers(proxy)),
        ...(this.#witness && !coordinator ? peerRefusals(this.#config.id, () => undefined) : []),
        meetMethod(this.#own, (request) => this.#rivals?.called(request)),
        ...(node?.methods ?? []),
        ...(proxy === undefined ? [] : [relayMethod(this.#host.network, () => proxy.proxy.view)]),
        ...(this.#recovery?.methods ?? []),
        ...telemetryMethods(own),
        ...(node === undefined
          ? []
          : [
              unary(ServerService.describe, this.#describe),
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

/** A question for the local status stays local. The group may have this address for a coordinator, and would ask here without end. */
function relayedToPeers(proxy: ProxyRole): readonly Method[] {
  const { clusterStatus } = CoordinatorService;
  return [
    ...relayedMethods(proxy).filter(({ definition }) => definition.path !== clusterStatus.path),
    unary(clusterStatus, (call, { local }) => proxy.cluster.status(call.timeoutMs, local)),
  ];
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
      const lacksMajority =
        coordinator !== undefined && coordinator.raft.status.leader === undefined;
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
