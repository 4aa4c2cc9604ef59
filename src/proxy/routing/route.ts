import type { Member, View } from '../../gen/keychaindb/v1/coordinator.js';
import { followersOf, isServing, servingOf } from '../../model/view.js';

/** The facts about a node that routing needs. */
export interface NodeHealth {
  readonly id: string;
  readonly connected: boolean;
  /** An attempt timed out there and nothing was heard since. */
  readonly suspected: boolean;
  /** Attempts that the node has not answered. */
  readonly inFlight: number;
}

/** The route of a read that names its node. */
export type NamedRoute =
  | { readonly type: 'node'; readonly id: string }
  | { readonly type: 'refused'; readonly reason: 'NOT_SERVING' | 'MEMBER_NOT_FOUND' };

/** Does the view name this node, inside or outside of the chain? '': any. */
export function isKnown({ members, others }: View, name: string): boolean {
  return name === '' || [...members, ...others].some(({ id }) => id === name);
}

/** The nodes that are fed and do not serve. They answer strong reads while they are current, and else refuse them at once (R33). */
export function replicasOf(view: View): readonly Member[] {
  return [...view.members.filter((m) => !isServing(m)), ...followersOf(view)];
}

/**
 * The replicas that a proxy reads from: the one in its own server. A separate proxy takes the spares, except those in a zone without a
 * member, which may be far away.
 */
export function replicasFor(view: View, near: string): readonly Member[] {
  const isUseful = ({ id, spare, zone }: Member): boolean =>
    near === '' ? spare && servingOf(view).some((m) => m.zone === zone) : id === near;
  return replicasOf(view).filter(isUseful);
}

/** If a read names a node, no other may answer. */
export function routeNamed(view: View, id: string): NamedRoute {
  if ([...view.members, ...replicasOf(view)].some((m) => m.id === id)) return { type: 'node', id };
  const waits = view.others.some((member) => member.id === id);
  return { type: 'refused', reason: waits ? 'NOT_SERVING' : 'MEMBER_NOT_FOUND' };
}

/**
 * The node in the process of this proxy, which answers without a network. Undefined if it can't answer now, or has just
 * failed to.
 */
export function routeNear<Node extends NodeHealth>(
  serving: readonly Node[],
  near: string,
  avoid: string | undefined,
): Node | undefined {
  if (near === '' || near === avoid) return undefined;
  return serving.find(({ id, connected, suspected }) => id === near && connected && !suspected);
}

/** Reads that go to one node before the next node has its turn: a message with many reads costs little more than a message with one. */
export const readRun = 32;

/**
 * Spreads reads in runs. Takes the healthy node with the fewest attempts in flight, counted in runs, and among equals the
 * next in turn. If no node is healthy, takes a suspected one; the node to avoid comes last of its kind.
 * @param turn any counter that grows by one with every read
 * @param avoid the node that a former attempt failed at
 */
export function routeRead<Node extends NodeHealth>(
  serving: readonly Node[],
  turn: number,
  avoid: string | undefined,
): Node | undefined {
  let best: Node | undefined;
  let bestRank = Number.POSITIVE_INFINITY;
  let bestRuns = 0;
  const count = serving.length;
  const first = Math.floor(turn / readRun);
  for (let step = 0; step < count; step += 1) {
    const node = serving[(first + step) % count];
    if (node?.connected !== true) continue;
    const rank = (node.suspected ? 2 : 0) + (node.id === avoid ? 1 : 0);
    const runs = Math.floor(node.inFlight / readRun);
    if (rank < bestRank || (rank === bestRank && runs < bestRuns)) {
      best = node;
      bestRank = rank;
      bestRuns = runs;
    }
  }
  return best;
}
