import type { NodeRow } from '../../api/status/report.js';

/** A read replica, or a spare that is down or drained. */
export function isOutsideSpare({ spare, role }: Pick<NodeRow, 'spare' | 'role'>): boolean {
  return spare && (role === 'replica' || role === '');
}

const kindTexts = { full: 'Full member', replica: 'Replica', learner: 'Learner' };

export function kindText({ kind }: Pick<NodeRow, 'kind'>): string {
  return kindTexts[kind];
}

/** The spares outside the chain, by the node of the chain that their feed begins at; '' for those without a feed. */
export function replicasBySource(
  nodes: readonly NodeRow[],
): ReadonlyMap<string, readonly NodeRow[]> {
  const byId = new Map(nodes.map((node) => [node.id, node]));
  const groups = new Map<string, NodeRow[]>();
  const spares = nodes.filter(isOutsideSpare);
  spares.sort((a, b) => a.id.localeCompare(b.id, 'en', { numeric: true }));
  for (const spare of spares) {
    let source: NodeRow | undefined = spare;
    // Heartbeats of different ages may name a circle.
    for (let hops = 0; source !== undefined && isOutsideSpare(source); hops += 1) {
      source = hops < spares.length ? byId.get(source.replica?.source ?? '') : undefined;
    }
    const id = source?.id ?? '';
    groups.set(id, [...(groups.get(id) ?? []), spare]);
  }
  return groups;
}
