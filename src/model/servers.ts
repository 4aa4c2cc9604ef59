import { recordLevelOfMemberIds } from '../base/record-level.js';
import { commandLine } from '../base/shell-command.js';
import type { RetiredServer, ServerEntry, View } from '../gen/keychaindb/v1/coordinator.js';
import type { GroupMember, RaftGroup } from '../gen/keychaindb/v1/log.js';
import { kindOf, listedIn, nodesOf, removedIn } from './view.js';

/* S6: the questions about the table of servers, which says which member of the Raft group belongs to which name of the view. */

/** S3: full members and the witness together. They all vote, so the votes and the minimum of copies count the same servers. */
export const votersMax = 7;

export function hasMemberIds({ records }: Pick<View, 'records'>): boolean {
  return records >= recordLevelOfMemberIds;
}

export function serversOf(view: View | undefined): readonly ServerEntry[] {
  return view?.servers?.current ?? [];
}

export function retiredIn(view: View | undefined): readonly RetiredServer[] {
  return view?.servers?.retired ?? [];
}

export function serverNamed(view: View | undefined, name: string): ServerEntry | undefined {
  return serversOf(view).find((server) => server.name === name);
}

/** Undefined if the table lacks the member id. */
export function nameOf(view: View | undefined, memberId: string): string | undefined {
  return serversOf(view).find((server) => server.memberId === memberId)?.name;
}

/** The member ids that the group must lose. A removal below record level 6 has noted its own. */
export function retiredIds(view: View): ReadonlySet<string> {
  const noted = removedIn(view).flatMap(({ coordinator }) => coordinator ?? []);
  return new Set([...noted, ...retiredIn(view).map(({ memberId }) => memberId)]);
}

/** The member ids of the servers of these kinds. The witness has no kind. */
export function memberIdsOf(
  view: View | undefined,
  ...kinds: readonly ReturnType<typeof kindOf>[]
): ReadonlySet<string> {
  const names = new Set(nodesOf(view).flatMap((m) => (kinds.includes(kindOf(m)) ? m.id : [])));
  return new Set(
    serversOf(view).flatMap(({ name, memberId }) => (names.has(name) ? memberId : [])),
  );
}

/** host:port of the coordinators that get heartbeats: all but those of replicas. A learner is among them, since it may soon lead. */
export function coordinatorAddresses(view: View | undefined, group: RaftGroup): readonly string[] {
  const replicas = memberIdsOf(view, 'replica');
  return group.members.flatMap(({ id, address, learner }) =>
    learner && replicas.has(id) ? [] : address,
  );
}

/** The coordinator of a server. Until an upgraded server has said hello, only its address shows which one that is. */
export function voteOf(view: View, { members }: RaftGroup, name: string): GroupMember | undefined {
  const memberId = serverNamed(view, name)?.memberId;
  if (memberId) return members.find(({ id }) => id === memberId);
  const address = listedIn(view).findLast(({ id }) => id === name)?.address;
  return members.find((m) => m.address === address && nameOf(view, m.id) === undefined);
}

/** Would one more full member be too many? Learners keep their claim to a vote. */
export function hasAllVoters(view: View): boolean {
  const members = nodesOf(view).filter((m) => kindOf(m) !== 'replica');
  return members.length + Number(view.witness !== undefined) >= votersMax;
}

/**
 * The id of a data directory that joins a running cluster. A founder's id is its name. The certificate of a server covers all ids of
 * this form (`mayActAs`), and nothing else reads the name in an id.
 */
export function newMemberId(name: string, random: Uint8Array): string {
  return `${name}-${Buffer.from(random).readUIntBE(0, 5)}`;
}

/** A server or node as it asks for a place. */
export interface Applicant {
  readonly name: string;
  /** host:port at which the others reach it. */
  readonly address: string;
  readonly spare?: boolean | undefined;
}

export function addCommand({ name, address, spare }: Applicant): string {
  return commandLine(['member', 'add', ...(spare ? ['--spare'] : [])], [name, address]);
}

/** S5: what a removed server says to its log, to health checks and to clients. */
export function removalNotice(server: Applicant): string {
  return `it was removed from the cluster, and stays out. Stop it, or let it join again with \`${addCommand(server)}\``;
}
