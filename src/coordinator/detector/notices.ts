import { equalBytes, toHex } from '../../base/bytes.js';
import { commandLine } from '../../base/shell-command.js';
import {
  type Member,
  MemberState,
  type NodeHeartbeat,
} from '../../gen/keychaindb/v1/coordinator.js';
import { whyFull, wrongMember } from '../registry/member-name.js';
import { highestIncarnation, type RegistryState } from '../registry/registry-state.js';
import type { Known } from './inputs.js';

/* What a coordinator answers to a node that it does not take in. */

export function isMember({ view }: RegistryState, id: string): boolean {
  return all(view).some((m) => m.id === id);
}

/** Was this process registered, and has it lost its place for ever? It may not know, if it has missed the views. */
export function isGone(
  registry: RegistryState,
  { id, incarnation, storeId }: NodeHeartbeat,
): boolean {
  const { view } = registry;
  if (incarnation > highestIncarnation(registry, id)) return false;
  // After a store was lost, the node's new store may have got the same incarnation from its clock.
  const isIt = (m: Member): boolean =>
    m.id === id && m.incarnation === incarnation && equalBytes(m.storeId, storeId);
  const waits = view.others.some((m) => isIt(m) && m.state === MemberState.WAITING);
  return !view.members.some(isIt) && !waits;
}

export function isOfOtherCluster(
  { clusterId: own }: RegistryState,
  { clusterId }: NodeHeartbeat,
): boolean {
  return clusterId.byteLength > 0 && own.byteLength > 0 && !equalBytes(clusterId, own);
}

/** Why a node with an invalid id or address is ignored; '' for a member that an earlier version has let in with both. */
export function whyUnnamed({ view }: RegistryState, { id, address }: NodeHeartbeat): string {
  if (all(view).some((m) => m.id === id && m.address === address)) return '';
  const wrong = wrongMember(id, address);
  return wrong === undefined ? '' : `this node is not admitted: ${wrong.message}`;
}

export function noticeFor(known: Known, beat: NodeHeartbeat): string {
  const { registry, isInformed } = known;
  const { id, address, clusterId } = beat;
  // This coordinator has just started and doesn't know yet which entries are committed.
  if (registry.clusterId.byteLength === 0 || !isInformed) return '';
  if (isOfOtherCluster(registry, beat)) {
    return `${id}'s data directory belongs to cluster ${toHex(clusterId)}, these coordinators to ${toHex(registry.clusterId)}: use another --data-dir`;
  }
  if (isMember(registry, id)) {
    const user = all(registry.view).find((m) => m.address === address && m.id !== id);
    if (user === undefined) return whyNoSpare(known, beat);
    return `${address} is the address of member ${user.id}: start ${id} with another --listen`;
  }
  const wasRemoved = registry.incarnations.has(id);
  const full = whyFull(registry.view);
  if (full !== '') return `${id} is not admitted: ${full}`;
  if (beat.join && !wasRemoved) return '';
  return `${id} is not a member of the chain: ${commandLine(['chain', 'add'], [id, address])}`;
}

function whyNoSpare(
  { registry: { view }, coordinators }: Known,
  { id, address, spare }: NodeHeartbeat,
): string {
  if (spare !== true || all(view).some((m) => m.id === id && m.spare)) return '';
  // A spare must not keep the vote of its server.
  const remedy = coordinators.some((coordinator) => coordinator.address === address)
    ? `${commandLine(['member', 'remove'], [id])}, then join under a new --id, with an empty --data-dir`
    : `${commandLine(['chain', 'remove'], [id])}, then ${commandLine(['chain', 'add', '--spare'], [id, address])}`;
  return `${id} stays a full member in spite of --spare; to change that: ${remedy}`;
}

function all({ members, others }: RegistryState['view']): readonly Member[] {
  return [...members, ...others];
}
