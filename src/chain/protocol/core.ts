import { youngMap } from '../../base/young-copy.js';
import type { PeerMessage } from '../../gen/keychaindb/v1/chain.js';
import { origin } from '../../log/event-log.js';
import type { StoreChanges } from '../ledger/fold.js';
import { onViewPersisted, showView, tryActivate } from './activation.js';
import {
  compareOnTick,
  onDamageFound,
  onOutlierFound,
  onRangeHashed,
  onRangeRead,
  onRangeRolled,
  onStateAnswer,
  onStateQuery,
} from './compare.js';
import {
  onDownLinkBeat,
  onDownLinkClosed,
  onSuccessorSaid,
  reconcileFollowers,
} from './downstream.js';
import type { ChainEvent } from './events.js';
import { expireSessions } from './expiry.js';
import { headerTo, isForMe } from './header.js';
import { compactHistory } from './history.js';
import type { ChainEffect, ChainInput } from './inputs.js';
import { onLeasesAsked, tickLeases } from './leases.js';
import { clockMarginMs } from './limits.js';
import { askForPromises, isRoundDue, onPromiseGrant, onPromiseRequest } from './promise.js';
import {
  afterReadLeaseChange,
  askTail,
  forgetLate,
  onReadsReceived,
  onWatermarkAnswer,
  onWatermarkQuery,
  repeatLateQuery,
} from './read.js';
import { onReplicaAnswer, onReplicaQuery, onTicketTaken, tickReplica } from './replica-reads.js';
import { dropLog, onBaseWritten, onChunksStored, onInstalled } from './snapshot.js';
import { noteRoom, tickSpace } from './space.js';
import { feedSpares, onFeedOffer, tickSpares } from './spares.js';
import type { ClockReading, NodeState } from './state.js';
import { onStatesAsked, showStates } from './states.js';
import { prolongTokens, reportTokens } from './tokens.js';
import { Turn } from './turn.js';
import {
  dialPredecessor,
  onLogSynced,
  onPredecessorSaid,
  onUpLinkBeat,
  onUpLinkClosed,
} from './upstream.js';
import { everyoneIn, isTail, nameKey } from './views.js';
import { onWritesReceived } from './write.js';

export interface ChainStep {
  readonly events: readonly ChainEvent[];
  /** Released when the events of the step are as durable as they have to be. */
  readonly effects: readonly ChainEffect[];
}

/**
 * Decides one input. Pure, except that it changes `state`: through events, and directly for bookkeeping such as the requests that
 * wait for an answer. The changes that a commit makes in the store go to `changes`, in order.
 */
export function step(state: NodeState, input: ChainInput, changes?: StoreChanges): ChainStep {
  const turn = new Turn(state, changes);
  switch (input.type) {
    case 'Ticked':
      onTick(turn, input.now, input.wall);
      if (input.space !== undefined) tickSpace(turn, input.space, input.now);
      break;
    case 'ViewPersisted':
      onViewPersisted(turn, input.view, input.now);
      break;
    case 'WritesReceived':
      onWritesReceived(turn, input.writes, input.now, input.wall);
      break;
    case 'ReadsReceived':
      onReadsReceived(turn, input.reads, input.now);
      break;
    case 'StatesAsked':
      onStatesAsked(turn, input.states, input.now);
      break;
    case 'LeasesAsked':
      onLeasesAsked(turn, input.asked, input.now);
      break;
    case 'TicketTaken':
      onTicketTaken(turn, input.now);
      break;
    case 'TokensUsed':
      reportTokens(turn, input.uses);
      break;
    case 'PeerSaid':
      onPeerSaid(turn, input.message, input.now);
      break;
    case 'PredecessorSaid':
    case 'UpLinkClosed':
    case 'UpLinkBeat':
    case 'SuccessorSaid':
    case 'DownLinkClosed':
    case 'DownLinkBeat':
      onLinkInput(turn, input);
      break;
    case 'LogSynced':
      onLogSynced(turn, input.through, input.blocks, input.now);
      break;
    case 'BaseWritten':
      onBaseWritten(turn, input.base);
      break;
    case 'ChunksStored':
      onChunksStored(turn, input.dial, input.chunks);
      break;
    case 'SnapshotInstalled':
      onInstalled(turn, input.dial, input.ledger);
      break;
    case 'RangeRead':
      onRangeRead(turn, input.nonce, input.range, input.now);
      break;
    case 'RangeHashed':
      onRangeHashed(turn, input.asked, input.hash);
      break;
    case 'RangeRolled':
      onRangeRolled(turn, input.nonce, input.theirs, input.own, input.now);
      break;
    case 'DamageFound':
      onDamageFound(turn, input.what);
      break;
  }
  return turn;
}

type LinkInput = Extract<
  ChainInput,
  { type: 'PredecessorSaid' | 'SuccessorSaid' | `${'Up' | 'Down'}Link${string}` }
>;

/** An input from the link to the predecessor, or from the link to the successor. */
function onLinkInput(turn: Turn, input: LinkInput): void {
  switch (input.type) {
    case 'PredecessorSaid':
      onPredecessorSaid(turn, input.message, input.blocks, input.chunks, input.now);
      break;
    case 'UpLinkClosed':
      onUpLinkClosed(turn, input.dial);
      break;
    case 'UpLinkBeat':
      onUpLinkBeat(turn, input.dial, input.now);
      break;
    case 'SuccessorSaid':
      onSuccessorSaid(turn, input.link, input.message, input.now);
      if (input.message.message?.$case === 'hello') feedSpares(turn, input.now);
      break;
    case 'DownLinkClosed':
      onDownLinkClosed(turn, input.link);
      break;
    case 'DownLinkBeat':
      onDownLinkBeat(turn, input.link, input.now);
      break;
  }
}

function onTick(turn: Turn, now: number, wall: number): void {
  const { state } = turn;
  if (state.removed) return;
  guardAgainstSuspension(turn, now, wall);
  for (const [key, { until }] of state.given) if (until <= now) state.given.delete(key);
  tryActivate(turn, now);
  if (isRoundDue(state, now)) askForPromises(turn, now);
  dialPredecessor(turn);
  reconcileFollowers(turn);
  tickReplica(turn, now);
  tickSpares(turn, now);
  forgetLate(turn, now);
  showStates(turn, now);
  repeatLateQuery(turn, now);
  askTail(turn, now);
  tickLeases(turn, now, wall);
  expireSessions(turn, now, wall);
  compactHistory(turn, now, wall);
  dropLog(turn);
  compareOnTick(turn, now);
  state.waiting.writes = youngMap(state.waiting.writes);
}

/** Have the wall clock and the monotonic clock moved differently between two readings, e.g. during a suspension? */
export function haveParted(before: ClockReading, after: ClockReading): boolean {
  return Math.abs(after.wall - before.wall - (after.now - before.now)) > clockMarginMs;
}

/** The monotonic clock stops while a machine is suspended, so read leases from before the suspension are void. */
function guardAgainstSuspension(turn: Turn, now: number, wall: number): void {
  const { state } = turn;
  const last = state.lastTick;
  state.lastTick = { now, wall };
  if (last === undefined) return;
  if (haveParted(last, { now, wall })) turn.emit({ type: 'ReadLeasesDropped', now });
}

function onPeerSaid(turn: Turn, message: PeerMessage, now: number): void {
  const { state } = turn;
  const { header } = message;
  if (header?.from === undefined || state.removed) return;
  if (!isForMe(state, header)) {
    // Another lineage, or an older incarnation of this node: the newest view tells the sender.
    if (header.chainId === state.chainId && header.to?.id === state.self.id) {
      showView(turn, header.from);
    }
    return;
  }
  const { from } = header;
  spreadViews(turn, header.seenEpoch, from);
  switch (message.message?.$case) {
    case 'promiseRequest':
      onPromiseRequest(turn, from, message, now);
      return;
    case 'promiseGrant':
      onPromiseGrant(turn, from, message.message.value.nonce, now);
      noteRoom(state, from.id, message.message.value.diskRoomBytes);
      tryActivate(turn, now);
      afterReadLeaseChange(turn, now);
      return;
    case 'watermarkQuery':
      onWatermarkQuery(turn, from, header.epoch, message.message.value.nonce, now);
      return;
    case 'watermarkAnswer': {
      const { nonce, watermark } = message.message.value;
      if (state.active === undefined || !isTail(state.active, from)) return;
      onWatermarkAnswer(turn, header.epoch, nonce, watermark, now);
      return;
    }
    case 'replicaQuery':
      onReplicaQuery(turn, from, message.message.value.nonce, now);
      return;
    case 'replicaAnswer': {
      const { nonce, watermark = origin } = message.message.value;
      onReplicaAnswer(turn, nonce, watermark, now);
      return;
    }
    case 'feedOffer':
      onFeedOffer(turn, from);
      return;
    case 'viewRequest':
      showView(turn, from);
      return;
    case 'stopped':
      onStopped(turn, from, message.message.value.seenEpoch, now);
      return;
    case 'stateQuery':
      onStateQuery(turn, from, header.epoch, message.message.value);
      return;
    case 'stateAnswer':
      onStateAnswer(turn, from, header.epoch, message.message.value, now);
      return;
    case 'outlierFound':
      onOutlierFound(turn, from, header.epoch, message.message.value.index);
      return;
    case 'tokensUsed':
      prolongTokens(turn, message.message.value.uses);
      return;
    case 'view': // The shell persists the view first and hands it over as ViewPersisted.
    case undefined:
      return;
  }
}

/** Shows the newest seen view to a peer with an older one, and asks a peer with a newer view to show it (R1). */
function spreadViews(
  turn: Turn,
  seenEpoch: number,
  from: { id: string; incarnation: number },
): void {
  const { state } = turn;
  const own = state.seen?.epoch ?? 0;
  if (seenEpoch < own) {
    showView(turn, from);
  } else if (seenEpoch > own && state.seen !== undefined) {
    const member = everyoneIn(state.seen).find((m) => m.id === from.id);
    if (member === undefined) return;
    const to = { ...from, address: member.address };
    turn.effect({
      type: 'say',
      to,
      message: { header: headerTo(state, to), message: { $case: 'viewRequest', value: {} } },
    });
  }
}

/** R3: a confirmed stop counts only from a process that has seen its own removal. */
function onStopped(
  turn: Turn,
  from: { id: string; incarnation: number },
  seenEpoch: number,
  now: number,
): void {
  const { state } = turn;
  const promised = state.given.has(nameKey(from));
  if (seenEpoch > 0 && promised) turn.emit({ type: 'PeerStopped', name: from });
  tryActivate(turn, now);
}
