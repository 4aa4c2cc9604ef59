import type { Reason } from '../../base/errors.js';
import type {
  ChangeEtcdMemberRequest,
  EtcdMember,
  View,
} from '../../gen/keychaindb/v1/coordinator.js';
import { hasMemberIds } from '../../model/servers.js';
import { announces, answersClients, etcdMembersOf, nodesOf } from '../../model/view.js';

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
  { id, node, change, urls: given }: ChangeEtcdMemberRequest,
): readonly EtcdMember[] | Refusal {
  const urls = hasMemberIds(view) ? given : undefined;
  const all = etcdMembersOf(view);
  const known = all.find((each) => each.id === id);
  const others = all.filter((each) => each !== known);
  const server = nodesOf(view).find((each) => each.id === (known?.node ?? node));
  const notFound = { reason: 'MEMBER_NOT_FOUND', message: `there is no member ${id}` } as const;
  switch (change?.$case) {
    case 'add': {
      if (known !== undefined) return all;
      const { address, learner } = change.value;
      const added = [...all, { id, node: '', address, learner, urls }];
      if (added.filter((each) => each.node === '').length <= unstartedMax)
        return whyTaken(nodesOf(view), others, { address, urls }) ?? added;
      const message = `${unstartedMax} members were added and have not started: start or remove one first`;
      return { reason: 'BAD_REQUEST', message };
    }
    case 'address': {
      if (known === undefined && server === undefined) return notFound;
      const address = change.value === server?.address ? '' : change.value;
      if (address === (known?.address ?? '') && urls === known?.urls) return all;
      const moved = { id, node, learner: false, ...known, address, urls };
      const nodes = nodesOf(view).filter((each) => each !== server);
      return whyTaken(nodes, others, { address, urls }) ?? [...others, moved];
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

type Announced = Pick<EtcdMember, 'address' | 'urls'>;

function whyTaken(
  nodes: readonly Announced[],
  others: readonly Announced[],
  { address, urls }: Announced,
): Refusal | undefined {
  const wanted = [address, ...(urls?.split(',') ?? []).map((url) => url.replace(/^\w+:\/\//, ''))];
  const taken = wanted.find(
    (at) => at !== '' && [...nodes, ...others].some((m) => announces(m, at)),
  );
  if (taken === undefined) return undefined;
  return { reason: 'ADDRESS_IN_USE', message: `${taken} is the address of another member` };
}

/** A new node becomes the member that was announced at its address. A node that moves or leaves ends its announcement. */
export function withEtcdMembers(before: View, next: View): View {
  if (next.etcdMembers === undefined) return next;
  const formerly = new Map(nodesOf(before).map(({ id, address }) => [id, address]));
  const nodes = nodesOf(next);
  const members = next.etcdMembers.members.flatMap((member) => {
    if (member.node === '') {
      const added = nodes.find(
        ({ id, address }) => !formerly.has(id) && announces(member, address),
      );
      return added === undefined ? member : { ...member, node: added.id, address: '' };
    }
    const node = nodes.find(({ id }) => id === member.node);
    if (node === undefined || !formerly.has(node.id)) return [];
    if (node.address === formerly.get(node.id)) return member;
    return {
      ...member,
      address: '',
      urls: announces(member, node.address) ? member.urls : undefined,
    };
  });
  return { ...next, etcdMembers: members.length === 0 ? undefined : { members } };
}
