import { equalBytes, noBytes } from '../base/bytes.js';
import {
  type EtcdMember,
  type Member,
  MemberState,
  type RemovedMember,
  type View,
  type Witness,
} from '../gen/keychaindb/v1/coordinator.js';

/*
 * The questions about a view, for all roles and the client. No other file compares a member's state with SERVING.
 */

type Chain = Pick<View, 'members'>;

/** One incarnation of a node, not its machine: every start of a node has a new name. */
export interface Name {
  readonly id: string;
  readonly incarnation: number;
}

export type Process = Name & Pick<Member, 'storeId' | 'nonce'>;

export function nameKey(name: Name): string {
  return `${name.id}/${name.incarnation}`;
}

export function sameName(a: Name, b: Name): boolean {
  return a.id === b.id && a.incarnation === b.incarnation;
}

/** Two processes can draw the same incarnation: after a store was lost or reverted, and the clock went back. */
export function isSameStart(member: Member, process: Process): boolean {
  const { storeId, nonce = process.nonce } = member;
  return (
    sameName(member, process) &&
    equalBytes(storeId, process.storeId) &&
    equalBytes(nonce ?? noBytes, process.nonce ?? noBytes)
  );
}

export function isServing(member: Pick<Member, 'state'> | undefined): boolean {
  return member?.state === MemberState.SERVING;
}

/** The tail feeds the member: it is SYNCING or JOINING (R9). */
export function isFed({ state }: Member): boolean {
  return state === MemberState.SYNCING || state === MemberState.JOINING;
}

/** Commits wait for the member, and readers need its promise. */
export function isAwaited(member: Member | undefined): boolean {
  return isServing(member) || member?.state === MemberState.JOINING;
}

/** For a view as it is shown to people: the member serves, or the chain waits for its return (LASTSRV). */
export function holdsPlace(member: Member): boolean {
  return isServing(member) || member.state === MemberState.LASTSRV;
}

/** R32: a spare outside the chain, which follows the committed log. */
export function isReplica({ spare, drained, state }: Member): boolean {
  return spare && !drained && state === MemberState.WAITING;
}

/** V3: the member is entitled to a vote, and counts for the minimum of copies, even while it stands outside the chain. */
export function isFullMember({ spare, surplus }: Pick<Member, 'spare' | 'surplus'>): boolean {
  return !spare || surplus === true;
}

/**
 * S3: what a member is. A full member has a place in the chain unless it is surplus, and its server votes. A replica only
 * stands in. A learner does neither.
 */
export function kindOf(member: Member): 'learner' | 'full' | 'replica' {
  if (member.learner === true) return 'learner';
  return isFullMember(member) ? 'full' : 'replica';
}

/** V4: is the member of a zone that the chain is meant to stay in? */
export function isOfNamedZone({ zones }: View, { zone = '' }: Member): boolean {
  return zones?.names.includes(zone) ?? true;
}

/** A learner stays outside the chain, and so does a spare of another zone (V4). */
export function mayEnter(view: View, member: Member): boolean {
  return !member.spare || (member.learner !== true && isOfNamedZone(view, member));
}

/** The member serves, or is a replica. */
export function answersClients(member: Member): boolean {
  return isServing(member) || isReplica(member);
}

/** The members that etcd's API has announced. */
export function etcdMembersOf(view: View | undefined): readonly EtcdMember[] {
  return view?.etcdMembers?.members ?? noEtcdMembers;
}

const noEtcdMembers: readonly EtcdMember[] = [];

/** Has `MemberAdd` announced a server that is yet to start at this address? */
export function isAnnounced(view: View, address: string): boolean {
  return etcdMembersOf(view).some((each) => each.node === '' && announces(each, address));
}

/** A server advertises any one of its member's peer URLs. */
export function announces(member: Pick<EtcdMember, 'address' | 'urls'>, address: string): boolean {
  return member.address === address || `${member.urls},`.includes(`//${address},`);
}

/** S3: does this learner wait for `MemberPromote`? */
export function awaitsPromotion(view: View | undefined, id: string): boolean {
  const isHeld = etcdMembersOf(view).some(({ node, learner }) => learner && node === id);
  return isHeld && nodesOf(view).some((node) => node.id === id && node.learner === true);
}

export function removedIn(view: View | undefined): readonly RemovedMember[] {
  return view?.removed?.members ?? [];
}

/** S5: must the process with this id and address stay out? */
export function isKeptOut(
  view: View,
  { id, address }: Pick<Member, 'id' | 'address'>,
  removed = removedIn(view),
): boolean {
  const isIt = (each: RemovedMember): boolean =>
    each.id === '' ? each.address === address : each.id === id;
  return removed.some(isIt) && !isAnnounced(view, address);
}

/** The SERVING members, head to tail. */
export function servingOf(view: Chain | undefined): readonly Member[] {
  return view?.members.filter(isServing) ?? [];
}

export function headOf(view: Chain | undefined): Member | undefined {
  return view?.members.find(isServing);
}

export function tailOf(view: Chain | undefined): Member | undefined {
  return view?.members.findLast(isServing);
}

/** At most one (R9). */
export function fedOf(view: Chain): Member | undefined {
  return view.members.find(isFed);
}

export function joiningOf(view: Chain): Member | undefined {
  return view.members.find((m) => m.state === MemberState.JOINING);
}

/** Every process that the view names. While a node restarts, these are two of its incarnations. */
export function everyoneIn(view: Pick<View, 'members' | 'others'>): readonly Member[] {
  return [...view.members, ...view.others];
}

/** The processes of the nodes, and the witness. */
export function listedIn(view: View): readonly (Member | Witness)[] {
  return [...everyoneIn(view), ...(view.witness ? [view.witness] : [])];
}

/** The newest process of each node. */
export function nodesOf(view: View | undefined): readonly Member[] {
  return [...new Map((view ? everyoneIn(view) : []).map((node) => [node.id, node])).values()];
}

export function memberOf(view: Chain, name: Name): Member | undefined {
  for (const member of view.members) if (sameName(member, name)) return member;
  return undefined;
}

/** This process among the members or the others. */
export function processIn(view: View | undefined, name: Name): Member | undefined {
  return view && everyoneIn(view).find((member) => sameName(member, name));
}

export function servesIn(view: Chain, name: Name): boolean {
  return isServing(memberOf(view, name));
}

/** Does this process count for commits and promises? */
export function countsIn(view: Chain, name: Name): boolean {
  return isAwaited(memberOf(view, name));
}

export function isHead(view: Chain, name: Name): boolean {
  const head = headOf(view);
  return head !== undefined && sameName(head, name);
}

export function isTail(view: Chain, name: Name): boolean {
  const tail = tailOf(view);
  return tail !== undefined && sameName(tail, name);
}

export type Role = 'only' | 'head' | 'middle' | 'tail' | 'joining' | 'replica' | '';

export function roleOf(member: Member, { members }: Chain): Role {
  if (isReplica(member)) return 'replica';
  const chain = members.filter(holdsPlace);
  const at = chain.indexOf(member);
  if (at < 0) return isFed(member) ? 'joining' : '';
  if (chain.length === 1) return 'only';
  if (at === 0) return 'head';
  return at === chain.length - 1 ? 'tail' : 'middle';
}

/** C2: do fewer members serve than a write needs? A chain that has not begun is not short. */
export function isShort(view: View | undefined): boolean {
  if (view?.minCopies === undefined || view.members.length === 0) return false;
  let serving = 0;
  for (const member of view.members) if (isServing(member)) serving += 1;
  return serving < view.minCopies;
}

/** Tells a client why a short view does not serve it. */
export function whyShort(view: View): string {
  const ids = servingOf(view).map(({ id }) => id);
  return `the chain needs ${view.minCopies} copies of the data and has ${ids.length} (${ids.join(', ')}): it goes on when another member has caught up; see \`keychaindb status\``;
}

/** C4: does this store have every committed entry, although it does not serve? */
export function isEligible({ eligible }: View, { storeId }: Pick<Member, 'storeId'>): boolean {
  return eligible?.stores.some((store) => equalBytes(store.storeId, storeId)) === true;
}

/** R10, C4: may the chain go on from this store alone, if the store is intact? */
export function isSurvivor(view: View, node: Pick<Member, 'storeId'>): boolean {
  const hasServed = servingOf(view).some(({ storeId }) => equalBytes(storeId, node.storeId));
  return hasServed || isEligible(view, node);
}

/** R10, C4: may this waiting node become the only SERVING member? */
export function mayReinstate(view: View, node: Member): boolean {
  return isSurvivor(view, node) || (view.eligible?.isNewChain === true && !node.spare);
}

/**
 * R32: the waiting nodes that follow the committed log. A node follows nobody while its former incarnation is in the chain: its store may
 * have to go on alone (R10), so it must keep its staged entries.
 */
export function followersOf(view: View): readonly Member[] {
  const follows = (m: Member): boolean =>
    m.state === MemberState.WAITING && (!m.drained || isShort(view));
  return view.others.filter((m) => follows(m) && !view.members.some(({ id }) => id === m.id));
}

/** The followers that are read replicas. */
export function sparesOf(view: View): readonly Member[] {
  return followersOf(view).filter(isReplica);
}

/** The beginning of the note of a member that can't read the chain's records. */
export const olderProgram = 'its program is older than records of the chain';
