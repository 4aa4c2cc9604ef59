import { assert } from '../../base/assert.js';
import { type Member, MemberState, type View } from '../../gen/keychaindb/v1/coordinator.js';
import { nameOf, retiredIn, serverNamed, serversOf } from '../../model/servers.js';
import {
  everyoneIn,
  isFed,
  isServing,
  isShort,
  listedIn,
  removedIn,
  servingOf,
} from '../../model/view.js';

/** Invariant 11 of docs/protocol.md: what a view is, and what one change may do to it. */
export function assertView(before: View, after: View): void {
  const { epoch, members, lineage } = after;
  const check = (holds: boolean, invariant: string): void =>
    assert(holds, invariant, { before: before.epoch, epoch });
  const serving = servingOf(after);
  const fed = members.filter(isFed);
  check(members.length === 0 || serving.length > 0, 'a chain has a serving member');
  check(fed.length <= 1, 'one member at a time is SYNCING or JOINING');
  check(
    fed.length === 0 || fed[0] === members.at(-1),
    'the member that is fed stands behind the tail',
  );
  check(!members.some((m) => m.drained), 'who is in the chain is not drained');
  check(isShort(after) || after.eligible === undefined, 'only a short view has eligible stores');
  check(
    everyoneIn(after).every((m) => m.spare || m.surplus !== true),
    'a surplus member is a spare',
  );
  check(!everyoneIn(after).some(({ id }) => id === after.witness?.id), 'a witness has no node');
  check(
    everyoneIn(after).every((m) => m.learner !== true || (m.spare && !members.includes(m))),
    'a learner is a spare outside the chain',
  );
  check(
    !removedIn(after).some(({ id }) => listedIn(after).some((m) => m.id === id)),
    'a removed id is no member',
  );
  const names = new Set(listedIn(after).map(({ id }) => id));
  const retired = new Set(retiredIn(after).map(({ memberId }) => memberId));
  for (const { name, memberId } of serversOf(after)) {
    check(names.delete(name), 'each server of the table is listed, once');
    check(memberId === '' || !retired.has(memberId), 'a retired member id never returns');
  }
  if (epoch === before.epoch) return;
  check(epoch === before.epoch + 1, 'one change, one epoch');
  check(before.members.length === 0 || members.length > 0, 'a chain never loses its last member');
  check(lineage >= before.lineage, 'lineages rise');
  check(
    lineage === before.lineage || members.length === 1,
    'another lineage begins with one member',
  );
  assertOrder(before, after);
  for (const member of serving) {
    const { memberId } = serverNamed(after, member.id) ?? {};
    const id = (memberId && nameOf(before, memberId)) || member.id;
    const was = before.members.find((m) => isSame(m, { ...member, id }));
    const promoted = was?.state === MemberState.JOINING;
    const stayed = isServing(was);
    const reinstated = was === undefined && after.members.length === 1;
    assert(promoted || stayed || reinstated, 'SERVING comes only from JOINING, or by R10', {
      id: member.id,
      epoch: after.epoch,
    });
  }
}

/** Members change places only if nothing else changes: an operator or the leader has given a new order. */
function assertOrder(before: View, after: View): void {
  const was = servingOf(before).filter((m) => after.members.some((o) => isSame(o, m)));
  const now = servingOf(after).filter((m) => before.members.some((o) => isSame(o, m)));
  const stayed = now.filter((m) => was.some((o) => isSame(o, m)));
  if (stayed.every((m, place) => was[place] !== undefined && isSame(m, was[place]))) return;
  const isPermuted =
    before.members.length === after.members.length &&
    after.members.every((m) => before.members.some((o) => isSame(o, m) && o.state === m.state)) &&
    before.others === after.others;
  assert(isPermuted, 'an order is one of the same members', { epoch: after.epoch });
}

function isSame(a: Member, b: Member): boolean {
  return a.id === b.id && a.incarnation === b.incarnation;
}
