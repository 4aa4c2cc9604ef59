import { recordLevelFloor } from '../../../base/record-level.js';
import type { PeerMessage } from '../../../gen/keychaindb/v1/chain.js';
import type { View } from '../../../gen/keychaindb/v1/coordinator.js';
import {
  countsIn,
  everyoneIn,
  isHead,
  isSameStart,
  isTail,
  memberOf,
  type Name,
  processIn,
  servesIn,
} from '../../../model/view.js';
import { markLoss } from '../compaction/history.js';
import { isDamaged, renewDisputes } from '../divergence/disputes.js';
import { closeDown, closeUp, dropSpares, startOver } from '../divergence/give-up.js';
import { askForPromises, holdsNewlyJoining, owedUntil, owesAgainst } from '../reads/promise.js';
import { advanceReads, afterReadLeaseChange, dropQueries } from '../reads/read.js';
import type { NodeIdentity, NodeState } from '../state.js';
import type { Turn } from '../turn.js';
import { followsIn, syncsFrom } from '../views.js';
import { commitWhatMay, failCutWrites, takeToken } from '../writes/write.js';
import { closeHellos, reconcileFollowers } from './downstream.js';
import { keepsSource } from './spares.js';
import { dialPredecessor } from './upstream.js';

/*
 * Views: seen, then active (R1–R3, R5, R8).
 */

/** A view that a coordinator or a peer has shown and that is on the disk. */
export function onViewPersisted(turn: Turn, view: View, now: number): void {
  const { state } = turn;
  if (state.removed || view.epoch <= (state.seen?.epoch ?? -1)) return;
  const wasIn = state.seen !== undefined && memberOf(state.seen, state.self) !== undefined;
  // The member that a lossy recovery names keeps its store.
  const isOther = state.seen !== undefined && state.seen.lineage !== view.lineage;
  const strange = isOther && !isNamedBy(view, state.self);
  turn.emit({ type: 'ViewSeen', view, now });
  if (strange) {
    const why = 'the chain was recovered without this node: its store is of another lineage';
    remove(turn, why, true);
    return;
  }
  if (isOfAnotherProcess(view, state.self)) {
    // The other process must confirm its own stop, so this one tells the peers nothing.
    turn.emit({ type: 'Removed' });
    turn.effect({
      type: 'stop',
      wipe: false,
      why: 'another process has this name and incarnation',
    });
    return;
  }
  if (!takesPartIn(view, state)) {
    if (wasIn || state.active !== undefined) remove(turn, `not in the view of epoch ${view.epoch}`);
    return;
  }
  askForPromises(turn, now);
  tryActivate(turn, now);
  // Fewer promises may be needed now (R4).
  afterReadLeaseChange(turn, now);
}

/** A follower must know the chain's record level, or it would misread the log. The coordinators admit no such member. */
function takesPartIn(view: View, { self, recordLevel }: NodeState): boolean {
  if (memberOf(view, self) !== undefined) return true;
  return followsIn(view, self) && view.records <= recordLevel;
}

/** Is this very process and store a serving member of the view? */
function isNamedBy(view: View, self: NodeIdentity): boolean {
  return servesIn(view, self) && !isOfAnotherProcess(view, self);
}

function isOfAnotherProcess(view: View, self: NodeIdentity): boolean {
  const named = processIn(view, self);
  return named !== undefined && named.storeId.byteLength > 0 && !isSameStart(named, self);
}

/** R2: a node that is out of the view stops answering under this incarnation for ever, and tells the members. */
function remove(turn: Turn, why: string, isStrange = false): void {
  const { state } = turn;
  // R18: the serving members have every committed entry; a damaged store may lack some.
  const wipe = isStrange || isDamaged(state);
  turn.emit({ type: 'Removed' });
  // R15: the writes that are not committed may be yet. The proxy takes the reads to another node.
  failCutWrites(turn, -1);
  advanceReads(turn, Number.NEGATIVE_INFINITY);
  turn.effect({ type: 'releaseReads' });
  const { members = [], epoch: seenEpoch = 0 } = state.seen ?? {};
  for (const to of members) turn.say(to, { $case: 'stopped', value: { seenEpoch } });
  turn.effect({ type: 'stop', wipe, why });
}

/** R3: activates the newest seen view as soon as nothing forbids it. */
export function tryActivate(turn: Turn, now: number): void {
  const { state } = turn;
  const { seen } = state;
  if (seen === undefined || state.removed) return;
  if (state.active !== undefined && state.active.epoch >= seen.epoch) return;
  if (!takesPartIn(seen, state) || seen.records < recordLevelFloor) return;
  if (servesIn(seen, state.self) && now < state.bootWaitUntil) return;
  if (owesAgainst(state, seen, now)) return;
  if (!holdsNewlyJoining(state, seen, now)) return;
  if (state.incomplete && countsIn(seen, state.self)) {
    startOver(turn, 'it is to count in the chain, and its store holds a part of a snapshot');
    return;
  }
  activate(turn, seen, now);
}

/** When promises and the boot wait no longer forbid the newest seen view; undefined: no view waits for its activation. */
export function activationDue(state: NodeState): number | undefined {
  const { seen, active, self, removed } = state;
  if (seen === undefined || removed || memberOf(seen, self) === undefined) return undefined;
  if (active !== undefined && active.epoch >= seen.epoch) return undefined;
  if (seen.records < recordLevelFloor) return undefined;
  const booted = servesIn(seen, self) ? state.bootWaitUntil : Number.NEGATIVE_INFINITY;
  return Math.max(booted, owedUntil(state, seen));
}

function activate(turn: Turn, view: View, now: number): void {
  const { state } = turn;
  const { up, down, self } = state;
  const wasCurrent = state.replica.isCurrent;
  const keepsUp = up?.isSpare === false && up.heard && syncsFrom(view, self, up.to);
  if (!keepsUp && !keepsSource(state, view)) closeUp(turn, 'a newer epoch');
  dropSpares(turn, (name) => !followsIn(view, name), 'no follower in this view');
  if (down !== undefined && !syncsFrom(view, down.from, self)) closeDown(turn, 'a newer epoch');
  turn.emit({ type: 'Activated', view, now });
  if (wasCurrent && !state.replica.isCurrent) turn.effect({ type: 'releaseReads' });
  dropQueries(state);
  renewDisputes(turn, view);
  closeHellos(turn);
  askForPromises(turn, now);
  dialPredecessor(turn);
  markLoss(turn, view);
  if (isHead(view, state.self)) {
    // The head's token is its activation (R7).
    if (isTail(view, state.self)) takeToken(turn);
    reconcileFollowers(turn);
    commitWhatMay(turn, now);
  }
  turn.effect({ type: 'beat' });
  afterReadLeaseChange(turn, now);
}

/** Views spread whole (R1). */
export function showView(turn: Turn, to: Name): void {
  const { seen } = turn.state;
  if (seen !== undefined) sayToNamed(turn, to, { $case: 'view', value: seen });
}

/** Sends a message to a peer that the newest seen view names, under any incarnation. */
export function sayToNamed(turn: Turn, to: Name, message: PeerMessage['message']): void {
  const { seen } = turn.state;
  const member = seen && everyoneIn(seen).find((m) => m.id === to.id);
  if (member !== undefined) turn.say({ ...to, address: member.address }, message);
}
