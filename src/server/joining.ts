import { commandLine } from '../base/shell-command.js';
import { everyoneIn, sameName, servingOf } from '../chain/protocol/views.js';
import { isChainFull } from '../coordinator/registry/member-name.js';
import type { CoordinatorStatus, NodeStatus, View } from '../gen/keychaindb/v1/coordinator.js';
import type { GroupMember, RaftGroup } from '../gen/keychaindb/v1/log.js';
import type { ServerList } from './founding.js';
import { coordinatorsMax } from './place.js';

/*
 * R35: the next step of a server towards its place in a running cluster. Pure.
 *
 * No step is remembered: each follows from what the cluster has committed, so a server may crash between any two. A store gets the name
 * of a coordinator only after the group has committed that name, and only a name that the group had never had when this process asked.
 * Any other coordinator of the same server belongs to a lost store, and is removed first.
 */

export interface Joiner {
  readonly id: string;
  /** host:port. */
  readonly address: string;
  readonly list: ServerList;
  readonly wantsSpare: boolean;
  /** Its roles run. Otherwise it is empty, and starts them when it is placed. */
  readonly isRunning: boolean;
  /** The name of the coordinator that it runs. */
  readonly coordinator: string | undefined;
  readonly detectionMs: number;
}

export interface ClusterFacts {
  /** Both from a linearizable read. */
  readonly group: RaftGroup;
  readonly view: View;
  readonly nodes: readonly Pick<NodeStatus, 'id' | 'incarnation' | 'silentMs'>[];
  readonly coordinators: readonly Pick<CoordinatorStatus, 'id' | 'answered'>[];
}

export type JoiningStep =
  | { readonly type: 'wait'; readonly why: string }
  | { readonly type: 'removeCoordinator'; readonly name: string }
  | { readonly type: 'addNode'; readonly isSpare: boolean }
  | { readonly type: 'addCoordinator'; readonly name: string }
  /** The group has removed the coordinator that this server runs. */
  | { readonly type: 'dropVote' }
  | { readonly type: 'placed'; readonly isSpare: boolean };

/** The coordinators of the server s2 are s2, s2-2, s2-3 and so on. Undefined if the name fits no server. */
export function serverOf(
  coordinator: string,
  servers: Pick<ServerList, 'has'>,
): string | undefined {
  return [coordinator, coordinator.replace(/-\d+$/, '')].find((id) => servers.has(id));
}

export function joiningStep(own: Joiner, facts: ClusterFacts): JoiningStep {
  if (own.coordinator !== undefined) return stepWithCoordinator(own, facts);
  const { group, view } = facts;
  const nodes = everyoneIn(view);
  const node = nodes.findLast(({ id }) => id === own.id);
  const servers = new Set([own.id, ...own.list.keys(), ...nodes.map(({ id }) => id)]);
  // A coordinator that was restored, or ran as a separate process, may have any name.
  const former = group.members.find(({ id, address }) => {
    const server = serverOf(id, servers);
    return server === undefined ? address === (node ?? own).address : server === own.id;
  });
  const why = whyNotReplace(own, facts, former) || whyNotAtAddress(own, view);
  if (why !== '') return { type: 'wait', why };
  if (former !== undefined) return { type: 'removeCoordinator', name: former.id };

  const isSpare = node?.spare ?? (own.wantsSpare || isChainFull(view));
  const votes = !isSpare && group.members.length < coordinatorsMax;
  // A node is added when it runs, so that a join that breaks off leaves none behind. But a server claims one of a limited number of
  // places before it gets a vote: else another one might fill the chain first.
  if (node === undefined && (own.isRunning || (votes && view.length > 0)))
    return { type: 'addNode', isSpare };
  return votes
    ? { type: 'addCoordinator', name: unusedName(own.id, group, servers) }
    : { type: 'placed', isSpare };
}

function stepWithCoordinator(own: Joiner, { group, view }: ClusterFacts): JoiningStep {
  const member = group.members.find(({ id }) => id === own.coordinator);
  if (member === undefined) return { type: 'dropVote' };
  // A learner never speaks first, so the leader would not learn its new address.
  if (member.learner && member.address !== own.address)
    return { type: 'removeCoordinator', name: member.id };
  if (!everyoneIn(view).some(({ id }) => id === own.id)) return { type: 'addNode', isSpare: false };
  if (member.learner) return { type: 'wait', why: `its coordinator ${member.id} catches up` };
  return { type: 'placed', isSpare: false };
}

/** '' if the server has no former self, or may take its place. */
function whyNotReplace(
  own: Joiner,
  { view, nodes, coordinators }: ClusterFacts,
  former: GroupMember | undefined,
): string {
  const node = everyoneIn(view).findLast(({ id }) => id === own.id);
  const heard = nodes.filter(({ silentMs }) => silentMs < own.detectionMs);
  const stillRuns = (address: string): string =>
    `another process runs as ${own.id} at ${address}: stop it, or choose another --id`;
  if (former !== undefined && coordinators.some(({ id, answered }) => id === former.id && answered))
    return stillRuns(former.address);
  if (node === undefined || (own.isRunning && node.address === own.address)) return '';
  if (heard.some(({ id }) => id === own.id)) return stillRuns(node.address);
  const serving = servingOf(view);
  if (serving.length === 0 || serving.some((m) => heard.some((n) => sameName(m, n)))) return '';
  const ids = serving.map(({ id }) => id).join(', ');
  return `no member with the newest data is heard (${ids}): start one of them with its data directory. Is the disk of ${own.id} mounted?`;
}

/** A known node may move to the address of a silent one, and a new node may not. */
function whyNotAtAddress({ id, address }: Joiner, view: View): string {
  const nodes = everyoneIn(view);
  const holder = nodes.find((node) => node.address === address);
  if (holder === undefined || nodes.some((node) => node.id === id)) return '';
  return `${address} is the address of ${holder.id}: start that server at its new address, or ${commandLine(['member', 'remove'], [holder.id])}`;
}

function unusedName(id: string, group: RaftGroup, servers: ReadonlySet<string>): string {
  const used = new Set([...group.removed, ...group.members.map((member) => member.id)]);
  for (let count = 1; ; count += 1) {
    const name = count === 1 ? id : `${id}-${count}`;
    if (!used.has(name) && serverOf(name, servers) === id) return name;
  }
}
