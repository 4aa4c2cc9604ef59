import type { View } from '../../gen/keychaindb/v1/coordinator.js';
import type { GroupMember, RaftGroup } from '../../gen/keychaindb/v1/log.js';
import { memberIdsOf, nameOf, retiredIds, serversOf } from '../../model/servers.js';
import { listedIn } from '../../model/view.js';
import { isMajority, votersOf, withMember, withoutMember } from '../../raft/group.js';
import type { Change } from '../../raft/raft.js';

/**
 * S7: the changes by which the Raft group comes closer to the table of servers, the most urgent first. A coordinator that the table
 * does not know is a separate one: only an operator adds or removes it.
 * @param answering host:port of the members that answer the leader
 */
export function dueGroupChanges(
  view: View,
  group: RaftGroup,
  answering: readonly string[],
): readonly Change[] {
  const { members, removed } = group;
  const byId = new Map(members.map((m) => [m.id, m]));
  const answers = (id: string): boolean => answering.includes(byId.get(id)?.address ?? '');
  const retired = retiredIds(view);

  const addresses = new Map(listedIn(view).map(({ id, address }) => [id, address]));
  const additions = serversOf(view).flatMap(({ name, memberId: id }): GroupMember | [] => {
    const isMissing = id !== '' && !byId.has(id) && !removed.includes(id);
    return isMissing ? { id, address: addresses.get(name) ?? '', learner: true, seen: false } : [];
  });

  // A separate coordinator whose join has failed must not keep its address from a server.
  const isInTheWay = ({ learner, address, id }: GroupMember): boolean =>
    learner && nameOf(view, id) === undefined && additions.some((m) => m.address === address);
  const removals = members.filter(
    (m) => (retired.has(m.id) || isInTheWay(m)) && isMajority(withoutMember(group, m.id), answers),
  );

  const voteless = memberIdsOf(view, 'replica', 'learner');
  const learners = members.filter((m) => m.learner && !voteless.has(m.id) && !retired.has(m.id));
  // One more voter leaves the majority of an even number as it is. So an absent server can have its vote in advance, and stand in for
  // one that fails before it starts.
  const isFree = ({ id }: GroupMember): boolean =>
    votersOf(group).length % 2 === 0 && serversOf(view).some(({ memberId }) => memberId === id);
  const promotions = [
    ...learners.filter(({ id }) => answers(id)),
    ...learners.filter((m) => !answers(m.id) && isFree(m)),
  ].filter(({ id }) => isMajority(withMember(group, id, { learner: false }), answers));

  return [
    ...removals.map(({ id }): Change => ({ $case: 'remove', value: id })),
    ...additions.map((value): Change => ({ $case: 'add', value })),
    ...promotions.map(({ id }): Change => ({ $case: 'promote', value: id })),
  ];
}
