import { KeychainError } from '../../base/errors.js';
import { removedMembers } from '../../coordinator/registry/membership.js';
import { decodeRegistry } from '../../coordinator/registry/registry-state.js';
import type { CoordinatorHandle } from '../../coordinator/runtime.js';
import type { View } from '../../gen/keychaindb/v1/coordinator.js';
import { nodesOf, removedIn } from '../../model/view.js';
import type { RaftHandle } from '../../raft/runtime.js';
import type { ClusterVerbs } from '../../rpc/retry/cluster-verbs.js';
import { verbsOf } from '../host.js';
import type { LifeInput } from '../life.js';
import { probeOwnAddress } from '../reachable.js';
import { WaitReason } from '../waiting.js';
import { openFolder, type Starting } from './inspect.js';
import { coordinatorsMax } from './intent.js';
import { type ClusterFacts, type JoiningStep, joiningStep, whyLearner } from './joining.js';

/* The one shell of joining.ts: it asks the cluster, and carries the steps out. */

/** Milliseconds that one request may take: to the cluster, and at the own coordinator. */
const askMs = 4_000;
const localAskMs = 250;

/** The roles of a server that has started. */
export interface RunningRoles {
  /** Or the witness, which serves while the view lists it. */
  readonly node: {
    readonly id: string;
    /** The newest one that the node has stored. */
    readonly view: View | undefined;
    readonly isFullMember: boolean;
    /** host:port of the coordinators, as they were announced last. */
    readonly announced: readonly string[];
  };
  readonly coordinator:
    | { readonly id: string; readonly raft: RaftHandle; readonly coordinator: CoordinatorHandle }
    | undefined;
  /** host:port of the coordinators that were known at the start. */
  readonly coordinators: readonly string[];
  isStopping(): boolean;
}

/** A step that was taken, with host:port of the coordinators. */
export type TakenStep = JoiningStep & { readonly coordinators: readonly string[] };

/** Is called before each step. False: the step is not taken, and counts as a wait. */
type Permit = (step: JoiningStep) => boolean;

export class Join {
  readonly #own: Starting;
  readonly #roles: RunningRoles | undefined;

  /** `roles` absent: they do not run yet. */
  constructor(own: Starting, roles?: RunningRoles) {
    this.#own = own;
    this.#roles = roles;
  }

  /** Never rejects: a refusal is a reason to wait. */
  tryStep(admin: ClusterVerbs, permit: Permit = () => true): Promise<TakenStep> {
    return this.#step(admin, permit).catch((thrown: unknown) => {
      const { reason, message } = KeychainError.from(thrown);
      const noMajority = `no majority of the coordinators answers (${message}). Start the other servers; if they are lost for good, run \`keychaindb recover\``;
      return { type: 'wait', why: reason === 'NO_LEADER' ? noMajority : message, coordinators: [] };
    });
  }

  async #step(admin: ClusterVerbs, permit: Permit): Promise<TakenStep> {
    const { address, servers: list, wantsSpare, witness, config } = this.#own;
    const roles = this.#roles;
    const facts = (await localFacts(roles?.coordinator)) ?? (await remoteFacts(admin));
    const step = joiningStep(
      {
        id: this.#id,
        address,
        list,
        wantsSpare,
        witness,
        detectionMs: config.timing.detectionMs,
        isRunning: roles !== undefined,
        coordinator: roles?.coordinator?.id,
      },
      facts,
    );
    const coordinators = facts.group.members.map((member) => member.address);
    if (step.type === 'wait' || step.type === 'stayOut') return { ...step, coordinators };
    if (!permit(step)) return { type: 'wait', why: '', coordinators };
    if (roles === undefined || step.type === 'addCoordinator')
      await probeOwnAddress(this.#own, answeringIn(facts));
    await this.#perform(step, admin);
    return { ...step, coordinators };
  }

  get #id(): string {
    return this.#roles?.node.id ?? this.#own.id;
  }

  /** Makes the change in the cluster that a step asks for. Rejects with the refusal. */
  async #perform(step: JoiningStep, admin: ClusterVerbs): Promise<void> {
    const [id, { address, witness }] = [this.#id, this.#own];
    if (step.type === 'removeCoordinator') await admin.removeFromCluster(step.name, askMs);
    if (step.type === 'addWitness')
      await admin.addWitness({ id, address, zone: witness?.zone }, askMs);
    if (step.type === 'addCoordinator') await admin.joinCluster(step.name, address, askMs);
  }
}

/** host:port. */
function answeringIn({ group, coordinators }: ClusterFacts): readonly string[] {
  return group.members.flatMap(({ id, address }) =>
    coordinators.some((each) => each.id === id && each.answered) ? address : [],
  );
}

/** What the cluster has committed. */
export async function committedFacts(
  admin: ClusterVerbs,
): Promise<Pick<ClusterFacts, 'group' | 'view' | 'removed'>> {
  const { snapshot } = await admin.snapshotCluster(askMs);
  const registry = snapshot && decodeRegistry(snapshot.state);
  if (snapshot?.group === undefined || !registry?.clusterId.byteLength)
    throw new KeychainError('NO_CHAIN', 'the cluster is being founded');
  return { group: snapshot.group, view: registry.view, removed: removedMembers(registry) };
}

async function remoteFacts(admin: ClusterVerbs): Promise<ClusterFacts> {
  const committed = await committedFacts(admin);
  const { coordinators } = await admin.status(askMs);
  const { nodes } = await admin.chainStatus(askMs);
  return { ...committed, nodes, coordinators };
}

/** A machine may not reach its own address from inside. A server with a coordinator replaces nobody, so it needs no signs of life. */
async function localFacts(role: RunningRoles['coordinator']): Promise<ClusterFacts | undefined> {
  if (role?.raft.status.leader === undefined) return undefined;
  const { type } = await role.raft.read({ timeoutMs: localAskMs });
  const { view } = role.coordinator;
  if (type !== 'current' || view === undefined) return undefined;
  const { group } = role.raft.appliedEntry;
  return { group, view, removed: removedIn(view), nodes: [], coordinators: [] };
}

const blocked = { type: 'Blocked' } as const;

/** R35: the jobs of a server whose roles run. */
export class RunningJoin {
  readonly #own: Starting;
  readonly #roles: RunningRoles;
  readonly #join: Join;
  readonly #admin: ClusterVerbs;
  readonly #reason: WaitReason;

  constructor(own: Starting, roles: RunningRoles) {
    const { id, address, named, host } = own;
    const others = new Set([...named, ...roles.coordinators].filter((at) => at !== address));
    this.#own = own;
    this.#roles = roles;
    this.#join = new Join(own, roles);
    this.#admin = verbsOf([...others, ...(roles.coordinator === undefined ? [] : [address])], host);
    this.#reason = new WaitReason(id, host);
  }

  /** The server may be new or removed, or lack its coordinator. */
  async completeMembership(): Promise<LifeInput> {
    const { id, host } = this.#own;
    const { node, coordinator, isStopping } = this.#roles;
    // R34: a foreign cluster would answer a server that does not know its cluster yet.
    if (host.handshake.cluster.hex === '') return blocked;
    // A copy may take hours, and the node hears of its promotion anyway.
    const { view } = node;
    if (view && !coordinator && nodesOf(view).some((m) => m.id === node.id && m.learner)) {
      this.#reason.set(whyLearner(view, node.id));
      return blocked;
    }
    const step = await this.#join.tryStep(this.#admin, () => !isStopping());
    if (step.type === 'placed') return { type: 'Placed', hasVote: coordinator !== undefined };
    if (step.type === 'stayOut') return { type: 'RestartNeeded', restart: { type: 'removed' } };
    if (step.type === 'wait' && !isStopping()) this.#reason.set(step.why);
    if (step.type !== 'dropVote') return afterStep(step);
    host.life$.next({ type: 'VoteLost', coordinator: coordinator?.id ?? id, cause: 'removed' });
    return { type: 'RestartNeeded', restart: { type: 'voteLost', cause: 'removed' } };
  }

  /** A full member takes a vote that has become free. */
  async takeFreeVote(): Promise<LifeInput> {
    const { node, isStopping } = this.#roles;
    // A join whose answer was lost has left a learner at this address.
    const others = node.announced.filter((at) => at !== this.#own.address);
    if (others.length >= coordinatorsMax || !node.isFullMember) return blocked;
    const isForVote = ({ type }: JoiningStep): boolean =>
      !isStopping() && (type === 'removeCoordinator' || type === 'addCoordinator');
    return afterStep(await this.#join.tryStep(verbsOf(others, this.#own.host), isForVote));
  }
}

function afterStep(step: JoiningStep): LifeInput {
  if (step.type !== 'addCoordinator') return blocked;
  return { type: 'RestartNeeded', restart: { type: 'voteAdded', name: step.name } };
}

/** Gives the unused store of the coordinator the name that the group has added. */
export async function storeVote(server: Starting, name: string): Promise<void> {
  const { host } = server;
  const folder = await openFolder('coordinator', server);
  await folder.joinAs(name, host.handshake.cluster.hex);
  await folder.engine.close();
  host.life$.next({ type: 'Joined', coordinator: name });
}
