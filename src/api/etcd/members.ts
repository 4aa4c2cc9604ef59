import { reachableUrl } from '../../base/address.js';
import { type Clock, waitAtMost } from '../../base/clock.js';
import { KeychainError, type Reason } from '../../base/errors.js';
import {
  ClusterService,
  type Member,
  type MemberAddRequest,
  type MemberAddResponse,
  type MemberListResponse,
  type MemberUpdateRequest,
} from '../../gen/etcdserverpb/cluster.js';
import type {
  ChangeEtcdMemberRequest,
  EtcdMember,
  View,
} from '../../gen/keychaindb/v1/coordinator.js';
import { memberNumberIn, newNumber, numberOfName } from '../../model/etcd-numbers.js';
import { etcdMembersOf, nodesOf, removedIn } from '../../model/view.js';
import type { ClusterVerbs } from '../../rpc/retry/cluster-verbs.js';
import { needConfirmedRoot, needUser } from './auth.js';
import { type EtcdCall, type Translation, translation } from './call.js';
import { type EtcdErrorName, etcdError } from './errors.js';
import { stalledWaitMs } from './revision.js';
import type { ServerDirectory } from './servers.js';

/* etcd's member list, and its changes. `MemberAdd` and `MemberUpdate` announce an address, and the server that starts there does the rest. */

export interface MemberOptions {
  readonly clock: Clock;
  /** The node of the asked server; undefined at a separate proxy. */
  readonly node: { readonly id: string; readonly address: string } | undefined;
  /** The operator has named the URLs of this server, so the address that a client has used is not listed. */
  readonly isAdvertised?: boolean;
  readonly hasPeerTls?: boolean | undefined;
  readonly directory: ServerDirectory;
  readonly coordinators: ClusterVerbs;
}

/** Milliseconds that a call waits for another server before it answers without it. */
export const waitMs = 500;
/** Milliseconds that the coordinators may take for a change. */
export const changeMs = 5_000;
/** Milliseconds before the client's deadline at which a promotion stops waiting. */
const answerMs = 300;

export function memberTranslations(options: MemberOptions): readonly Translation[] {
  const { coordinators } = options;
  /** Checks and answers with the coordinators' view: that of this server may lack the previous change. */
  const changing =
    <Request, More>(run: (view: View, request: Request) => Promise<More>) =>
    async (call: EtcdCall, request: Request) => {
      await needConfirmedRoot(call);
      const before = await coordinators.members(changeMs);
      const more = await run(before, request);
      // The change is made. After the removal of the leader, clients must not wait for an election to hear that.
      const after = await coordinators.members(waitMs).catch(() => call.server.view);
      return { ...more, header: call.header(0), members: await membersIn(call, after, options) };
    };
  return [
    translation(ClusterService.memberList, (call, { linearizable }) =>
      listMembers(call, linearizable, options),
    ),
    translation(ClusterService.memberAdd, async (call, request) => {
      const added = await changing((view) => add(view, request, options))(call, request);
      const { header, members, member } = added;
      // `etcdctl` builds the flags of the new server from the list.
      const others = members.filter(({ ID }) => ID !== member.ID);
      return { header, member, members: [...others, member] } satisfies MemberAddResponse;
    }),
    translation(
      ClusterService.memberUpdate,
      changing((view, request) => update(view, request, options)),
    ),
    translation(ClusterService.memberPromote, (call, { ID }) =>
      changing((view) => promote(call, view, ID, options))(call, ID),
    ),
    translation(ClusterService.memberRemove, async (call, { ID }) => {
      const { header, members } = await changing((view) => remove(view, ID, options))(call, ID);
      return { header, members: members.filter((member) => member.ID !== ID) };
    }),
  ];
}

/**
 * Clients replace their endpoints by the URLs in this list. A client that came through a load balancer or a forwarded port may reach
 * none of the servers' URLs, so the asked server also lists the address that the client has used.
 * @param linearizable the list has every acknowledged change, unless the coordinators do not answer
 */
async function listMembers(
  call: EtcdCall,
  linearizable: boolean,
  options: MemberOptions,
): Promise<MemberListResponse> {
  await needUser(call);
  const { node, coordinators } = options;
  const asks = linearizable && node !== undefined && !call.isStalled;
  const newest = asks ? await coordinators.members(waitMs).catch(() => undefined) : undefined;
  const { name, address, hasTls, view: own } = call.server;
  const view = newest ?? own;
  // A server that has just started knows no other one yet. With a list of itself alone, clients would forget the others.
  if (node !== undefined && view === undefined) throw etcdError('noLeader');
  if (nodesOf(view).some(({ id }) => id === node?.id))
    return { header: call.header(0), members: await membersIn(call, view, options) };
  const alone = {
    ID: memberNumberIn(view, name),
    name,
    peerURLs: [urlOf(node?.address ?? address, hasTls)],
    clientURLs: [urlOf(address, hasTls)],
    isLearner: false,
  };
  return { header: call.header(0), members: [alone] };
}

function urlOf(address: string, hasTls = false): string {
  return `${hasTls ? 'https' : 'http'}://${address}`;
}

async function membersIn(
  call: EtcdCall,
  view: View | undefined,
  options: MemberOptions,
): Promise<Member[]> {
  const { node, directory, clock } = options;
  const used = urlOf(call.server.address, call.server.hasTls);
  const servers = nodesOf(view).toSorted((a, b) => (a.id < b.id ? -1 : 1));
  await waitAtMost(clock, call.isStalled ? stalledWaitMs : waitMs, directory.refresh(view));
  const listed = servers.flatMap(({ id }) => directory.urlsOf(id));
  const isListed = listed.includes(used) || listed.includes(used.replace('localhost', '127.0.0.1'));
  const extra = isListed || options.isAdvertised ? [] : [used];
  const announced = etcdMembersOf(view);
  const started = servers.map(({ id, address, learner = false }) => {
    const known = announced.find((each) => each.node === id);
    return {
      ID: memberNumberIn(view, id),
      name: id,
      peerURLs: peerUrlsOf({ address: known?.address || address, urls: known?.urls }, options),
      clientURLs: [...(id === node?.id ? extra : []), ...directory.urlsOf(id)],
      // A replica is no learner: it serves all calls, and etcd's clients would skip it when they sync their endpoints.
      isLearner: known?.learner === false ? false : learner,
    };
  });
  const unstarted = announced.filter((each) => each.node === '');
  return [...started, ...unstarted.map((each) => unstartedMember(each, options))];
}

function unstartedMember(member: Omit<EtcdMember, 'node'>, options: MemberOptions): Member {
  const { id: ID, learner: isLearner } = member;
  return { ID, name: '', peerURLs: peerUrlsOf(member, options), clientURLs: [], isLearner };
}

type PeerUrls = Pick<EtcdMember, 'address' | 'urls'>;

function peerUrlsOf({ address, urls }: PeerUrls, { hasPeerTls }: MemberOptions): string[] {
  return urls?.split(',') ?? [urlOf(address, hasPeerTls)];
}

/** A server has one address for its peers, and its flags choose it in the same way. Installers compare all URLs with the list. */
function announcement(peerURLs: readonly string[], { hasPeerTls }: MemberOptions): PeerUrls {
  if (peerURLs.length === 0 || !peerURLs.every((url) => /^https?:\/\/[^\s/,]+:\d+$/.test(url)))
    throw etcdError('badMemberUrls');
  const address = reachableUrl(peerURLs).replace(/^\w+:\/\//, '');
  const urls = peerURLs.join();
  return urls === urlOf(address, hasPeerTls) ? { address } : { address, urls };
}

async function add(
  view: View,
  { peerURLs, isLearner: learner }: MemberAddRequest,
  options: MemberOptions,
): Promise<{ readonly member: Member }> {
  const { address, urls } = announcement(peerURLs, options);
  const [id, value] = [newNumber(view, address), { address, learner }];
  await change({ id, node: '', urls, change: { $case: 'add', value } }, options);
  return { member: unstartedMember({ id, urls, ...value }, options) };
}

function update(
  view: View,
  { ID, peerURLs }: MemberUpdateRequest,
  options: MemberOptions,
): Promise<object> {
  const { address: value, urls } = announcement(peerURLs, options);
  const node = nodesOf(view).find(({ id }) => memberNumberIn(view, id) === ID)?.id ?? '';
  return change({ id: ID, node, urls, change: { $case: 'address', value } }, options);
}

function promote(call: EtcdCall, view: View, id: string, options: MemberOptions): Promise<object> {
  const known = etcdMembersOf(view).find((each) => each.id === id);
  const node = nodesOf(view).find((each) => memberNumberIn(view, each.id) === id);
  // Unlike in etcd, a repetition succeeds: an installer that has missed the first answer would try until it gives up.
  if (known?.node && !known.learner && !node?.learner) return Promise.resolve({});
  if (!known?.learner && !node?.learner)
    throw etcdError(known || node ? 'notLearner' : 'memberNotFound');
  const request = { id, node: node?.id ?? '', change: { $case: 'promote', value: {} } } as const;
  const { leftMs = changeMs } = call;
  return change(request, options, Math.max(1, leftMs - answerMs));
}

/** As in etcd, a member that is gone is not found. That is said only when its vote is gone, too (S4). */
async function remove(view: View, target: string, options: MemberOptions): Promise<object> {
  if (etcdMembersOf(view).some(({ id, node }) => id === target && node === ''))
    return change({ id: target, node: '', change: { $case: 'withdraw', value: {} } }, options);
  const listed = nodesOf(view).find(({ id }) => memberNumberIn(view, id) === target);
  const removed = removedIn(view).find(({ id, etcdId }) => (etcdId ?? numberOfName(id)) === target);
  const id = (listed ?? removed)?.id;
  if (id) await options.coordinators.removeMember({ id, expectedEpoch: 0 }, changeMs);
  if (listed === undefined) throw etcdError('memberNotFound');
  return {};
}

/** kubeadm and other tools decide by these texts. */
const refusals: Partial<Record<Reason, EtcdErrorName>> = {
  ADDRESS_IN_USE: 'peerUrlExists',
  MEMBER_BEHIND: 'learnerBehind',
};

async function change(
  request: ChangeEtcdMemberRequest,
  { coordinators }: MemberOptions,
  timeoutMs = changeMs,
): Promise<object> {
  await coordinators.changeEtcdMember(request, timeoutMs).catch((thrown: unknown) => {
    const name = refusals[KeychainError.from(thrown).reason];
    throw name === undefined ? thrown : etcdError(name);
  });
  return {};
}
