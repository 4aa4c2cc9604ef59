import type { SeededRandom } from './seeded-random.js';

/* The layouts of docs/regions.md, for the simulator and for real processes. The figures are the manual's, not computed by the product. */

export interface Layout {
  /** The zone of each full member. In this order no two neighbours share a zone, if there are several. */
  readonly members: readonly string[];
  /** The zone of each server with --spare. */
  readonly replicas?: readonly string[];
  /** The zone of the witness. */
  readonly witness?: string;
  /** For `chain length`. */
  readonly length?: number;
  /** For `chain zones`. */
  readonly chainZones?: readonly string[];
  /** The minimum of copies. */
  readonly minCopies: number;
  /** It is not the default, but set by `chain min-copies`. */
  readonly setsMinimum?: true;
}

export const layouts = {
  '3': { members: ['a', 'b', 'c'], minCopies: 2 },
  '5': { members: ['a', 'b', 'c', 'a', 'b'], minCopies: 3 },
  '5-length-3': { members: ['a', 'b', 'c', 'a', 'b'], length: 3, minCopies: 3 },
  '3+3+1': { members: ['a', 'b', 'a', 'b', 'a', 'b', 'c'], minCopies: 4 },
  '2+witness': { members: ['a', 'b'], witness: 'c', minCopies: 2 },
  '2+witness-one-copy': { members: ['a', 'b'], witness: 'c', minCopies: 1, setsMinimum: true },
  '2+2+witness': { members: ['a', 'b', 'a', 'b'], witness: 'c', minCopies: 2 },
  '3+replicas': { members: ['a', 'a', 'a'], replicas: ['b', 'b'], minCopies: 2 },
} as const satisfies Readonly<Record<string, Layout>>;

export type LayoutName = keyof typeof layouts;

export const layoutNames = Object.keys(layouts) as readonly LayoutName[];

export interface Site {
  readonly id: string;
  readonly zone: string;
  readonly kind: 'member' | 'replica' | 'witness';
}

/** The members s1, s2 …, the witness w, and the replicas r1, r2 … */
export function serversOf({ members, witness, replicas = [] }: Layout): readonly Site[] {
  return [
    ...members.map((zone, at): Site => ({ id: `s${at + 1}`, zone, kind: 'member' })),
    ...(witness === undefined ? [] : [{ id: 'w', zone: witness, kind: 'witness' } as const]),
    ...replicas.map((zone, at): Site => ({ id: `r${at + 1}`, zone, kind: 'replica' })),
  ];
}

/** Must a healthy cluster go on without these servers, and without an operator? */
export function survives(layout: Layout, lost: readonly string[]): boolean {
  const voters = serversOf(layout).filter(({ kind }) => kind !== 'replica');
  const left = voters.filter(({ id }) => !lost.includes(id));
  const members = left.filter(({ kind }) => kind === 'member');
  return 2 * left.length > voters.length && members.length >= layout.minCopies;
}

/** The ids of the servers of each zone. */
export function zonesOf(layout: Layout): readonly (readonly string[])[] {
  const servers = serversOf(layout);
  return [...new Set(servers.map(({ zone }) => zone))].map((zone) =>
    servers.flatMap((server) => (server.zone === zone ? server.id : [])),
  );
}

/** A loss that the layout must survive: a whole zone, or as many random servers as it can. @param spared are never among them */
export function drawLoss(
  layout: Layout,
  random: SeededRandom,
  spared: readonly string[] = [],
): readonly string[] {
  const isSpared = (id: string): boolean => spared.includes(id);
  const zones = zonesOf(layout).filter((ids) => survives(layout, ids) && !ids.some(isSpared));
  if (zones.length > 0 && random.chance(0.5)) return random.pick(zones);
  const left = serversOf(layout).flatMap(({ id }) => (isSpared(id) ? [] : id));
  const lost: string[] = [];
  while (left.length > 0) {
    const next = left.splice(random.int(left.length), 1);
    if (survives(layout, [...lost, ...next])) lost.push(...next);
  }
  return lost;
}

/** V4: do the members of each zone stand together, with the named zones first and in their order? @param zones of a chain, head first */
export function isGrouped(
  zones: readonly (string | undefined)[],
  named: readonly string[] = [],
): boolean {
  const groups = zones.filter((zone, at) => at === 0 || zone !== zones[at - 1]);
  const first = named.filter((zone) => zones.includes(zone));
  return groups.length === new Set(zones).size && first.every((zone, at) => groups[at] === zone);
}
