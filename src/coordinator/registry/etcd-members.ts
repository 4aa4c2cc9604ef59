import type { Reason } from '../../base/errors.js';
import type {
  ChangeEtcdMemberRequest,
  EtcdMember,
  View,
} from '../../gen/keychaindb/v1/coordinator.js';
import { answersClients, etcdMembersOf, nodesOf } from '../../model/view.js';

/*
 * etcd's tools announce a member before it starts, and know it by a number from then on. The view keeps these announcements for etcd's
 * member list. An announced address admits a removed id (S5), and an announced learner waits for its promotion (S3).
 */

/** Members that were announced and have not started. Every view carries them. */
const unstartedMax = 64;

interface Refusal {
  readonly reason: Reason;
  readonly message: string;
}

/** The members after the change; the same list if they are as requested already. */
export function changedEtcdMembers(
  view: View,
  { id, node, change }: ChangeEtcdMemberRequest,
): readonly EtcdMember[] | Refusal {
  const all = etcdMembersOf(view);
  const known = all.find((each) => each.id === id);
  const others = all.filter((each) => each !== known);
  const server = nodesOf(view).find((each) => each.id === (known?.node ?? node));
  const notFound = { reason: 'MEMBER_NOT_FOUND', message: `there is no member ${id}` } as const;
  switch (change?.$case) {
    case 'add': {
      if (known !== undefined) return all;
      const { address, learner } = change.value;
      const added = [...all, { id, node: '', address, learner }];
      if (added.filter((each) => each.node === '').length <= unstartedMax)
        return whyTaken(view, address, others) ?? added;
      const message = `${unstartedMax} members were added and have not started: start or remove one first`;
      return { reason: 'BAD_REQUEST', message };
    }
    case 'address': {
      if (known === undefined && server === undefined) return notFound;
      const address = change.value === server?.address ? '' : change.value;
      if (address === (known?.address ?? '')) return all;
      const moved = { id, node, learner: false, ...known, address };
      return whyTaken(view, address, others) ?? [...others, moved];
    }
    case 'promote':
      if (known === undefined) return notFound;
      if (!known.learner) return all;
      return server !== undefined && answersClients(server)
        ? [...others, { ...known, learner: false }]
        : { reason: 'MEMBER_BEHIND', message: `the member ${id} does not serve yet` };
    case 'withdraw':
      if (known === undefined) return all;
      return known.node === ''
        ? others
        : {
            reason: 'MEMBER_EXISTS',
            message: `the member has started as ${known.node}: try again`,
          };
    case undefined:
      return { reason: 'BAD_REQUEST', message: 'a change that this version does not know' };
  }
}

function whyTaken(view: View, address: string, others: readonly EtcdMember[]): Refusal | undefined {
  const isTaken = [...nodesOf(view), ...others].some((each) => each.address === address);
  if (address === '' || !isTaken) return undefined;
  return { reason: 'ADDRESS_IN_USE', message: `${address} is the address of another member` };
}

/** A new node becomes the member that was announced at its address. A node that moves or leaves ends its announcement. */
export function withEtcdMembers(before: View, next: View): View {
  if (next.etcdMembers === undefined) return next;
  const formerly = new Map(nodesOf(before).map(({ id, address }) => [id, address]));
  const nodes = nodesOf(next);
  const members = next.etcdMembers.members.flatMap((member) => {
    if (member.node === '') {
      const added = nodes.find(
        ({ id, address }) => !formerly.has(id) && address === member.address,
      );
      return added === undefined ? member : { ...member, node: added.id, address: '' };
    }
    const node = nodes.find(({ id }) => id === member.node);
    if (node === undefined || !formerly.has(node.id)) return [];
    return node.address === formerly.get(node.id) ? member : { ...member, address: '' };
  });
  return { ...next, etcdMembers: members.length === 0 ? undefined : { members } };
}
