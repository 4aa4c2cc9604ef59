import { KeychainError } from '../../base/errors.js';
import { wallOf } from '../../chain/ledger/log-time.js';
import { storedRegistry } from '../../coordinator/registry-machine.js';
import type { Archive } from '../../copy/archive/archive.js';
import { refuseIfArchiveIsAhead } from '../../copy/archive/later-writes.js';
import type { View } from '../../gen/keychaindb/v1/coordinator.js';
import {
  type RecoverRequest,
  type RecoveryPlan,
  RecoveryService,
  type Succession,
  type SurvivingCopy,
  type Survivor,
} from '../../gen/keychaindb/v1/recovery.js';
import type { DescribeResponse } from '../../gen/keychaindb/v1/server.js';
import { type Method, unary } from '../../rpc/method.js';
import type { Network } from '../../rpc/network.js';
import type { Host } from '../host.js';
import { checkConfirmed, foundSuccessor, planRecovery, successorIn } from '../recovery-plan.js';
import { takeSurvey, unrefused } from '../recovery-survey.js';
import type { CoordinatorRole } from './coordinator.js';
import type { NodeRole } from './node.js';

export interface RecoveryParts {
  readonly id: string;
  /** Undefined: the server is a witness. It has no copy, so it is never kept. */
  readonly node: NodeRole | undefined;
  /** The view in the node's store at the start: a node with much data takes long to open it. */
  readonly storedView: View | undefined;
  readonly coordinator: CoordinatorRole;
  readonly archive: Archive | undefined;
  /** host:port of this server, and of those that its flags and its data directory name. */
  readonly address: string;
  others(): readonly string[];
  describe(): DescribeResponse;
  /** Has the stores moved to the successor: see recovery-stores.ts. Resolves when they may be closed. */
  leave(succession: Succession): Promise<void>;
}

/** R36 in a running server: it founds a successor at an operator's command, or notices that another server has. */
export class Recovery {
  /** For the peer address. */
  readonly methods: readonly Method[];
  readonly #parts: RecoveryParts;
  readonly #host: Host;
  #leaving: Promise<void> | undefined;
  #isStopped = false;

  constructor(parts: RecoveryParts, host: Host) {
    this.#parts = parts;
    this.#host = host;
    this.methods = [unary(RecoveryService.survey, () => this.#own()), this.recoverMethod];
  }

  /** Also for the client address. */
  readonly recoverMethod = unary(RecoveryService.recover, (_call, request) =>
    this.#recover(request),
  );

  /** False: its cluster may have a successor. */
  get hearsCluster(): boolean {
    // Below record level 6 the coordinator of a replica is in no group.
    const { node, coordinator, describe } = this.#parts;
    if (coordinator.raft.status.group.members.length > 0) return this.#hasLeader;
    return node?.isServing ? describe().hasReadLease : node?.isReady === true;
  }

  /** Resolves when the store of the node may be closed. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#leaving;
  }

  async followSuccessor(): Promise<void> {
    const { clusterId, answers } = await takeSurvey(this.#own(), this.#parts.others(), this.#host);
    // This server may have found a leader meanwhile.
    const successor = successorIn({ clusterId, answers: [...answers, this.#own()] });
    if (successor !== undefined && !this.#isStopped) await this.#leave(successor);
  }

  async #recover({ confirmed }: RecoverRequest): Promise<RecoveryPlan> {
    const { random, clock } = this.#host;
    const own = this.#own();
    const [survey, mayRun] = await Promise.all([
      takeSurvey(own, this.#parts.others(), this.#host, () => false),
      unrefused(confirmed === undefined ? [] : this.#parts.others(), this.#host),
    ]);
    this.#mustRun();
    const plan = planRecovery(survey, own.id);
    const { archive } = this.#parts;
    if (archive !== undefined && plan.kept === own.id && own.view && own.copy) {
      const { last, revision } = own.copy;
      const kept = { id: own.id, index: last?.index ?? 0, revision };
      await refuseIfArchiveIsAhead(archive, own.view, kept, await this.#parts.node?.archiveUse());
      this.#mustRun();
    }
    if (confirmed === undefined) return plan;
    checkConfirmed(plan, confirmed);
    await this.#leave(foundSuccessor(survey, own, random.bytes(16), clock.wall(), mayRun));
    return plan;
  }

  #mustRun(): void {
    if (this.#isStopped)
      throw new KeychainError('SHUTTING_DOWN', `${this.#parts.id} is stopping or restarting`);
  }

  #leave(succession: Succession): Promise<void> {
    this.#isStopped = true;
    const left = this.#parts.leave(succession);
    this.#leaving = left.catch(this.#host.fatal);
    return left;
  }

  get #hasLeader(): boolean {
    const { leader, removed } = this.#parts.coordinator.raft.state;
    return leader !== undefined && !removed;
  }

  #own(): Survivor {
    const { id, node, coordinator, address } = this.#parts;
    return {
      id,
      address,
      clusterId: this.#host.handshake.cluster.id,
      view: this.#view(),
      coordinator: coordinator.id,
      group: coordinator.raft.status.group,
      hasLeader: this.#hasLeader,
      copy: this.#copy(),
      isStarting: node !== undefined && node.current === undefined,
      hasFallback: node?.store.hasFallback,
      wallMs: this.#host.clock.wall(),
    };
  }

  /**
   * A witness reads its log to the end, since it applies nothing after a start until a leader speaks. It may be the only one to know
   * that the chain has gone on without the surviving copy. An eviction that was never committed only makes the plan warn of more.
   */
  #view(): View | undefined {
    const { node, coordinator, storedView } = this.#parts;
    if (node !== undefined) return node.current?.state.seen ?? storedView;
    const { view } = storedRegistry(coordinator.raft.state.durable);
    return view.clusterId.byteLength ? view : undefined;
  }

  #copy(): SurvivingCopy | undefined {
    const state = this.#parts.node?.current?.state;
    if (state === undefined || state.incomplete) return undefined;
    const { ledger, self, findings, servedEpoch } = state;
    if (ledger.last.index === 0 && servedEpoch === 0) return undefined;
    const { hasReadLease, clientUrls } = this.#parts.describe();
    const { last, revision, clockOffsetMs } = ledger;
    const lastAt = wallOf({ at: ledger.lastAt, clockOffsetMs });
    const damage = findings.damage?.what ?? '';
    return { storeId: self.storeId, last, revision, lastAt, hasReadLease, damage, clientUrls };
  }
}

/** `Recover` at a process without a node. @param server host:port of the server, if the process is one of its workers */
export function relayedRecover(network: Network, server: string | undefined): Method {
  return unary(RecoveryService.recover, ({ timeoutMs }, request) => {
    if (server !== undefined)
      return network.call(server, RecoveryService.recover, request, { timeoutMs });
    const message =
      'this is a separate proxy: name a server in --endpoints, or use `keychaindb cluster restore` for separate coordinators';
    throw new KeychainError('BAD_REQUEST', message);
  });
}
