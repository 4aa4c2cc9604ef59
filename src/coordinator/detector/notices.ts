import { equalBytes, toHex } from '../../base/bytes.js';
import { commandLine } from '../../base/shell-command.js';
import type { Timing } from '../../base/timing.js';
import {
  type Member,
  MemberState,
  type NodeHeartbeat,
} from '../../gen/keychaindb/v1/coordinator.js';
import { addCommand, serverNamed } from '../../model/servers.js';
import { everyoneIn, isKeptOut, isSameStart, isServing, kindOf } from '../../model/view.js';
import { whyFull, wrongMember } from '../registry/member-name.js';
import { removedMembers } from '../registry/membership.js';
import { highestIncarnation, type RegistryState } from '../registry/registry-state.js';
import type { DetectorState, Known } from './state.js';

/* What a coordinator answers to a node that it does not take in. */

export function isMember({ view }: RegistryState, id: string): boolean {
  return everyoneIn(view).some((m) => m.id === id);
}

/** S6: does the heartbeat come from another directory than the table has for its name? Its server learns why from its `Hello`. */
export function isOfOtherDirectory({ view }: RegistryState, beat: NodeHeartbeat): boolean {
  const server = serverNamed(view, beat.id);
  if (server !== undefined) return server.memberId !== (beat.memberId ?? '');
  return beat.memberId !== undefined && !everyoneIn(view).some((m) => m.id === beat.id);
}

/** Was this process registered, and has it lost its place for ever? It may not know, if it has missed the views. */
export function isGone(registry: RegistryState, beat: NodeHeartbeat): boolean {
  const { view } = registry;
  if (beat.incarnation > highestIncarnation(registry, beat.id)) return false;
  const isIt = (m: Member): boolean => isSameStart(m, beat);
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
  if (everyoneIn(view).some((m) => m.id === id && m.address === address)) return '';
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
    const user = everyoneIn(registry.view).find((m) => m.address === address && m.id !== id);
    const isThere = everyoneIn(registry.view).some((m) => m.address === address && m.id === id);
    if (user === undefined || isThere) return whyNoSpare(registry, beat);
    return `${address} is the address of member ${user.id}: start ${id} with another --listen, unless ${user.id} has moved`;
  }
  const wasRemoved = isKeptOut(registry.view, beat, removedMembers(registry));
  const full = whyFull(registry.view);
  if (full !== '') return `${id} is not admitted: ${full}`;
  if (mayJoin(known, beat) && !wasRemoved) return '';
  return `${id} is not a member of the chain: ${addCommand({ name: id, address, spare: beat.spare })}`;
}

/** K3: the cluster key alone admits nobody. A copy of a member's disk has it, too. */
export function mayJoin({ placed }: Known, { join, address }: NodeHeartbeat): boolean {
  return join && (placed?.has(address) ?? true);
}

function whyNoSpare({ view }: RegistryState, { id, address, spare }: NodeHeartbeat): string {
  if (spare !== true || everyoneIn(view).some((m) => m.id === id && kindOf(m) === 'replica'))
    return '';
  const remedy = `${commandLine(['member', 'remove'], [id])}, then ${addCommand({ name: id, address, spare })}`;
  return `${id} stays a full member in spite of --spare; to change that: ${remedy}`;
}

/**
 * Why this process is ignored: another living process has its name; '' if the name is free. A name is free after a silence of
 * T. It is free sooner when the first process has ended its stream: after three heartbeat intervals for a process at the same
 * address, as a port has one owner, or when the old address refuses connections. `registered`: the member of this name.
 */
export function whyNameTaken(
  state: DetectorState,
  beat: NodeHeartbeat,
  registered: Member | undefined,
  patientTiming: () => Timing,
  now: number,
): string {
  const { id, incarnation, address, storeId } = beat;
  if (incarnation === registered?.incarnation && equalBytes(storeId, registered.storeId)) return '';
  const timing = patientTiming();
  const holder = state.heard.get(id);
  // The chain waits for this member, which is back at its address: a copy that took the name meanwhile does not keep it.
  const isAwaited = isServing(registered) && registered?.address === address;
  if (isAwaited && holder?.beat.incarnation !== registered.incarnation) return '';
  if (holder === undefined) {
    // This coordinator has just started, and the registered process may not have come yet.
    const isEarly = now - state.startedAt < timing.detectionMs;
    const isElsewhere = (registered?.incarnation ?? 0) > 0 && registered?.address !== address;
    return isEarly && isElsewhere ? taken(id, registered?.address ?? '', '') : '';
  }
  if (holder.beat.process === beat.process || now - holder.at >= timing.detectionMs) return '';
  const { probes } = state;
  const isQuiet = now - holder.at >= 3 * timing.heartbeatMs;
  const isFree =
    probes.hasEnded(holder.beat) &&
    ((holder.beat.address === address && isQuiet) ||
      probes.goneSince(holder.beat, timing.heartbeatMs) <= now);
  if (isFree) return '';
  const isCopy = equalBytes(holder.beat.storeId, storeId);
  return taken(id, holder.beat.address, isCopy ? 'a copy of this store' : 'another store');
}

/**
 * A refused process speaks from the address of the process that holds its name. The holder may have died with its machine, so a
 * connection to this address no longer shows that the holder lives (R10).
 */
export function doubtHolder(
  { heard, probes }: DetectorState,
  { id, address }: NodeHeartbeat,
): void {
  const holder = heard.get(id)?.beat;
  if (holder?.address === address) probes.ended(holder);
}

function taken(id: string, address: string, store: string): string {
  return `${id} runs at ${address}${store === '' ? '' : ` with ${store}`}: choose another --id`;
}
