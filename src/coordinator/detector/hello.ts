import { KeychainError } from '../../base/errors.js';
import { recordLevelOfMemberIds } from '../../base/record-level.js';
import type { AdmitServer, HelloRequest } from '../../gen/keychaindb/v1/coordinator.js';
import type { GroupMember, RaftGroup } from '../../gen/keychaindb/v1/log.js';
import {
  addCommand,
  hasMemberIds,
  nameOf,
  retiredIds,
  serverNamed,
  voteOf,
} from '../../model/servers.js';
import { isAnnounced, listedIn, nodesOf } from '../../model/view.js';
import { admitServer, isExpectedAt } from '../registry/admit-server.js';
import type { RegistryDecision } from '../registry/decision.js';
import type { Facts } from './facts.js';
import { isFreshRestore } from './founders.js';
import { hasJustStarted } from './state.js';

/* S6: what a coordinator answers to a server that the table may lack. The registry has the rules; this adds who is heard. Pure. */

export type HelloVerdict =
  | { readonly type: 'placed' | 'retired' }
  | {
      readonly type: 'admit';
      readonly command: AdmitServer;
      /** The coordinator that loses its place. It must not answer. */
      readonly replaced: GroupMember | undefined;
      /** The address must accept a connection first. */
      readonly needsProbe: boolean;
    };

/**
 * Throws the refusal.
 * @param group as it is committed
 * @param placed K3: host:port at which a server may join a closed cluster
 */
export function judgeHello(
  facts: Facts,
  group: RaftGroup,
  hello: HelloRequest,
  placed: ReadonlySet<string> | undefined,
): HelloVerdict {
  const { view } = facts;
  const { memberId, name, address, hasData } = hello;
  if (view.clusterId.byteLength === 0 || (isFreshRestore(view) && view.ofServers !== true))
    throw new KeychainError('NO_LEADER', 'the cluster is being founded');
  const isInGroup = group.members.some(({ id }) => id === memberId);
  if (retiredIds(view).has(memberId) || group.removed.includes(memberId)) {
    // The group may need this vote to commit its removal.
    if (isInGroup) throw new KeychainError('CHANGE_PENDING', `${name} is retired, and still votes`);
    const next = decided(facts, { ...hello, memberId: `${memberId}-next`, formerId: memberId }, '');
    if (next.reason === 'MEMBER_REMOVED') throw new KeychainError(next.reason, next.message);
    return { type: 'retired' };
  }
  const replaced = isInGroup ? undefined : voteOf(view, group, name);
  const vote = isInGroup ? memberId : (replaced?.id ?? '');
  const { reason, message, events } = decided(facts, hello, vote);
  if (reason !== '') throw new KeychainError(reason, message);
  // A witness has no heartbeats that could tell a new address or zone.
  const isInPlace = view.witness?.address === address && view.witness.zone === hello.witness?.zone;
  const isListed =
    listedIn(view).some((m) => m.id === name) && (hello.witness === undefined || isInPlace);
  // An upgraded server that keeps its place changes no member, so it does not hasten the next record level.
  const isUpgraded = view.ofServers === true && isListed && (isInGroup || (hasData && !replaced));
  if (events.length === 0 || (isUpgraded && !hasMemberIds(view))) return { type: 'placed' };
  const known = nameOf(view, memberId);
  if (known === undefined && !isInGroup && placed?.has(address) === false) {
    const why = `the cluster is closed. A new server needs \`${addCommand(hello)}\`, as root`;
    throw new KeychainError('MEMBER_NOT_FOUND', why);
  }
  const replaces = known === undefined && !!(replaced ?? serverNamed(view, name)?.memberId);
  const hasRun = nodesOf(view).some(({ id, incarnation }) => id === name && incarnation > 0);
  const takesOver = replaces || (known === undefined && !isInGroup && !hasData && hasRun);
  if (known !== name) checkSilent(facts, hello, known ?? name, takesOver);
  const isVouchedFor = hasData || isExpectedAt(view, hello) || isAnnounced(view, address);
  // A former machine may advertise the name in DNS that is now its successor's.
  const needsProbe = !isInGroup && (!isVouchedFor || (replaces && hello.formerId !== ''));
  const command = { hello, vote, expectedEpoch: view.epoch };
  return { type: 'admit', command, replaced: replaces ? replaced : undefined, needsProbe };
}

/** What the registry would decide at a level with member ids. */
function decided({ registry, view }: Facts, hello: HelloRequest, vote: string): RegistryDecision {
  const records = Math.max(view.records, recordLevelOfMemberIds);
  const state = { ...registry, view: { ...view, records } };
  return admitServer(state, { hello, vote, expectedEpoch: view.epoch });
}

/** No other process may run under the name that the server takes, or gives up. @param replaces it takes the place of another directory */
function checkSilent(facts: Facts, hello: HelloRequest, name: string, replaces: boolean): void {
  const { state, timing, now, serving, isServed } = facts;
  const heard = state.heard.get(name);
  const isItself = name === hello.name && heard?.beat.memberId === hello.memberId;
  if (heard !== undefined && now - heard.at < timing.detectionMs && !isItself)
    throw stillRuns(name, heard.beat.address);
  if (!replaces) return;
  if (hasJustStarted(state, timing, now))
    throw new KeychainError('NO_LEADER', 'the coordinator has not heard who lives');
  // R10: the missing disk may hold the only copy of the newest writes.
  if (hello.hasData || serving.length === 0 || isServed) return;
  const ids = serving.map(({ id }) => id).join(', ');
  const why = `no member with the newest data is heard (${ids}): start one of them with its data directory. Is the disk of ${name} mounted?`;
  throw new KeychainError('LAST_SERVING', why);
}

export function stillRuns(name: string, address: string): KeychainError {
  const why = `another process runs as ${name} at ${address}: stop it, or choose another --id`;
  return new KeychainError('MEMBER_EXISTS', why);
}
