import type { PeerMessage } from '../../gen/keychaindb/v1/chain.js';
import { origin } from '../../log/event-log.js';
import type { Decision } from '../../log/loop/loop.js';
import { applyRule, type Rules } from '../../log/loop/subscribers.js';
import { type Name, nameKey } from '../../model/view.js';
import type { StoreChanges } from '../ledger/fold.js';
import { compactHistory } from './compaction/history.js';
import { dropLog, onBaseWritten, onChunksStored, onInstalled } from './compaction/snapshot.js';
import * as compare from './divergence/compare.js';
import * as disputes from './divergence/disputes.js';
import type { ChainEvent } from './events.js';
import { expireSessions } from './expiry/expiry.js';
import { answerLeases, onLeasesAsked, tickLeases } from './expiry/leases.js';
import { prolongTokens, reportTokens } from './expiry/tokens.js';
import type { ChainEffect, ChainInput } from './inputs.js';
import { clockMarginMs } from './limits.js';
import { onViewPersisted, sayToNamed, showView, tryActivate } from './links/activation.js';
import * as downstream from './links/downstream.js';
import { feedSpares, onFeedOffer, tickSpares } from './links/spares.js';
import * as upstream from './links/upstream.js';
import { askForPromises, isRoundDue, onPromiseGrant, onPromiseRequest } from './reads/promise.js';
import * as read from './reads/read.js';
import {
  onReplicaAnswer,
  onReplicaQuery,
  onTicketTaken,
  tickReplica,
} from './reads/replica-reads.js';
import type { ClockReading, NodeState } from './state.js';
import { isForMe, Turn } from './turn.js';
import { followClock } from './writes/own-entry.js';
import { noteRoom, tickSpace } from './writes/space.js';
import { onCommitNotice, onWritesReceived } from './writes/write.js';

/**
 * Decides one input. Pure, except that it changes `state`: through events, and directly for bookkeeping such as the requests that
 * wait for an answer. The changes that a commit makes in the store go to `changes`, in order.
 */
export function step(
  state: NodeState,
  input: ChainInput,
  changes?: StoreChanges,
): Decision<ChainEvent, ChainEffect> {
  const turn = new Turn(state, changes);
  applyRule(rules, turn, input);
  return turn;
}

const rules: Rules<Turn, ChainInput> = {
  Ticked: (turn, { now, wall, space, clockCorrectionMs }) => {
    if (clockCorrectionMs !== undefined) followClock(turn, { now, wall }, clockCorrectionMs);
    onTick(turn, now, wall);
    if (space !== undefined) tickSpace(turn, space, now);
  },
  ViewPersisted: (turn, { view, now }) => onViewPersisted(turn, view, now),
  WritesReceived: (turn, { writes, now, wall }) => onWritesReceived(turn, writes, now, wall),
  ReadsReceived: (turn, { reads, now }) => read.onReadsReceived(turn, reads, now),
  LeasesAsked: (turn, { asked, now }) => onLeasesAsked(turn, asked, now),
  TicketTaken: (turn, { now }) => onTicketTaken(turn, now),
  TokensUsed: (turn, { uses }) => reportTokens(turn, uses),
  PeerSaid: (turn, { message, now }) => onPeerSaid(turn, message, now),
  PredecessorSaid: upstream.onPredecessorSaid,
  SuccessorSaid: (turn, { link, message, now }) => {
    downstream.onSuccessorSaid(turn, link, message, now);
    if (message.message?.$case === 'hello') feedSpares(turn, now);
  },
  UpLinkBeat: (turn, { dial, now }) => {
    if (turn.state.up?.dial === dial) turn.emit({ type: 'UpBeat', now });
  },
  UpLinkArriving: (turn, { dial, now }) => {
    if (turn.state.up?.dial === dial) turn.emit({ type: 'UpArriving', now });
  },
  DownLinkBeat: (turn, { link, now }) => {
    if (turn.state.down?.link === link) turn.emit({ type: 'DownBeat', now });
  },
  UpLinkClosed: (turn, { dial }) => {
    if (turn.state.up?.dial === dial) turn.emit({ type: 'UpClosed' });
  },
  DownLinkClosed: (turn, { link }) => downstream.onDownLinkClosed(turn, link),
  LogSynced: upstream.onLogSynced,
  BaseWritten: (turn, { base }) => onBaseWritten(turn, base),
  ChunksStored: (turn, { dial, chunks, transferred }) =>
    onChunksStored(turn, dial, chunks, transferred),
  SnapshotInstalled: (turn, { dial, ledger }) => onInstalled(turn, dial, ledger),
  RangeRead: compare.onRangeRead,
  RangeHashed: (turn, { asked, hash }) => compare.onRangeHashed(turn, asked, hash),
  RangeRolled: compare.onRangeRolled,
  DamageFound: disputes.onDamageFound,
  StoreChecked: (turn, { check, wall }) => turn.emit({ type: 'StoreChecked', check, wall }),
  CopyChosen: disputes.onChosen,
};

function onTick(turn: Turn, now: number, wall: number): void {
  const { state } = turn;
  if (state.removed) return;
  // The monotonic clock stops while a machine is suspended, so read leases from before the suspension are void.
  const last = state.lastTick;
  state.lastTick = { now, wall };
  if (last && haveParted(last, state.lastTick)) turn.emit({ type: 'ReadLeasesDropped', now });
  for (const [key, { until }] of state.given) if (until <= now) state.given.delete(key);
  tryActivate(turn, now);
  if (isRoundDue(state, now)) askForPromises(turn, now);
  upstream.dialPredecessor(turn);
  downstream.reconcileFollowers(turn);
  tickReplica(turn, now);
  tickSpares(turn, now);
  read.advanceReads(turn, now);
  read.repeatLateQuery(turn, now);
  read.askTail(turn, now);
  tickLeases(turn, now, wall);
  expireSessions(turn, now, wall);
  compactHistory(turn, now, wall);
  dropLog(turn);
  compare.compareOnTick(turn, now);
}

/** Have the wall clock and the monotonic clock moved differently between two readings, e.g. during a suspension? */
export function haveParted(before: ClockReading, after: ClockReading): boolean {
  return Math.abs(after.wall - before.wall - (after.now - before.now)) > clockMarginMs;
}

function onPeerSaid(turn: Turn, { header, message }: PeerMessage, now: number): void {
  const { state } = turn;
  if (header?.from === undefined || state.removed) return;
  const { from, epoch, seenEpoch, chainId, to } = header;
  if (!isForMe(state, header)) {
    // Another lineage, or an older incarnation of this node: the newest view tells the sender.
    if (chainId === state.chainId && to?.id === state.self.id) showView(turn, from);
    return;
  }
  // R1: views spread from the peer that has seen more.
  const own = state.seen?.epoch ?? 0;
  if (seenEpoch < own) showView(turn, from);
  else if (seenEpoch > own) sayToNamed(turn, from, { $case: 'viewRequest', value: {} });
  if (message !== undefined) onPeerMessage(turn, from, epoch, message, now);
}

function onPeerMessage(
  turn: Turn,
  from: Name,
  epoch: number,
  { $case, value }: NonNullable<PeerMessage['message']>,
  now: number,
): void {
  const { state } = turn;
  switch ($case) {
    case 'promiseRequest':
      onPromiseRequest(turn, from, value, now);
      return;
    case 'promiseGrant':
      onPromiseGrant(turn, from, value.nonce, now);
      noteRoom(state, from.id, value.diskRoomBytes);
      tryActivate(turn, now);
      read.afterReadLeaseChange(turn, now);
      return;
    case 'watermarkQuery':
      read.onWatermarkQuery(turn, { from, epoch, nonce: value.nonce }, now);
      return;
    case 'watermarkAnswer': {
      const { nonce, watermark = origin } = value;
      read.onWatermarkAnswer(turn, { from, epoch, nonce }, watermark.index, now);
      answerLeases(turn, now);
      onCommitNotice(turn, { from, epoch }, watermark, now);
      return;
    }
    case 'committed':
      onCommitNotice(turn, { from, epoch }, value, now);
      return;
    case 'replicaQuery':
      onReplicaQuery(turn, from, value.nonce, now);
      return;
    case 'replicaAnswer':
      onReplicaAnswer(turn, value.nonce, value.watermark ?? origin, now);
      return;
    case 'feedOffer':
      onFeedOffer(turn, from);
      return;
    case 'viewRequest':
      showView(turn, from);
      return;
    case 'stopped':
      // R3: a confirmed stop counts only from a process that has seen its own removal.
      if (value.seenEpoch > 0 && state.given.has(nameKey(from))) {
        turn.emit({ type: 'PeerStopped', name: from });
      }
      tryActivate(turn, now);
      return;
    case 'stateQuery':
      compare.onStateQuery(turn, from, epoch, value);
      return;
    case 'stateAnswer':
      compare.onStateAnswer(turn, from, epoch, value, now);
      return;
    case 'outlierFound':
      disputes.onOutlierFound(turn, from, epoch, value);
      return;
    case 'disputed':
      disputes.onDisputed(turn, from, epoch, value);
      return;
    case 'tokensUsed':
      prolongTokens(turn, value.uses);
      return;
    case 'view': // The shell persists the view first and hands it over as ViewPersisted.
  }
}
