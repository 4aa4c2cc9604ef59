import { distinctUntilChanged, map, type Observable } from 'rxjs';
import { toHex } from '../../base/bytes.js';
import { type Cancel, pause } from '../../base/clock.js';
import { isUnanswered, KeychainError } from '../../base/errors.js';
import {
  formatOfRecords,
  recordLevelKnown,
  recordLevelOfMemberIds,
} from '../../base/record-level.js';
import { commandLine } from '../../base/shell-command.js';
import { version } from '../../base/version.js';
import { Copies } from '../../coordinator/copies.js';
import { CoordinatorGroup } from '../../coordinator/group.js';
import type { CoordinatorFollowers } from '../../coordinator/pipelines.js';
import { prepareMethod, recordPreparer } from '../../coordinator/prepare-records.js';
import { RegistryMachine } from '../../coordinator/registry-machine.js';
import { CoordinatorHandle } from '../../coordinator/runtime.js';
import { coordinatorMethods } from '../../coordinator/service.js';
import { coordinatorMetrics } from '../../coordinator/telemetry.js';
import type { Founder } from '../../gen/keychaindb/v1/coordinator.js';
import type { GroupMember, RaftGroup } from '../../gen/keychaindb/v1/log.js';
import { RaftService } from '../../gen/keychaindb/v1/raft.js';
import type { DataFolder } from '../../log/directory/data-folder.js';
import type { EventLog } from '../../log/event-log.js';
import { nameOf, votersMax } from '../../model/servers.js';
import { listedIn } from '../../model/view.js';
import { isBlank } from '../../raft/durable-record.js';
import { isVoter, votersOf } from '../../raft/group.js';
import { type RaftHandle, startRaft } from '../../raft/runtime.js';
import { currentGroup } from '../../raft/state.js';
import { type Method, stream } from '../../rpc/method.js';
import { storageMetrics } from '../../telemetry/metrics.js';
import { RequestMeter } from '../../telemetry/request-meter.js';
import {
  admission,
  askStatus,
  type FreshCoordinator,
  refuseLostFolder,
  refuseTwin,
} from '../admission.js';
import type { CoordinatorPlan } from '../bootstrap/bootstrap.js';
import { inOrder, type ServerList } from '../bootstrap/founding.js';
import type { ServerConfig } from '../config.js';
import type { Host } from '../host.js';
import { verbsOf } from '../host.js';
import { adoptStored, keepAddresses, keepKey } from '../stored-cluster.js';
import type { StoreKeeper } from '../stores/keeper.js';
import { type VoteStore, watchCoordinatorStore } from '../stores/vote-store.js';
import { WaitReason } from '../waiting.js';
import { Listening } from './listening.js';
import { recentMethod, sampleLags } from './recent.js';

/** A removed coordinator exits after this time: the request for its removal may have come through it, and waits for the answer. */
export const removedExitMs = 1_000;
/** Milliseconds that one try to join may take, and the pause before the next one. */
const joinTryMs = 10_000;
const joinPauseMs = 500;
/** Pauses in which a coordinator waits for a leader to confirm that it is a member. */
const waitsMax = 10;

interface Voter {
  readonly own: FreshCoordinator;
  readonly folder: DataFolder;
  readonly log: EventLog;
  readonly raft: RaftHandle;
  /** The machine that `raft` applies to. */
  readonly registry: RegistryMachine;
  readonly node: string | undefined;
  readonly listening: Listening | undefined;
}

/** A member of the Raft group, which decides the views of the chain while it leads. */
export class CoordinatorRole {
  readonly id: string;
  readonly raft: RaftHandle;
  readonly coordinator: CoordinatorHandle;
  readonly methods: readonly Method[];
  readonly #voter: Voter;
  readonly #config: ServerConfig;
  readonly #host: Host;
  readonly #copies: Copies;
  readonly #cancels: Cancel[];

  /** Rejects if this coordinator must not vote with its store. */
  static async start(
    plan: CoordinatorPlan & { readonly keeper: StoreKeeper },
    config: ServerConfig,
    host: Host,
  ): Promise<CoordinatorRole> {
    return new CoordinatorRole(await startVoter(plan, config, host), plan.keeper, config, host);
  }

  private constructor(voter: Voter, keeper: StoreKeeper, config: ServerConfig, host: Host) {
    const { own, folder, raft, registry } = voter;
    const { clock, random, network, handshake, telemetry, fatal } = host;
    const { timing, recordLevel = recordLevelKnown } = config;
    const { id, dataDir } = own;
    this.id = id;
    this.raft = raft;
    this.#voter = voter;
    this.#config = config;
    this.#host = host;

    const raise = (records: number): Promise<void> => {
      handshake.isUpgraded ||= records >= recordLevelOfMemberIds;
      return folder.raiseFormat(formatOfRecords(records));
    };
    const coordinator = new CoordinatorHandle({
      raft,
      registry,
      clock,
      random,
      timing,
      prober: network,
      fatal,
      foundedId: folder.clusterId,
      foundedRecords: own.founders.size > 0 ? folder.founding?.records : undefined,
      founders: foundersOf(config, own.founders),
      recordLevel,
      goBackMs: config.goBackMs,
      prepareRecords: recordPreparer({ address: own.address, raise }, network, clock),
      handshake,
      followers: followersOf(voter, raise, host),
    });
    this.coordinator = coordinator;
    host.observer?.coordinatorStarted(raft, coordinator);

    const { log, metrics } = telemetry;
    this.#cancels = [
      sampleLags(registry.recent, coordinator, clock),
      watchCoordinatorStore(folder, raft, keeper, host),
      ...(config.node === undefined ? [keepAddresses(folder, host)] : []),
      keepKey(folder, host),
      host.directories.watch(dataDir, () => {
        const remedy =
          config.coordinator?.cluster === undefined
            ? `It can't start again. Replace it while it runs: start another one under a new --id with --join, then ${commandLine(['cluster', 'remove'], [id])}`
            : 'Restart it while a majority of the other servers runs, and it gets a new member id';
        const message = `the files of ${id} in ${dataDir} are deleted, or their disk is gone: it votes on until it ends. ${remedy}`;
        log.error({ reason: 'CORRUPT' }, message);
      }),
    ];
    const meter = new RequestMeter();
    coordinatorMetrics(metrics, raft, coordinator, meter);
    storageMetrics(metrics, folder.engine);
    this.#copies = copiesOf(voter, config, host);
    const copies = this.#copies;
    const group = new CoordinatorGroup({
      coordinator,
      copies,
      raft,
      registry,
      clock,
      version: version(),
      askStatus: own.ask,
      node: voter.node,
      servers: config.coordinator?.cluster?.servers,
      newestView: () => handshake.peers.view,
    });
    const parts = { coordinator, group, copies, clock, meter, handshake, timing, prober: network };
    this.methods = [
      ...coordinatorMethods(parts),
      stream(RaftService.messages, (_call, channel) => raft.accept(channel)),
      recentMethod(registry.recent, clock),
      prepareMethod(id, recordLevel, raise),
    ];
  }

  get hasLeader$(): Observable<boolean> {
    return this.raft.status$.pipe(
      map(({ leader }) => leader !== undefined),
      distinctUntilChanged(),
    );
  }

  /** Call this when the process listens: the leader of a running group dials a coordinator that joins. */
  begin(): void {
    this.#cancels.push(this.#copies.begin());
    const { own, listening } = this.#voter;
    if (listening !== undefined) this.#cancels.push(listening.begin());
    const { join } = own;
    if (join !== undefined) joinGroup(this.#voter, join, this.#host).catch(this.#host.fatal);
  }

  /** A leader hands over first, so that nobody waits for an election. */
  async stop(): Promise<void> {
    const { raft } = this;
    if (raft.status.role === 'leader' && votersOf(raft.status.group).length > 1) {
      const timeoutMs = 3 * this.#config.timing.electionMs;
      await raft.change({ $case: 'transfer', value: '' }, { timeoutMs });
    }
    for (const cancel of this.#cancels) cancel();
    this.coordinator.close();
    await raft.close();
    await this.#voter.log.close();
  }
}

function followersOf(
  { folder, raft }: Voter,
  raise: (records: number) => Promise<void>,
  { handshake, telemetry, clock, fatal }: Host,
): CoordinatorFollowers {
  const { own, traces, log, audit, wall } = telemetry;
  const bind = async (clusterId: Uint8Array): Promise<void> => {
    adoptStored(handshake.cluster, clusterId, folder.dir);
    await folder.bindCluster(clusterId);
  };
  return {
    own,
    traces,
    log,
    audit,
    micros: () => wall.micros(clock.monotonic()),
    registrySeen: ({ clusterId, view }) => {
      if (clusterId.byteLength > 0) bind(clusterId).catch(fatal);
      raise(view.records).catch(fatal);
      handshake.peers.know(view);
      if (raft.status.isCaughtUp) raft.relink();
    },
    groupSeen: ({ members }) => handshake.peers.knowGroup(members.map(({ address }) => address)),
  };
}

/** @param pledged the founders in the store of this server; none if it was restored, or has joined */
function foundersOf({ coordinator }: ServerConfig, pledged: ServerList): readonly Founder[] {
  const listed = coordinator?.cluster?.servers;
  if (listed === undefined) return [];
  return inOrder(pledged.size > 0 ? pledged : listed)
    .slice(0, votersMax)
    .map(([id, address]) => ({ id, address }));
}

function copiesOf({ own, raft }: Voter, { peers }: ServerConfig, host: Host): Copies {
  const { clock, random, network, telemetry } = host;
  const { id, dataDir } = own;
  return new Copies({
    own: { id, nonce: random.bytes(8), place: `${peers?.listen}, ${dataDir}` },
    clock,
    network,
    address: () => raft.status.group.members.find((member) => member.id === id)?.address,
    report: (message) => telemetry.log.error({ reason: 'MEMBER_EXISTS' }, message),
  });
}

async function startVoter(plan: CoordinatorPlan, config: ServerConfig, host: Host): Promise<Voter> {
  const { store, address, founders, rolledBack } = plan;
  const servers = config.coordinator?.cluster?.servers;
  const { folder, log, records, durable } = store;
  const { clock, random, network, telemetry, fatal } = host;
  const { cluster } = host.handshake;
  const { id } = folder;
  adoptStored(cluster, folder.clusterId, folder.dir);
  host.handshake.isUpgraded ||= folder.format >= formatOfRecords(recordLevelOfMemberIds);
  const own = { ...plan, id, dataDir: folder.dir, ask: askStatus(network) };
  // A former address of this coordinator may belong to a namesake in another cluster by now.
  const ask = askStatus(network, toHex(folder.clusterId));
  await checkVote({ ...own, ask }, store, servers !== undefined);
  const warn = (message: string): void => telemetry.log.warn({}, message);
  const registry = new RegistryMachine();
  const listening =
    servers && rolledBack && !plan.isNew
      ? Listening.of({ id, address, servers, durable, outgrown: rolledBack }, host)
      : undefined;
  const raft = await startRaft({
    ...config.coordinator,
    id,
    address,
    founders,
    ...(servers === undefined
      ? { admission: () => admission(own, clock, warn) }
      : { isPledged: true, addressesOf: (member) => addressesOf(member, servers, host) }),
    isListening: listening && (() => !listening.isOver),
    clusterId: () => cluster.id,
    clock,
    random,
    timing: config.timing,
    log,
    records,
    dialer: network.dialer(RaftService.messages),
    prober: network,
    machine: registry,
    rolledBack,
    fatal,
  });
  void raft.removed.then(async () => {
    if (servers !== undefined) return;
    await pause(clock, removedExitMs);
    const message = `${id} votes no more: another coordinator says that it was removed. If \`keychaindb cluster members\` does not name it, start another one under a new --id with an empty --data-dir`;
    fatal(new KeychainError('MEMBER_REMOVED', message));
  });
  return { own, folder, log, raft, registry, node: plan.node, listening };
}

/** S9: the flags may have moved a member, or its heartbeats. A member of unknown name may be any listed server. */
function addressesOf(
  { id, address }: GroupMember,
  servers: ServerList,
  { handshake: { peers } }: Host,
): readonly string[] {
  const { view } = peers;
  const name = nameOf(view, id) ?? id;
  const listed = view && listedIn(view).findLast((m) => m.id === name)?.address;
  const known = [servers.get(name), listed].filter((at) => at !== undefined);
  return known.length > 0 ? [...known, address] : [address, ...servers.values()];
}

/** Rejects, and closes the store, if this id has voted with a directory that is lost, or if it votes in another process. */
async function checkVote(
  own: FreshCoordinator,
  { log, durable }: VoteStore,
  isServer: boolean,
): Promise<void> {
  const known = currentGroup(durable).group.members.find((m) => m.id === own.id)?.address ?? '';
  try {
    const mayBeLost = isBlank(durable) && !isServer;
    await (mayBeLost ? refuseLostFolder(own) : refuseTwin(own, known));
  } catch (error) {
    await log.close();
    throw error;
  }
}

/** Asks the running coordinators to take this one in, until they do. Asks again after a restart, which changes nothing. */
async function joinGroup(
  { own, raft }: Voter,
  addresses: readonly string[],
  host: Host,
): Promise<void> {
  const { id, address } = own;
  const { clock } = host;
  const verbs = verbsOf(addresses, host);
  const reason = new WaitReason(id, host);
  const isMember = ({ members }: RaftGroup): boolean => members.some((m) => m.id === id);
  for (let waits = 0; !isMember(raft.appliedEntry.group); waits += 1) {
    // The log names this coordinator as a member, but that entry may still be cut: the next leader soon decides.
    if (isMember(raft.status.group) && waits < waitsMax) {
      await pause(clock, joinPauseMs);
      continue;
    }
    try {
      await verbs.joinCluster(id, address, joinTryMs);
      host.life$.next({ type: 'Joined', coordinator: id });
      return;
    } catch (thrown) {
      const error = KeychainError.from(thrown);
      // A voter with a new address: the leader learns the address when this voter stands for election.
      const isIn = isVoter(raft.status.group, id) && error.reason !== 'MEMBER_REMOVED';
      if (!isUnanswered(error) && !isIn && error.reason !== 'MEMBER_BEHIND') throw error;
      reason.set(`not admitted yet: ${error.message}`);
      await pause(clock, joinPauseMs);
    }
  }
}
