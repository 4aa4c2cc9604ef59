import { type Member, MemberState, type View } from '../../gen/keychaindb/v1/coordinator.js';
import { isServing, servingOf } from '../../model/view.js';
import { heldMsFirst, heldMsMax, servedMs } from './limits.js';

/** How often a node has lost its place, by a coordinator's clock; volatile. */
export interface Flap {
  /** Times since it last served for long. */
  readonly times: number;
  /** When the node last lost its place, or restarted while it waited for one. Monotonic milliseconds. */
  readonly at: number;
  /** Since when the node serves; undefined: it doesn't serve. */
  readonly servingSince: number | undefined;
  /** A node that needs a state transfer leaves the chain to set its store aside (R17). That is excused once after it has served. */
  readonly mayStartOver: boolean;
}

/** By node id; only nodes that are still members. */
export type Flaps = Map<string, Flap>;

/**
 * Notes which nodes have lost their place in a new view. Drained and removed nodes don't count: an operator asked for it.
 * @param newest the newest incarnation heard of a node, so that old views count for nothing while a coordinator catches up
 */
export function noteView(
  flaps: Flaps,
  before: View,
  after: View,
  newest: (id: string) => number | undefined,
  now: number,
): void {
  const all = [...after.members, ...after.others];
  for (const id of [...flaps.keys()]) if (!all.some((m) => m.id === id)) flaps.delete(id);
  for (const member of all) {
    const { id } = member;
    const flap = flaps.get(id);
    if (isLost(before, after, id, newest(id))) {
      flaps.set(id, afterLoss(flap, before.members.find((m) => m.id === id)?.state, now));
    }
    const present = flaps.get(id);
    const serves = after.members.some((m) => m.id === id && isServing(m));
    if (present === undefined || serves === (present.servingSince !== undefined)) continue;
    flaps.set(id, { ...present, servingSince: serves ? now : undefined, mayStartOver: true });
  }
}

/** @param state of the node in the chain; undefined: it was waiting */
function afterLoss(flap: Flap | undefined, state: MemberState | undefined, now: number): Flap {
  if (flap?.mayStartOver === true && state === MemberState.SYNCING)
    return { ...flap, mayStartOver: false };
  const isForgiven = flap?.servingSince !== undefined && now - flap.servingSince >= servedMs;
  const times = isForgiven ? 1 : (flap?.times ?? 0) + 1;
  const mayStartOver = flap?.mayStartOver ?? (state !== undefined && isServing({ state }));
  return { times, at: now, servingSince: undefined, mayStartOver };
}

/** Has this node lost its place in the chain, or has its process ended while it waited for one? */
function isLost(before: View, after: View, id: string, heard: number | undefined): boolean {
  const is = (m: Member): boolean => m.id === id;
  const was = before.members.find(is);
  const next = after.others.find(is);
  if (next?.drained === true || heard === undefined) return false;
  if (heard !== was?.incarnation && heard !== next?.incarnation) return false;
  // A spare that makes room for a member has done nothing wrong.
  const serving = servingOf(before);
  if (was?.spare === true && before.length > 0 && serving.length > before.length) return false;
  if (was !== undefined) {
    const stays = after.members.some((m) => is(m) && m.incarnation === was.incarnation);
    // The only serving member goes on under its next incarnation (R10).
    return !stays && !after.members.some(is);
  }
  const waited = before.others.find(is);
  return (
    waited?.state === MemberState.WAITING &&
    next?.state === MemberState.WAITING &&
    !waited.drained &&
    next.incarnation > waited.incarnation
  );
}

/** Milliseconds for which a node is still held back: 0 after the first lost place, then longer each time. */
export function heldForMs(flaps: Flaps, id: string, now: number): number {
  const flap = flaps.get(id);
  if (flap === undefined || flap.times < 2) return 0;
  const held = Math.min(heldMsFirst * 2 ** Math.min(flap.times - 2, 20), heldMsMax);
  return Math.max(0, flap.at + held - now);
}
