import { commandLine } from '../../base/shell-command.js';
import type { AdmitServer, HelloRequest, View } from '../../gen/keychaindb/v1/coordinator.js';
import {
  addCommand,
  hasAllVoters,
  nameOf,
  removalNotice,
  retiredIn,
  serverNamed,
  votersMax,
} from '../../model/servers.js';
import { etcdMembersOf, isAnnounced, isKeptOut, listedIn, nodesOf } from '../../model/view.js';
import { changed, isSo, type RegistryDecision, refused, stale } from './decision.js';
import { isChainFull, whyFull } from './member-name.js';
import { addMember, addWitness, withoutRemoval } from './membership.js';
import type { RegistryState } from './registry-state.js';
import { withRetired, withServer } from './server-table.js';

/*
 * S6: a member is a data directory, and its name is a label. A known member id keeps its place under any name. An unknown one is a new
 * member, or replaces the member of its name.
 */

export function admitServer(state: RegistryState, command: AdmitServer): RegistryDecision {
  const { hello, expectedEpoch, vote } = command;
  if (hello === undefined) return refused('BAD_REQUEST', 'the command names no server');
  if (expectedEpoch !== state.view.epoch) return stale(state, expectedEpoch);
  const { memberId, name } = hello;
  const known = nameOf(state.view, memberId);
  if (known !== undefined && known !== name) return rename(state, known, name);
  const refusal = whyNotInRole(state.view, hello);
  if (known !== undefined) return refusal ?? place(state, hello, true);
  const isVoter = vote === memberId;
  let view = withServer({ ...state.view, ofServers: true }, name, memberId);
  const former = serverNamed(state.view, name)?.memberId || (isVoter ? '' : vote);
  if (former !== '') view = withRetired(view, { name, memberId: former, address: '' });
  const decision =
    whyNotAdmitted(state.view, hello) ?? refusal ?? place({ ...state, view }, hello, isVoter);
  return decision === isSo ? changed({ ...state, view }, {}) : decision;
}

/** Has an operator, or the server itself, given this address to this name? */
export function isExpectedAt(view: View, { name, address }: HelloRequest): boolean {
  return (
    listedIn(view).some((m) => m.id === name && m.address === address) ||
    etcdMembersOf(view).some((m) => m.node === name && m.address === address)
  );
}

function removal(name: string): string {
  return `\`${commandLine(['member', 'remove'], [name])}\``;
}

/** S5. A machine that was removed or replaced must not take the place of its successor, whenever that one is silent. */
function whyNotAdmitted(view: View, hello: HelloRequest): RegistryDecision | undefined {
  const { name, address, formerId, onlyReplaces } = hello;
  if (isExpectedAt(view, hello)) return undefined;
  if (onlyReplaces) return refused('MEMBER_NOT_FOUND', `the cluster has no ${name} at ${address}`);
  const holder = listedIn(view).findLast(({ id }) => id === name);
  if (holder === undefined) {
    const former = retiredIn(view).find(({ memberId }) => memberId === formerId && formerId !== '');
    const isOut = [name, former?.name ?? name].some((id) => isKeptOut(view, { id, address }));
    return isOut ? refused('MEMBER_REMOVED', removalNotice(hello)) : undefined;
  }
  if (isAnnounced(view, address)) {
    const why = `it was added as a new member, but the member at ${holder.address} has the name ${name}: choose another name, or ${removal(name)}`;
    return refused('MEMBER_EXISTS', why);
  }
  const wasHere = retiredIn(view).some((each) => each.name === name && each.address === address);
  if (formerId === '' && !wasHere) return undefined;
  const why = `it was removed or replaced, and stays out: ${name} is at ${holder.address} now. Stop it, or if that server is lost, run ${removal(name)} and \`${addCommand(hello)}\``;
  return refused('MEMBER_REMOVED', why);
}

/** V1: a witness never replaces a server with data, nor such a server a witness. */
function whyNotInRole(view: View, { name, witness }: HelloRequest): RegistryDecision | undefined {
  if (witness !== undefined || view.witness?.id !== name) return undefined;
  const why = `${name} is the witness of the cluster: start it with --witness, or first ${removal(name)}`;
  return refused('MEMBER_EXISTS', why);
}

/** S3: lists a new name. The address of a listed node follows its heartbeats. */
function place(state: RegistryState, hello: HelloRequest, isVoter: boolean): RegistryDecision {
  const { view } = state;
  const { name: id, address, witness } = hello;
  const isListed = listedIn(view).some((m) => m.id === id);
  if (witness !== undefined) {
    const why = `a witness only votes, and all ${votersMax} votes are taken: remove a server first, or do without a witness`;
    if (!isListed && hasAllVoters(view)) return refused('BAD_REQUEST', why);
    return addWitness(state, { ...witness, id, address });
  }
  if (isListed) return isSo;
  if (whyFull(view) !== '') return refused('BAD_REQUEST', whyFull(view));
  const holder = nodesOf(view).find((m) => m.address === address);
  if (holder !== undefined) {
    const why = `${address} is the address of ${holder.id}: start that server at its new address, or ${removal(holder.id)}`;
    return refused('ADDRESS_IN_USE', why);
  }
  const spare = !isVoter && (hello.spare || (isChainFull(view) && !isAnnounced(view, address)));
  return addMember(state, { id, address, spare, learner: !isVoter, expectedEpoch: 0 });
}

/**
 * A process under the former name may still stand in the chain. It has ended, since its directory runs under the new name. Its entry
 * keeps its place and its store, so the chain treats the next heartbeat as a restart.
 */
function rename(state: RegistryState, from: string, to: string): RegistryDecision {
  const { view: before, progress } = state;
  if (listedIn(before).some(({ id }) => id === to))
    return refused('MEMBER_EXISTS', `another member has the name ${to}: start it as ${from} again`);
  const named = (name: string): string => (name === from ? to : name);
  const renamed = <Listed extends { readonly id: string }>(each: Listed): Listed =>
    each.id === from ? { ...each, id: to } : each;
  const { members, others, witness, eligible, etcdMembers, servers } = before;
  const view: View = {
    ...before,
    ...withoutRemoval(before, to),
    members: members.map(renamed),
    others: others.map(renamed),
    witness: witness && renamed(witness),
    eligible: eligible && { ...eligible, stores: eligible.stores.map(renamed) },
    etcdMembers: etcdMembers && {
      members: etcdMembers.members.map((each) => ({ ...each, node: named(each.node) })),
    },
    servers: servers && {
      ...servers,
      current: servers.current.map((each) => ({ ...each, name: named(each.name) })),
    },
  };
  const stay = [...progress.served].filter(([name]) => name !== to);
  const served = new Map(stay.map(([name, epoch]) => [named(name), epoch]));
  const decision = changed({ ...state, view }, {});
  const events = decision.events.map((event) => ({ ...event, progress: { ...progress, served } }));
  return { ...decision, events };
}
