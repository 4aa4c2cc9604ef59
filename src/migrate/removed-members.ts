import type { RemovedMember, View } from '../gen/keychaindb/v1/coordinator.js';
import { listedIn } from '../model/view.js';

/** Below record level 5 an id is removed if the registry knows an incarnation of it, and the view lacks it. Oldest first. */
export function formerlyRemoved(
  view: View,
  incarnations: ReadonlyMap<string, number>,
): readonly RemovedMember[] {
  const listed = new Set(listedIn(view).map(({ id }) => id));
  return [...incarnations]
    .filter(([id]) => !listed.has(id))
    .sort(([a, x], [b, y]) => x - y || (a < b ? -1 : 1))
    .map(([id]) => ({ id, address: '' }));
}
