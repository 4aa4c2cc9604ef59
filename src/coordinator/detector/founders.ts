import type { RegistryCommand, View } from '../../gen/keychaindb/v1/coordinator.js';
import type { Known } from './state.js';

/** C1: a restored cluster learns its founders from the list of its leader, and so gets its minimum of copies before the first write. */
export function dueFounders({ founders, registry: { view } }: Known): RegistryCommand | undefined {
  if (view.ofServers === true || !isFreshRestore(view) || founders.length === 0) return undefined;
  return { command: { $case: 'addFounders', value: { founders } } };
}

/** The view that a restore has written: no process has served its data yet. */
export function isFreshRestore({ restoredFrom, lineage, members }: View): boolean {
  const isUnserved = lineage === 1 && members.every(({ incarnation }) => incarnation === 1);
  return restoredFrom !== undefined && isUnserved;
}
