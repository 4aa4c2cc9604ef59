import type { NodeState, WaitingRead } from '../../../src/chain/protocol/state.js';
import { nameKey } from '../../../src/model/view.js';
import type { PureNode } from '../chain/pure-node.js';
import { entriesOf } from './ghost.js';
import { channelOf, type World } from './world.js';

/** Everything that the future of a world depends on: worlds with equal texts are one state. */
export function textOf({ processes, packets, held, ghost, membership, spent, now }: World): string {
  const { view, pending } = membership;
  return [
    ...[...processes].map(([id, node]) => `${id} ${nodeText(node)} ${timesOf(node.state, now)}`),
    `${view.epoch} ${view.members.map((m) => `${nameKey(m)}${m.state}`).join()}`,
    `${view.minCopies} ${view.eligible?.stores.map(({ id }) => id)}`,
    packets.map((p) => `${channelOf(p)} ${p.text} ${p.incarnation}`).join(),
    [...held].sort().join(),
    ghost.committed.join(),
    [...ghost.refused].join(),
    [...ghost.reads.values()].map((r) => `${r.node}${r.floor}`).join(),
    Math.max(0, ghost.leaseUntil - now),
    [...ghost.keepalives.values()].map((k) => `${Math.max(0, k.until - now)}:${k.floor}`).join(),
    ghost.staged.map(({ position }) => `${position.generation}:${position.index}`).join(),
    pending === undefined ? '' : JSON.stringify(pending),
    [...spent].sort().join(';'),
  ].join('\n');
}

/** Everything but the time. */
function nodeText(node: PureNode): string {
  const { state, alive, feedText } = node;
  const { ledger, waiting, up, down, replica } = state;
  const parts = [
    alive,
    state.self.incarnation,
    state.seen?.epoch,
    state.active?.epoch,
    state.removed,
    entriesOf(node).join(),
    ledger.watermark.index,
    ledger.synced.index,
    state.authority,
    state.authorityAt,
    up && `${up.to.id}${up.to.incarnation}${up.reconciled}${up.syncedThrough.index}`,
    down && `${down.from.id}${down.acked?.index}`,
    feedText,
    state.hellos.map((h) => `${h.from.id}${h.epoch}`).join(),
    [...state.stopped].join(),
    waiting.leases.map((read) => waitText(read, waiting.query?.nonce)).join(),
    waiting.reads.map((each) => `${each.read.key}:${waitText(each, waiting.query?.nonce)}`).join(),
    waiting.query !== undefined,
    waiting.queries.map((q) => `${q.from.id}${q.epoch}`).join(),
    [...waiting.writes.keys()].join(),
    waiting.replicaQueries.map((q) => `${q.from.id}${q.nonce}:${q.through}`).join(),
    node.held.map(({ ticket }) => ticket).join(),
    [replica.isCurrent, replica.isWanted, replica.sent, replica.confirmed, replica.misses].join(),
    replica.queries.map((q) => `${q.nonce}:${q.watermark?.index}`).join(),
    state.sparing.dials,
  ];
  return parts.join(' ');
}

function waitText({ through, firstNonce, askedTail }: WaitingRead<unknown>, nonce = 0): string {
  return `${through}:${askedTail}:${firstNonce <= nonce}`;
}

/** Milliseconds for which promises, read leases and leases are still valid. */
function timesOf(state: NodeState, now: number): string {
  const left = (until: number): number => Math.max(0, Math.round(until - now));
  const given = [...state.given].map(([name, { until }]) => `${name}:${left(until)}`).sort();
  const held = [...state.held].map(([name, until]) => `${name}:${left(until)}`).sort();
  const { ends, stalledMs, lookAt } = state.leaseTimes;
  const leases = Array.from(state.ledger.leases.granted.values(), (lease) => {
    const { end = 0, checkpointAt = 0 } = ends.get(lease) ?? {};
    return [
      lease.checkpointMs,
      left(end + stalledMs),
      left(checkpointAt + stalledMs),
      left(lookAt),
    ];
  });
  return `${given.join()} ${held.join()} ${left(state.bootWaitUntil)} ${leases.join()}`;
}
