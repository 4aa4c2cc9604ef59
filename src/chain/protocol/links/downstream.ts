import { assert } from '../../../base/assert.js';
import type { FollowDown, FollowUp } from '../../../gen/keychaindb/v1/chain.js';
import type { EntryId } from '../../../gen/keychaindb/v1/log.js';
import { origin } from '../../../log/event-log.js';
import { isHead, isTail, sameName, servesIn } from '../../../model/view.js';
import { holds } from '../../ledger/epoch-ranges.js';
import { feedFrom } from '../compaction/retention.js';
import { isSuspect } from '../divergence/disputes.js';
import { dropSpares } from '../divergence/give-up.js';
import type { NodeState, ParkedHello } from '../state.js';
import { headerTo, isForMe, type Turn } from '../turn.js';
import { successorOf, syncsFrom } from '../views.js';
import { commitThroughKnown, commitWhatMay, syncedThrough } from '../writes/write.js';

/*
 * The link from the successor: the successor dials this node, and the log is fed to it from the last common entry on
 * (R6, R7). Spares are fed in the same way (R32). The other end of a link is in upstream.ts.
 */

/** May this node feed its successor? Only while it is active and reconciled with its own predecessor in this epoch (R7). */
function hasToken(state: NodeState): boolean {
  const { active } = state;
  if (active === undefined || state.removed) return false;
  return isHead(active, state.self) || state.up?.reconciled === true;
}

export function onSuccessorSaid(turn: Turn, link: number, message: FollowUp, now: number): void {
  const { state } = turn;
  const { header } = message;
  if (!isForMe(state, header) || state.removed) {
    turn.effect({ type: 'hangUpFollower', link, why: 'not for this incarnation or lineage' });
    return;
  }
  switch (message.message?.$case) {
    case 'hello':
      park(turn, {
        link,
        dial: message.dial,
        epoch: header.epoch,
        from: header.from,
        ends: message.message.value.ends,
        isSpare: message.message.value.spare === true,
        transferred: message.message.value.transferred,
        at: now,
      });
      reconcileFollowers(turn);
      return;
    case 'ack': {
      const { down, active } = state;
      const isSpare = state.spares.get(link)?.dial === message.dial;
      const isOfEpoch =
        active !== undefined &&
        (header.epoch === active.epoch || syncsFrom(active, header.from, state.self));
      const isSuccessor = down?.link === link && down.dial === message.dial && isOfEpoch;
      if (!isSpare && !isSuccessor) return;
      const { synced, watermark, snapshotChunks } = message.message.value;
      if (snapshotChunks > 0) {
        if (isSuccessor) turn.emit({ type: 'DownHeard', now });
        turn.effect({ type: 'snapshotAcked', link, chunks: snapshotChunks });
        return;
      }
      if (!isInLog(state, synced ?? origin) || !isInLog(state, watermark ?? origin)) {
        const why = 'it acknowledges entries that it was never sent';
        turn.effect({ type: 'hangUpFollower', link, why });
        return;
      }
      if (isSpare) turn.emit({ type: 'SpareAcked', link, synced: synced ?? origin });
      else onAck(turn, synced ?? origin, watermark ?? origin, now);
      return;
    }
    default:
      turn.effect({ type: 'hangUpFollower', link, why: 'a message without content' });
  }
}

function isInLog({ ledger }: NodeState, id: EntryId): boolean {
  return holds(ledger.epochRanges, id);
}

function onAck(turn: Turn, synced: EntryId, watermark: EntryId, now: number): void {
  const { state } = turn;
  turn.emit({ type: 'DownAcked', synced, now });
  const { active } = state;
  if (active === undefined) return;
  if (isTail(active, state.self)) {
    commitWhatMay(turn, now);
    turn.effect({ type: 'beat' });
  } else {
    commitThroughKnown(turn, watermark, now);
  }
}

/** Keeps a hello until this node can answer it; a newer hello of the same node replaces the older one. */
function park(turn: Turn, hello: ParkedHello): void {
  const { hellos } = turn.state;
  const older = hellos.findIndex((h) => h.from.id === hello.from.id);
  if (older >= 0) {
    const [gone] = hellos.splice(older, 1);
    if (gone !== undefined && gone.link !== hello.link) {
      turn.effect({ type: 'hangUpFollower', link: gone.link, why: 'a newer hello came' });
    }
  }
  hellos.push(hello);
  turn.effect({ type: 'keepWaiting', link: hello.link, message: messageTo(turn.state, hello) });
}

/** Drops hellos of older epochs: their senders dial again. */
export function closeHellos(turn: Turn): void {
  const { hellos, active } = turn.state;
  const epoch = active?.epoch ?? 0;
  for (const hello of hellos.filter((h) => h.epoch < epoch && !h.isSpare)) {
    hellos.splice(hellos.indexOf(hello), 1);
    turn.effect({ type: 'hangUpFollower', link: hello.link, why: 'an older epoch' });
  }
}

/** Answers the successor's hello of this epoch once this node has the token. */
export function reconcileFollowers(turn: Turn): void {
  const { state } = turn;
  const { active, hellos } = state;
  if (hellos.length === 0 || active === undefined || !hasToken(state)) return;
  for (const hello of [...hellos]) {
    if (hello.isSpare || hello.epoch > active.epoch) continue;
    hellos.splice(hellos.indexOf(hello), 1);
    const successor = successorOf(active, state.self);
    if (hello.epoch < active.epoch || !successor || !sameName(successor, hello.from)) {
      turn.effect({ type: 'hangUpFollower', link: hello.link, why: 'not my successor' });
      continue;
    }
    feed(turn, hello);
  }
}

/** Answers a hello. */
export function feed(turn: Turn, hello: ParkedHello): void {
  const { state } = turn;
  if (hello.isSpare) dropSpares(turn, ({ id }) => id === hello.from.id, 'the spare dialed again');
  else if (state.down !== undefined && state.down.link !== hello.link) {
    const why = 'the successor dialed again';
    turn.effect({ type: 'hangUpFollower', link: state.down.link, why });
  }
  const { after, isSnapshot } = startOfFeed(state, hello);
  const { link, dial, from, transferred } = hello;
  assert(
    !isSnapshot || state.active === undefined || !servesIn(state.active, from),
    'what a serving member lacks is in the log',
    { ends: hello.ends, start: state.kept.start.id },
  );
  turn.emit(
    hello.isSpare
      ? { type: 'SpareReconciled', link, dial, from, after, isTransfer: isSnapshot }
      : { type: 'DownReconciled', link, dial, from, after },
  );
  const first = { ...downMessage(state, link), ...(isSuspect(state) && { damaged: true }) };
  turn.effect(
    isSnapshot
      ? { type: 'feedSnapshot', link, dial, first, transferred }
      : { type: 'feed', link, dial, common: after, first: { ...first, common: after } },
  );
}

/** A follower outside the chain keeps only the staged entries that are committed here: this node may yet cut the others. */
export function startOfFeed(
  state: NodeState,
  { ends, isSpare }: ParkedHello,
): ReturnType<typeof feedFrom> {
  const { index } = state.ledger.watermark;
  return feedFrom(state, isSpare ? ends.filter((end) => end.index <= index) : ends);
}

/** The index through which a follower gets the log: a successor gets staged entries, too, and a spare only committed ones (R32). */
export function feedEnd({ ledger, down }: NodeState, link: number): number {
  return (down?.link === link ? ledger.last : ledger.watermark).index;
}

/**
 * A message to a follower, still without blocks; the shell asks for one when the link is free.
 * @param link that of a spare; any other stands for the successor's
 */
export function downMessage(state: NodeState, link = 0): FollowDown {
  const { ledger } = state;
  const spare = state.spares.get(link);
  const down = spare ?? state.down;
  assert(down !== undefined, 'there is a follower');
  return messageTo(state, down, ledger.watermark, spare ? undefined : syncedThrough(state));
}

function messageTo(
  state: NodeState,
  { from, dial }: Pick<ParkedHello, 'from' | 'dial'>,
  watermark?: EntryId,
  syncedThrough?: EntryId,
): FollowDown {
  const header = headerTo(state, from);
  const items: FollowDown['items'] = [];
  return { header, dial, common: undefined, syncedThrough, watermark, items, snapshot: undefined };
}

export function onDownLinkClosed(turn: Turn, link: number): void {
  const { state } = turn;
  const index = state.hellos.findIndex((h) => h.link === link);
  if (index >= 0) state.hellos.splice(index, 1);
  if (state.down?.link === link) turn.emit({ type: 'DownClosed' });
  if (state.spares.has(link)) turn.emit({ type: 'SpareClosed', link });
}
