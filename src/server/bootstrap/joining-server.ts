import { combineLatest, type Observable, takeWhile } from 'rxjs';
import { pause } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import { decodeRegistry } from '../../coordinator/registry/registry-state.js';
import type { CoordinatorHandle } from '../../coordinator/runtime.js';
import { isVoter } from '../../raft/group.js';
import type { RaftHandle } from '../../raft/runtime.js';
import type { ClusterVerbs } from '../../rpc/retry/cluster-verbs.js';
import { verbsOf } from '../host.js';
import { probeOwnAddress } from '../reachable.js';
import { WaitReason } from '../waiting.js';
import { openFolder, type Starting } from './inspect.js';
import { coordinatorsMax } from './intent.js';
import { type ClusterFacts, type Joiner, type JoiningStep, joiningStep } from './joining.js';

/* The shell of joining.ts for `--cluster`: it asks the cluster, and carries the steps out. */

/** Milliseconds that one request to the cluster may take. */
const askMs = 4_000;
/** Milliseconds between two tries of a server that runs. */
const pauseMs = 250;
/** Milliseconds between two looks for a free vote. */
const freeVoteMs = 1_000;

/** The roles of a server that has started. */
export interface RunningRoles {
  /** Or the witness, which serves while the view lists it. */
  readonly node: {
    readonly id: string;
    readonly serving$: Observable<boolean>;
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

/** Returns the step that was taken, with host:port of the coordinators. Never rejects: a refusal is a reason to wait. */
export async function takeJoiningStep(
  server: Starting,
  admin: ClusterVerbs,
  roles?: Pick<RunningRoles, 'node' | 'coordinator'> & {
    isOver(): boolean;
    /** Any other step is not taken. */
    readonly only?: readonly JoiningStep['type'][];
  },
): Promise<JoiningStep & { readonly coordinators: readonly string[] }> {
  const id = roles?.node.id ?? server.id;
  const coordinator = roles?.coordinator?.id;
  const isRunning = roles !== undefined;
  try {
    const facts = (await localFacts(roles?.coordinator)) ?? (await askFacts(admin));
    const own = { ...joinerOf(server), id, isRunning, coordinator };
    const step = joiningStep(own, facts);
    const coordinators = facts.group.members.map((member) => member.address);
    if (roles?.isOver() === true || roles?.only?.includes(step.type) === false)
      return { type: 'wait', why: '', coordinators };
    if (isRunning ? step.type === 'addCoordinator' : step.type !== 'wait') {
      const answering = facts.group.members.filter((member) =>
        facts.coordinators.some((each) => each.id === member.id && each.answered),
      );
      await probeOwnAddress(
        server,
        answering.map((member) => member.address),
      );
    }
    await perform(step, own, facts, admin);
    return { ...step, coordinators };
  } catch (thrown) {
    const { reason, message } = KeychainError.from(thrown);
    const noMajority = `no majority of the coordinators answers (${message}). Start the other servers; if they are lost for good, run \`keychaindb recover\``;
    return { type: 'wait', why: reason === 'NO_LEADER' ? noMajority : message, coordinators: [] };
  }
}

/** A process whose roles do not run yet. */
export function joinerOf({
  id,
  address,
  servers: list,
  wantsSpare,
  witness,
  config,
}: Starting): Joiner {
  const { detectionMs } = config.timing;
  return {
    id,
    address,
    list,
    wantsSpare,
    witness,
    detectionMs,
    isRunning: false,
    coordinator: undefined,
  };
}

/** Makes the change in the cluster that a step asks for. Rejects with the refusal. */
export async function perform(
  step: JoiningStep,
  { id, address, witness }: Pick<Joiner, 'id' | 'address' | 'witness'>,
  { group, view }: ClusterFacts,
  admin: ClusterVerbs,
): Promise<void> {
  if (step.type === 'removeCoordinator') await admin.removeFromCluster(step.name, askMs);
  if (step.type === 'removeNode')
    await admin.removeMember({ id: step.id, expectedEpoch: 0 }, askMs);
  if (step.type === 'addNode') {
    // Spares do not compete for places.
    const expectedEpoch = step.isSpare ? 0 : view.epoch;
    await admin.addMember({ id, address, spare: step.isSpare, expectedEpoch }, askMs);
  }
  if (step.type === 'addWitness')
    await admin.addWitness({ id, address, zone: witness?.zone }, askMs);
  if (step.type !== 'addCoordinator') return;
  const isAdded = group.members.some((each) => each.id === step.name && each.address === address);
  if (!isAdded) await admin.joinCluster(step.name, address, askMs);
}

async function askFacts(admin: ClusterVerbs): Promise<ClusterFacts> {
  const { snapshot } = await admin.snapshotCluster(askMs);
  const view = snapshot && decodeRegistry(snapshot.state).view;
  if (snapshot?.group === undefined || !view?.clusterId.byteLength)
    throw new KeychainError('NO_CHAIN', 'the cluster is being founded');
  const { coordinators } = await admin.status(askMs);
  const { nodes } = await admin.chainStatus(askMs);
  return { group: snapshot.group, view, nodes, coordinators };
}

/** A machine may not reach its own address from inside. A server with a coordinator replaces nobody, so it needs no signs of life. */
async function localFacts(role: RunningRoles['coordinator']): Promise<ClusterFacts | undefined> {
  if (role?.raft.status.leader === undefined) return undefined;
  const { type } = await role.raft.read({ timeoutMs: pauseMs });
  const { view } = role.coordinator;
  if (type !== 'current' || view === undefined) return undefined;
  return { group: role.raft.appliedEntry.group, view, nodes: [], coordinators: [] };
}

/**
 * Completes the membership of a server that has started from its data: it may have been removed, or lack its coordinator. This runs once
 * for each start, so it undoes no later removal. If the roles must restart, returns what is to be done while their stores are closed.
 */
export async function completeMembership(
  server: Starting,
  roles: RunningRoles,
): Promise<(() => Promise<void>) | undefined> {
  const { id, address, dirs, host } = server;
  const { clock, handshake, life$ } = host;
  const others = [...server.named, ...roles.coordinators].filter((at) => at !== address);
  const addresses = [...new Set(others), ...(roles.coordinator === undefined ? [] : [address])];
  const admin = verbsOf(addresses, host);
  const reason = new WaitReason(id, host);
  const wasMember = watchMembership(roles);
  const isOver = (): boolean => roles.isStopping() || wasMember();
  for (; !isOver(); await pause(clock, pauseMs)) {
    // R34: a foreign cluster would answer a server that does not know its cluster yet.
    if (handshake.cluster.hex === '') continue;
    const step = await takeJoiningStep(server, admin, { ...roles, isOver });
    if (step.type === 'placed') break;
    if (step.type === 'wait' && !isOver()) reason.set(step.why);
    if (step.type === 'addCoordinator') return () => storeVote(server, step.name);
    if (step.type === 'dropVote') {
      life$.next({ type: 'VoteLost', coordinator: roles.coordinator?.id ?? id, cause: 'removed' });
      return () => server.keeper.resetVote(dirs.coordinator);
    }
  }
  return undefined;
}

/**
 * A full member without a vote takes one that becomes free. Resolves when the roles must restart for it, or stop anyway. A server that
 * does not serve takes no step, so a removal holds.
 */
export async function takeFreeVote(
  server: Starting,
  roles: RunningRoles,
): Promise<(() => Promise<void>) | undefined> {
  const { node, isStopping } = roles;
  for (; !isStopping(); await pause(server.host.clock, freeVoteMs)) {
    // A join whose answer was lost has left a learner at this address.
    const others = node.announced.filter((at) => at !== joinerOf(server).address);
    if (others.length >= coordinatorsMax || !node.isFullMember) continue;
    const admin = verbsOf(others, server.host);
    const step = await takeJoiningStep(server, admin, {
      ...roles,
      isOver: isStopping,
      only: ['removeCoordinator', 'addCoordinator'],
    });
    if (step.type === 'addCoordinator') return () => storeVote(server, step.name);
  }
  return undefined;
}

/** Has the server served and voted since its start? An operator may remove it then, before the next poll sees it in its place. */
function watchMembership({ node, coordinator }: RunningRoles): () => boolean {
  if (coordinator === undefined) return () => false;
  let wasMember = false;
  combineLatest([node.serving$, coordinator.raft.status$])
    .pipe(takeWhile(() => !wasMember))
    .subscribe(([serves, { id, leader, group }]) => {
      wasMember = serves && leader !== undefined && isVoter(group, id);
    });
  return () => wasMember;
}

/** Gives the unused store of the coordinator the name that the group has added. */
export async function storeVote(server: Starting, name: string): Promise<void> {
  const { host } = server;
  const folder = await openFolder('coordinator', server);
  await folder.joinAs(name, host.handshake.cluster.hex);
  await folder.engine.close();
  host.life$.next({ type: 'Joined', coordinator: name });
}
