import { equalBytes } from '../../base/bytes.js';
import {
  type ChainStatusResponse,
  type ClusterStatusResponse,
  type CoordinatorStatus,
  type Member,
  MemberState,
  type NodeStatus,
  type NodeVitals,
} from '../../gen/keychaindb/v1/coordinator.js';

/*
 * The cluster registers nodes and coordinators, and operators run servers. A node and a coordinator are one server if they have the
 * same address. The status of the group lists only the coordinators that vote, or are about to.
 */

/** A member of the chain, with all that is known about its process. */
export interface Participant {
  readonly member: Member;
  /** Its last heartbeat; undefined if it is offline, or was not heard yet. */
  readonly heard: NodeStatus | undefined;
  /** A process that runs under the id of a last serving member, but with another store than the chain waits for. */
  readonly substitute: NodeStatus | undefined;
  /** The coordinator in the same process; undefined for a separate node, a replica and a learner. */
  readonly coordinator: CoordinatorStatus | undefined;
  readonly isServer: boolean;
  /** The process is gone, though it may not be evicted yet. */
  readonly isDown: boolean;
}

/** Milliseconds without a heartbeat that confirm that a process is down, if its coordinator is silent or nobody can evict it. */
export const silentMsMax = 500;

/** R31: why the head refuses writes that grow the data; '' if it takes them. */
export function noSpaceOf(chain: Pick<ChainStatusResponse, 'view' | 'nodes'>): string {
  return headVitals(chain)?.noSpace ?? '';
}

export function headVitals({
  view,
  nodes,
}: Pick<ChainStatusResponse, 'view' | 'nodes'>): NodeVitals | undefined {
  const [head] = view?.members ?? [];
  return head && heardOf(head, nodes)?.vitals;
}

/** Head to tail, then those outside the chain. */
export function participantsOf(
  { view, nodes }: ChainStatusResponse,
  { coordinators, leader }: ClusterStatusResponse,
): readonly Participant[] {
  const { members = [], others = [] } = view ?? {};
  const all = [
    ...members,
    ...others.filter((other) => !members.some((m) => substitutes(other, m))),
  ];
  const hasOnlyServers =
    coordinators.length > 0 &&
    coordinators.every((c) => [...all, view?.witness].some((m) => m?.address === c.address));
  return all.map((member) => {
    const heard = heardOf(member, nodes);
    const other = others.find((each) => substitutes(each, member));
    const coordinator = coordinators.find(({ address }) => address === member.address);
    const isUnanswered = coordinator?.answered === false;
    const isSilent = heard === undefined ? isUnanswered : heard.silentMs > silentMsMax;
    return {
      member,
      heard,
      substitute: other && heardOf(other, nodes),
      coordinator,
      isServer: coordinator !== undefined || hasOnlyServers,
      isDown: member.state === MemberState.OFFLINE || (isSilent && (isUnanswered || leader === '')),
    };
  });
}

/** The coordinator of the witness. */
export function witnessVote(of: {
  readonly chain: ChainStatusResponse;
  readonly cluster: ClusterStatusResponse;
}): CoordinatorStatus | undefined {
  return of.cluster.coordinators.find(({ address }) => address === of.chain.view?.witness?.address);
}

function substitutes(other: Member, { state, id, storeId }: Member): boolean {
  return state === MemberState.LASTSRV && id === other.id && !equalBytes(storeId, other.storeId);
}

function heardOf(member: Member, nodes: readonly NodeStatus[]): NodeStatus | undefined {
  const { state, id, incarnation } = member;
  if (state === MemberState.OFFLINE || state === MemberState.LASTSRV) return undefined;
  return nodes.find((node) => node.id === id && node.incarnation === incarnation);
}
