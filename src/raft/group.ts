import { type GroupMember, RaftGroup } from '../gen/keychaindb/v1/log.js';
import type { LogBlock } from '../log/event-log.js';
import { removedIdsMax } from './limits.js';

/** A group and the index of the entry from which on it is in force; 0: from the founding on. */
export interface GroupAt {
  readonly index: number;
  readonly group: RaftGroup;
}

/** The group of a member that does not know yet which group it joins. */
export const emptyGroup: RaftGroup = { members: [], removed: [] };

export function groupOf(addresses: ReadonlyMap<string, string>, seen = false): RaftGroup {
  const members = [...addresses].map(([id, address]) => ({ id, address, learner: false, seen }));
  return { members, removed: [] };
}

export function votersOf({ members }: RaftGroup): readonly string[] {
  return members.filter(({ learner }) => !learner).map(({ id }) => id);
}

export function isVoter({ members }: RaftGroup, id: string): boolean {
  return members.some((m) => m.id === id && !m.learner);
}

/** Is this member the only voter? */
export function isAlone(group: RaftGroup, id: string): boolean {
  return group.members.every((m) => m.learner || m.id === id) && isVoter(group, id);
}

/** Are the voters for which `holds` returns true a majority? Never in a group without voters. */
export function isMajority(group: RaftGroup, holds: (id: string) => boolean): boolean {
  const voters = votersOf(group);
  return voters.filter(holds).length * 2 > voters.length;
}

/** The highest index that a majority of the voters has. */
export function majorityIndex(group: RaftGroup, indexOf: (id: string) => number): number {
  const indexes = votersOf(group).map(indexOf);
  indexes.sort((a, b) => b - a);
  return indexes[Math.floor(indexes.length / 2)] ?? 0;
}

export function withLearner(group: RaftGroup, id: string, address: string): RaftGroup {
  return { ...group, members: [...group.members, { id, address, learner: true, seen: false }] };
}

/** The same members, one of them changed. */
export function withMember(group: RaftGroup, id: string, change: Partial<GroupMember>): RaftGroup {
  return { ...group, members: group.members.map((m) => (m.id === id ? { ...m, ...change } : m)) };
}

/** Is the member marked as taking part? */
export function isSeen({ members }: RaftGroup, id: string): boolean {
  return members.some((m) => m.id === id && m.seen);
}

/** A removed member never returns under the same id: it may have voted, and may have forgotten its vote (B12). */
export function withoutMember(group: RaftGroup, id: string): RaftGroup {
  return {
    members: group.members.filter((m) => m.id !== id),
    removed: [...group.removed, id].slice(-removedIdsMax),
  };
}

/** The group that an entry decides; undefined if the entry is no change of the group. */
export function groupIn({ entries }: LogBlock): RaftGroup | undefined {
  const [entry] = entries;
  return entry?.isGroup === true ? RaftGroup.decode(entry.payload) : undefined;
}
