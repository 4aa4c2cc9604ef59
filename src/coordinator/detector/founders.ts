import {
  type RegistryCommand,
  ServerVote,
  type View,
} from '../../gen/keychaindb/v1/coordinator.js';
import { rulesOf } from '../../migrate/registry-rules.js';
import type { Facts } from './facts.js';
import type { Known } from './state.js';

/**
 * C1: a cluster of servers gets a minimum of copies. One that servers have founded says so from its first view on. A restored one learns
 * its founders from the list of its leader, and any other one from the first server that says that it votes.
 */
export function noteServers({ founders }: Known, facts: Facts): RegistryCommand | undefined {
  const { view } = facts;
  if (view.ofServers === true || !rulesOf(view).keepsMajority) return undefined;
  if (isFreshRestore(view) && founders.length > 0)
    return { command: { $case: 'addFounders', value: { founders } } };
  const hasServer = [...facts.state.heard.values()].some(
    ({ beat }) => beat.vote === ServerVote.HELD,
  );
  return hasServer ? { command: { $case: 'noteServers', value: {} } } : undefined;
}

/** The view that a restore has written: no process has served its data yet. */
function isFreshRestore({ restoredFrom, lineage, members }: View): boolean {
  const isUnserved = lineage === 1 && members.every(({ incarnation }) => incarnation === 1);
  return restoredFrom !== undefined && isUnserved;
}
