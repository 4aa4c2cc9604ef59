import { equalBytes } from '../../base/bytes.js';
import { type Member, MemberState, type View } from '../../gen/keychaindb/v1/coordinator.js';
import {
  fedOf,
  followersOf,
  isHead,
  isShort,
  isTail,
  memberOf,
  type Name,
  sameName,
  servingOf,
} from '../../model/view.js';

/* Who feeds whom in a view, and which views a node believes. */

/** The member that sends entries to this process: the serving member before it; for the fed member, the tail. */
export function predecessorOf(view: View, name: Name): Member | undefined {
  const serving = servingOf(view);
  const index = serving.findIndex((m) => sameName(m, name));
  if (index > 0) return serving[index - 1];
  if (index === 0) return undefined;
  const fed = fedOf(view);
  return fed !== undefined && sameName(fed, name) ? serving.at(-1) : undefined;
}

/** The member that follows this process: the serving member after it; after the tail, the fed member. */
export function successorOf(view: View, name: Name): Member | undefined {
  const serving = servingOf(view);
  const index = serving.findIndex((m) => sameName(m, name));
  if (index < 0) return undefined;
  return serving[index + 1] ?? fedOf(view);
}

/** R9: does the tail of this view feed that member, and is the member SYNCING? Nothing rests on such a link, so it outlasts epochs. */
export function syncsFrom(view: View, follower: Name, tail: Name): boolean {
  return memberOf(view, follower)?.state === MemberState.SYNCING && isTail(view, tail);
}

/** Spares that one node feeds, as long as no source has failed. */
const sparesPerSource = 3;

export function followsIn(view: View, name: Name): boolean {
  return view.others.length > 0 && followersOf(view).some((m) => sameName(m, name));
}

/** Those of the zone first, and otherwise from the tail to the head: the tail knows of a commit first, and the head has the most work. */
export function nearestFirst(serving: readonly Member[], zone: string | undefined): Member[] {
  const members = serving.toReversed();
  return [...members.filter((m) => m.zone === zone), ...members.filter((m) => m.zone !== zone)];
}

/**
 * The source of a follower. A full member follows a serving one. The spares of a zone form a tree below the members of that zone, or
 * below their first spare if the zone has no member. If its source fails, a follower tries the members in turn.
 * @param failures of the links before this one
 */
export function sourceOf(view: View, name: Name, failures: number): Member | undefined {
  const all = followersOf(view);
  const { zone, spare } = all.find((m) => sameName(m, name)) ?? {};
  const spares = all.filter((m) => m.zone === zone && m.spare === spare);
  const place = spares.findIndex((m) => sameName(m, name));
  const members = nearestFirst(servingOf(view), zone);
  // A spare that is not current feeds nobody, and in a short view none is.
  if (failures > 0 || !spare || isShort(view)) return members[(place + failures) % members.length];
  const near = members.filter((m) => m.zone === zone);
  const roots = near.length > 1 ? near.filter((m) => !isHead(view, m)) : near;
  const belowRoots = Math.max(1, roots.length * sparesPerSource);
  if (place < belowRoots) return roots[place % roots.length] ?? members[0];
  return spares[Math.floor((place - belowRoots) / sparesPerSource)];
}

/** Epochs by which a view that a peer shows may be ahead. */
const epochLeapMax = 4_096;

/**
 * R1: may this node believe a view that a peer shows? For another lineage the node would empty its store, and after an epoch far
 * ahead no view of the coordinators would ever be newer. So it takes both from coordinators only.
 */
export function mayPeerShow(seen: View | undefined, view: View): boolean {
  if (seen === undefined) return true;
  return (
    equalBytes(seen.clusterId, view.clusterId) &&
    seen.lineage === view.lineage &&
    view.epoch - seen.epoch <= epochLeapMax
  );
}
