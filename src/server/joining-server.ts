import { combineLatest, takeWhile } from 'rxjs';
import { pause } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import { decodeRegistry } from '../coordinator/registry/registry-state.js';
import { isVoter } from '../raft/group.js';
import type { ClusterVerbs } from '../retry/cluster-verbs.js';
import type { CoordinatorRole } from './coordinator.js';
import type { ServerList } from './founding.js';
import { verbsOf } from './host.js';
import { type ClusterFacts, type JoiningStep, joiningStep } from './joining.js';
import type { NodeRole } from './node.js';
import type { PlaceOptions } from './place.js';
import { probeOwnAddress } from './reachable.js';
import { WaitReason } from './waiting.js';

/* The shell of joining.ts: it asks the cluster, and carries the steps out. */

/** Milliseconds that one request to the cluster may take. */
const askMs = 4_000;
/** Milliseconds between two tries of a server that runs. */
const pauseMs = 250;

export interface ListedServer extends PlaceOptions {
  readonly cluster: ServerList;
  readonly detectionMs: number;
}

/** The roles of a server that has started. */
export interface RunningRoles {
  readonly node: NodeRole;
  readonly coordinator: CoordinatorRole | undefined;
  /** host:port of the coordinators that were known at the start. */
  readonly coordinators: readonly string[];
  isStopping(): boolean;
}

/** Returns the step that was taken, with host:port of the coordinators. Never rejects: a refusal is a reason to wait. */
export async function takeJoiningStep(
  server: ListedServer,
  verbs: ClusterVerbs,
  roles?: Pick<RunningRoles, 'node' | 'coordinator'> & { isOver(): boolean },
): Promise<JoiningStep & { readonly coordinators: readonly string[] }> {
  const { address, cluster: list, detectionMs, spare: wantsSpare = false } = server;
  const id = roles?.node.id ?? server.id;
  const coordinator = roles?.coordinator?.id;
  const isRunning = roles !== undefined;
  try {
    const facts = (await localFacts(roles?.coordinator)) ?? (await askFacts(verbs));
    const own = { id, address, list, wantsSpare, isRunning, coordinator, detectionMs };
    const step = joiningStep(own, facts);
    const coordinators = facts.group.members.map((member) => member.address);
    if (roles?.isOver() === true) return { type: 'wait', why: '', coordinators };
    if (isRunning ? step.type === 'addCoordinator' : step.type !== 'wait') {
      const answering = facts.group.members.filter((member) =>
        facts.coordinators.some((each) => each.id === member.id && each.answered),
      );
      await probeOwnAddress(
        server,
        answering.map((member) => member.address),
      );
    }
    if (step.type === 'removeCoordinator') await verbs.removeFromCluster(step.name, askMs);
    if (step.type === 'addCoordinator') await verbs.joinCluster(step.name, address, askMs);
    if (step.type === 'addNode') {
      const expectedEpoch = facts.view.epoch;
      await verbs.addMember({ id, address, spare: step.isSpare, expectedEpoch }, askMs);
    }
    return { ...step, coordinators };
  } catch (thrown) {
    const { reason, message } = KeychainError.from(thrown);
    const noMajority = `no majority of the coordinators answers (${message}). Start the other servers; if they are lost for good, run \`keychaindb recover\``;
    return { type: 'wait', why: reason === 'NO_LEADER' ? noMajority : message, coordinators: [] };
  }
}

async function askFacts(verbs: ClusterVerbs): Promise<ClusterFacts> {
  const { snapshot } = await verbs.snapshotCluster(askMs);
  const view = snapshot && decodeRegistry(snapshot.state).view;
  if (snapshot?.group === undefined || !view?.clusterId.byteLength)
    throw new KeychainError('NO_CHAIN', 'the cluster is being founded');
  const { coordinators } = await verbs.status(askMs);
  const { nodes } = await verbs.chainStatus(askMs);
  return { group: snapshot.group, view, nodes, coordinators };
}

/** A machine may not reach its own address from inside. A server with a coordinator replaces nobody, so it needs no signs of life. */
async function localFacts(role: CoordinatorRole | undefined): Promise<ClusterFacts | undefined> {
  if (role?.raft.status.leader === undefined) return undefined;
  const { type } = await role.raft.read({ timeoutMs: pauseMs });
  const { view } = role.coordinator;
  if (type !== 'current' || view === undefined) return undefined;
  return { group: role.raft.appliedEntry.group, view, nodes: [], coordinators: [] };
}

/**
 * Completes the place of a server that has started from its data: it may have been removed, or lack its coordinator. This runs once
 * for each start, so it undoes no later removal. If the roles must restart, returns what is to be done while their stores are closed.
 */
export async function completePlace(
  server: ListedServer,
  roles: RunningRoles,
): Promise<(() => Promise<void>) | undefined> {
  const { id, address, dataDir, host } = server;
  const { clock, directories, handshake, telemetry } = host;
  const others = [...server.cluster.values(), ...roles.coordinators].filter((at) => at !== address);
  const addresses = [...new Set(others), ...(roles.coordinator === undefined ? [] : [address])];
  const verbs = verbsOf(addresses, host);
  const reason = new WaitReason(id, host);
  const wasPlaced = watchPlace(roles);
  const isOver = (): boolean => roles.isStopping() || wasPlaced();
  for (; !isOver(); await pause(clock, pauseMs)) {
    // R34: a stranger would answer a server that does not know its cluster yet.
    if (handshake.cluster.hex === '') continue;
    const step = await takeJoiningStep(server, verbs, { ...roles, isOver });
    if (step.type === 'placed') break;
    if (step.type === 'wait' && !isOver()) reason.set(step.why);
    if (step.type === 'addCoordinator') return () => storeVote(server, step.name);
    if (step.type === 'dropVote') {
      telemetry.log.warn(`the coordinator ${roles.coordinator?.id} was removed: ${id} joins again`);
      return () => directories.emptyAtNextOpen(dataDir, []);
    }
  }
  return undefined;
}

/** Has the server served and voted since its start? An operator may remove it then, before the next poll sees it in its place. */
function watchPlace({ node, coordinator }: RunningRoles): () => boolean {
  if (coordinator === undefined) return () => false;
  let wasPlaced = false;
  combineLatest([node.serving$, coordinator.raft.status$])
    .pipe(takeWhile(() => !wasPlaced))
    .subscribe(([serves, { id, leader, group }]) => {
      wasPlaced = serves && leader !== undefined && isVoter(group, id);
    });
  return () => wasPlaced;
}

/** Gives the unused store of the coordinator the name that the group has added. */
export async function storeVote({ id, dataDir, host }: ListedServer, name: string): Promise<void> {
  const folder = await host.directories.open('coordinator', dataDir, id, true);
  await folder.joinAs(name, host.handshake.cluster.hex);
  await folder.engine.close();
  host.telemetry.log.info(`${id} joins the coordinators as ${name}`);
}
