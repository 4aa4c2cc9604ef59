import { commandLine } from '../../base/shell-command.js';
import type {
  CoordinatorStatus,
  Member,
  NodeStatus,
  RemovedMember,
  View,
  Witness,
} from '../../gen/keychaindb/v1/coordinator.js';
import type { GroupMember, RaftGroup } from '../../gen/keychaindb/v1/log.js';
import {
  awaitsPromotion,
  everyoneIn,
  isKeptOut,
  kindOf,
  listedIn,
  sameName,
  servingOf,
} from '../../model/view.js';
import { serverIds, serverOf, voteOf } from '../../model/votes.js';
import type { ServerList } from './founding.js';
import { coordinatorsMax } from './intent.js';

/*
 * R35: the next step of a server towards its membership in a running cluster. Pure.
 *
 * No step is remembered: each follows from what the cluster has committed, so a server may crash between any two. A store gets the name
 * of a coordinator only after the group has committed that name, and only a name that the group had never had when this process asked.
 * Any other coordinator of the same server belongs to a lost store, and is removed first.
 *
 * The leader adds a node when it hears it, and promotes a learner (S3). So a server only has to run its node, and to take its vote.
 */

export interface Joiner {
  readonly id: string;
  /** host:port. */
  readonly address: string;
  readonly list: ServerList;
  readonly wantsSpare: boolean;
  /** Set if it has no node (V1). */
  readonly witness?: Pick<Witness, 'zone'> | undefined;
  /** Its roles run. Otherwise it is empty, and starts them when it is placed. */
  readonly isRunning: boolean;
  /** The name of the coordinator that it runs. */
  readonly coordinator: string | undefined;
  readonly detectionMs: number;
}

export interface ClusterFacts {
  /** These three come from one linearizable read. */
  readonly group: RaftGroup;
  readonly view: View;
  readonly removed: readonly RemovedMember[];
  readonly nodes: readonly Pick<NodeStatus, 'id' | 'incarnation' | 'silentMs'>[];
  readonly coordinators: readonly Pick<CoordinatorStatus, 'id' | 'answered'>[];
}

export type JoiningStep =
  | { readonly type: 'wait'; readonly why: string }
  /** S5: the server was removed, and has no vote left. */
  | { readonly type: 'stayOut' }
  | { readonly type: 'removeCoordinator'; readonly name: string }
  | { readonly type: 'addWitness' }
  | { readonly type: 'addCoordinator'; readonly name: string }
  /** The group has removed the coordinator that this server runs. */
  | { readonly type: 'dropVote' }
  | { readonly type: 'placed'; readonly isSpare: boolean };

const unheard = { type: 'wait', why: 'the leader has not added it yet' } as const;

export function joiningStep(own: Joiner, facts: ClusterFacts): JoiningStep {
  const { group, view, removed } = facts;
  const { id, address } = own;
  const member = group.members.find((each) => each.id === own.coordinator);
  if (isKeptOut(view, own, removed)) {
    // Its coordinator must run on: the group may need it to commit its own removal.
    if (member === undefined) return { type: 'stayOut' };
    return { type: 'wait', why: `it was removed, and its coordinator ${member.id} still votes` };
  }
  if (member !== undefined) return stepWithCoordinator(own, view, member);
  if (own.coordinator !== undefined) return { type: 'dropVote' };
  const node = nodeIn(view, id);
  const servers = serverIds(view, id, ...own.list.keys());
  const former = voteOf({ id, address: node?.address ?? address }, group.members, servers);
  const why =
    whyNotInRole(own, view) || whyNotReplace(own, facts, former) || whyNotAtAddress(own, view);
  if (why !== '') return { type: 'wait', why };
  if (former !== undefined) return { type: 'removeCoordinator', name: former.id };
  const name = unusedName(id, group, servers);
  if (own.witness !== undefined) return stepOfWitness(own, facts, name);
  const kind = node && kindOf(node);
  if (kind === 'full' && hasFreeVote(facts, servers)) return { type: 'addCoordinator', name };
  if (own.isRunning && kind === undefined) return unheard;
  if (own.isRunning && kind === 'learner') return { type: 'wait', why: whyLearner(view, id) };
  return { type: 'placed', isSpare: kind === undefined ? own.wantsSpare : kind === 'replica' };
}

export function whyLearner(view: View, id: string): string {
  return awaitsPromotion(view, id)
    ? 'it is a learner until `etcdctl member promote` has run'
    : 'it is a learner until its copy is current';
}

/** S5: may a server that has left its cluster start its roles again? Not while another process has its id. */
export function mayReturn(
  own: Pick<Joiner, 'id' | 'address'>,
  { view, removed }: Pick<ClusterFacts, 'view' | 'removed'>,
): boolean {
  const node = nodeIn(view, own.id);
  const isReplaced = node !== undefined && node.incarnation > 0 && node.address !== own.address;
  return !isKeptOut(view, own, removed) && !isReplaced;
}

function nodeIn(view: View, id: string): Member | undefined {
  return everyoneIn(view).findLast((node) => node.id === id);
}

/** V1: a listed witness without a coordinator is replacing its disk, and one vote is kept for it. */
function hasFreeVote(
  { group, view: { witness } }: ClusterFacts,
  servers: ReadonlySet<string>,
): boolean {
  const isKept =
    witness !== undefined && !group.members.some(({ id }) => serverOf(id, servers) === witness.id);
  return group.members.length + Number(isKept) < coordinatorsMax;
}

/** V1: the view lists this witness as it runs now. */
export function isListedWitness(
  { id, address, witness }: Pick<Joiner, 'id' | 'address' | 'witness'>,
  view: View | undefined,
): boolean {
  const listed = view?.witness;
  return listed?.id === id && listed.address === address && listed.zone === witness?.zone;
}

/** A witness is listed before it gets its vote: the view decides between two of them. */
function stepOfWitness(own: Joiner, { group, view }: ClusterFacts, name: string): JoiningStep {
  if (group.members.length >= coordinatorsMax) {
    const why = `a witness only votes, and all ${coordinatorsMax} votes are taken: remove a server first, or do without a witness`;
    return { type: 'wait', why };
  }
  return isListedWitness(own, view) ? { type: 'addCoordinator', name } : { type: 'addWitness' };
}

/** V1: '' unless the process would be a second witness, or take the place of a server of the other kind. */
function whyNotInRole({ id, witness }: Joiner, view: View): string {
  const listed = view.witness?.id;
  const remove = (other: string): string => commandLine(['member', 'remove'], [other]);
  if (witness === undefined) {
    return listed === id
      ? `${id} is the witness of the cluster: start it with --witness, or first ${remove(id)}`
      : '';
  }
  // The first view lists all founders as nodes.
  if ((nodeIn(view, id)?.incarnation ?? 0) > 0)
    return `${id} is a server with data in the cluster: start it without --witness, or first ${remove(id)}`;
  return listed === undefined || listed === id
    ? ''
    : `a cluster has at most one witness, and this one has ${listed}: stop ${id}, or ${remove(listed)}`;
}

function stepWithCoordinator(own: Joiner, view: View, member: GroupMember): JoiningStep {
  // A learner never speaks first, so the leader would not learn its new address.
  if (member.learner && member.address !== own.address)
    return { type: 'removeCoordinator', name: member.id };
  if (own.witness !== undefined) {
    if (serverOf(member.id, new Set([own.id])) === undefined) {
      const why = `its data directory has the coordinator ${member.id}: start it with the --id that it had`;
      return { type: 'wait', why };
    }
    if (whyNotInRole(own, view) !== '') return { type: 'removeCoordinator', name: member.id };
    if (!isListedWitness(own, view)) return { type: 'addWitness' };
  } else if (nodeIn(view, own.id) === undefined) return unheard;
  if (member.learner) return { type: 'wait', why: `its coordinator ${member.id} catches up` };
  return { type: 'placed', isSpare: false };
}

/** '' if the server has no former self, or may take its place. */
function whyNotReplace(
  own: Joiner,
  { view, nodes, coordinators }: ClusterFacts,
  former: GroupMember | undefined,
): string {
  const node = nodeIn(view, own.id);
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
  const nodes = listedIn(view);
  const holder = nodes.find((node) => node.address === address);
  if (holder === undefined || nodes.some((node) => node.id === id)) return '';
  return `${address} is the address of ${holder.id}: start that server at its new address, or ${commandLine(['member', 'remove'], [holder.id])}`;
}

function unusedName(id: string, group: RaftGroup, servers: ReadonlySet<string>): string {
  const used = new Set(group.removed);
  for (let count = 1; ; count += 1) {
    const name = count === 1 ? id : `${id}-${count}`;
    if (!used.has(name) && serverOf(name, servers) === id) return name;
  }
}
