import { toHex } from '../base/bytes.js';
import {
  type Eviction,
  type Member,
  MemberState,
  type View,
} from '../gen/keychaindb/v1/coordinator.js';
import { serverNamed, serversOf } from '../model/servers.js';
import { isServing } from '../model/view.js';
import type { SpanLink } from './span.js';
import { spanIdOf, traceIdNamed } from './span-ids.js';

/*
 * Each change of the chain has its own trace. The ids are computed from the decision in Raft, so that spans of coordinators
 * and nodes meet in one trace without sending any ids.
 */

/** The root of the trace of the change that made an epoch: the span of the coordinator that proposed it. */
export function changeSpanOf(view: View): SpanLink {
  const traceId = traceIdNamed('view', toHex(view.clusterId), view.chainId, view.epoch);
  return { traceId, spanId: spanIdOf(traceId, 'change') };
}

/** Describes the changes of a view, e.g. `node-2 SERVING → OFFLINE`: each member that moved, with its states. */
export function describeChange(before: View | undefined, after: View): string {
  const [old, now] = [everyone(before), everyone(after)];
  const isIn = (members: readonly Member[], { id, incarnation }: Member): boolean =>
    members.some((m) => m.id === id && m.incarnation === incarnation);
  const changes: string[] = [];
  for (const member of now) {
    const own = old.filter(({ id }) => id === member.id);
    // The member's former process may keep its place while the new one waits.
    const was =
      own.find(({ incarnation }) => incarnation === member.incarnation) ??
      own.find((m) => !isIn(now, m));
    const isSame = was?.state === member.state && was.incarnation === member.incarnation;
    if (isSame && placeName(was) === placeName(member)) continue;
    const from = was === undefined ? (own.length > 0 ? 'started again' : 'new') : placeName(was);
    changes.push(`${member.id} ${from} → ${placeName(member)}`);
  }
  const gone = new Set(old.map(({ id }) => id));
  for (const { id } of now) gone.delete(id);
  for (const id of gone) changes.push(`${id} removed`);
  const isOrdered = before?.members.every((m, place) => after.members[place]?.id === m.id) ?? true;
  if (changes.length === 0 && !isOrdered) return `order ${describeChain(after)}`;
  if (before !== undefined) changes.push(...changedSettings(before, after));
  if (before?.minCopies !== after.minCopies) changes.push(`min-copies ${after.minCopies ?? 1}`);
  return changes.join(', ') || describeRest(before, after);
}

/** A change that moves no member, and is no operator's setting. */
function describeRest(before: View | undefined, after: View): string {
  if (after.epoch === 0) return 'new cluster';
  if (JSON.stringify(before?.etcdMembers) !== JSON.stringify(after.etcdMembers))
    return "etcd's member list";
  if (before?.records !== after.records)
    return `record level ${after.records}${after.raisedBecause ? `, because ${after.raisedBecause}` : ''}`;
  const admitted = serversOf(after).find(
    ({ name, memberId }) => serverNamed(before, name)?.memberId !== memberId,
  );
  return admitted
    ? `${admitted.name} has the member id ${admitted.memberId}`
    : 'the chain stays as it is';
}

const roleTexts: Readonly<Record<string, string>> = {
  only: 'is the only member of the chain',
  head: 'is the head of the chain',
  middle: 'is in the middle of the chain',
  tail: 'is the tail of the chain',
  replica: 'follows the log outside the chain',
};

/** What a node with this role does, e.g. `is the head of the chain`. */
export function describeRole(role: string): string {
  return roleTexts[role] ?? 'is joining the chain';
}

/** E.g. `evicted (silent): silent for 712 ms`. */
export function describeEviction({
  cause,
  evidence,
}: Pick<Eviction, 'cause' | 'evidence'>): string {
  return evidence === '' ? `evicted (${cause})` : `evicted (${cause}): ${evidence}`;
}

function changedSettings(before: View, after: View): readonly string[] {
  const settingsOf = ({ length, zones, witness, hasManualOrder }: View): readonly string[] => [
    `length ${length}`,
    zones === undefined ? 'any zone' : `zones ${zones.names.join(' ')}`,
    witness === undefined ? 'no witness' : `witness ${witness.id} at ${witness.address}`,
    hasManualOrder === true ? 'manual order' : 'order by zone',
  ];
  const old = settingsOf(before);
  return settingsOf(after).filter((setting) => !old.includes(setting));
}

function placeName({ state, drained, leaving, surplus }: Member): string {
  const marks = [drained && 'drained', leaving && 'leaving', surplus && 'surplus'];
  return [stateName(state), ...marks.filter(Boolean)].join(' ');
}

function everyone(view: View | undefined): readonly Member[] {
  return view === undefined ? [] : [...view.members, ...view.others];
}

/** The members from head to tail. */
export function describeChain({ members }: View): string {
  return members
    .map(({ id, state }) => (isServing({ state }) ? id : `${id} (${stateName(state)})`))
    .join(' → ');
}

const stateNames: ReadonlyMap<number, string> = new Map(
  Object.entries(MemberState).map(([name, value]) => [value, name]),
);

export function stateName(state: MemberState): string {
  return stateNames.get(state) ?? '';
}
