import type { Member, View } from '../../gen/keychaindb/v1/coordinator.js';
import { isFullMember, isOfNamedZone, nodesOf, servingOf } from '../../model/view.js';

/* Which full members stand in a chain that is shorter than their number (V3), and in which order (V4). */

/** Marks the full members that the length has no room for. Every change of the view passes through here. */
export function withSurplus(view: View): View {
  const kept = view.membersAtLength === undefined ? undefined : keptInChain(view);
  const marked = (member: Member): Member => {
    const isSurplus = kept !== undefined && isFullMember(member) && !kept.includes(member.id);
    if (isSurplus === (member.surplus === true)) return member;
    const { surplus: _, ...rest } = member;
    return isSurplus ? { ...rest, spare: true, surplus: true } : { ...rest, spare: false };
  };
  // An unchanged list stays the same object: other code tells changes by that.
  const all = (list: readonly Member[]): readonly Member[] =>
    list.every((m) => marked(m) === m) ? list : list.map(marked);
  return { ...view, members: all(view.members), others: all(view.others) };
}

/** One member of each zone, and then further ones. Those that have a place keep it, so the choice changes only for a further zone. */
function keptInChain(view: View): readonly string[] {
  const serving = servingOf(view).map(({ id }) => id);
  const rank = (m: Member): number =>
    4 * Number(!isOfNamedZone(view, m)) + 2 * Number(m.spare) + Number(!serving.includes(m.id));
  const ranked = nodesOf(view)
    .filter(isFullMember)
    .sort((a, b) => rank(a) - rank(b));
  const firstOfZones = ranked.filter(
    (m) =>
      m.zone !== undefined &&
      isOfNamedZone(view, m) &&
      ranked.find(({ zone }) => zone === m.zone) === m,
  );
  return [...new Set([...firstOfZones, ...ranked])].slice(0, view.length).map(({ id }) => id);
}

/** The serving members with those of one zone adjacent. The head stays, unless the named zones begin with another one. */
export function sortedByZone(view: View): readonly Member[] {
  const serving = servingOf(view);
  const zones = new Set([...(view.zones?.names ?? []), ...serving.map(({ zone }) => zone)]);
  return [...zones].flatMap((zone) => serving.filter((m) => m.zone === zone));
}

export function isSortedByZone(view: View): boolean {
  return sortedByZone(view).every((member, place) => member === view.members[place]);
}

/** Why the chain can't be kept to these zones; '' if it can. */
export function wrongZones(names: readonly string[], view: View): string {
  const known = new Set(nodesOf(view).flatMap(({ zone }) => zone ?? []));
  const unknown = names.find((name) => !known.has(name));
  if (unknown === undefined) return new Set(names).size < names.length ? 'name each zone once' : '';
  const remedy =
    known.size === 0 ? 'start the servers with --zone first' : `there are ${[...known].join(', ')}`;
  return `no server is in the zone ${JSON.stringify(unknown.slice(0, 80))}: ${remedy}`;
}
