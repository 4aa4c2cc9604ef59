import { assert } from '../../../base/assert.js';
import type { FollowDown, FollowUp } from '../../../gen/keychaindb/v1/chain.js';
import type { EntryId } from '../../../gen/keychaindb/v1/log.js';
import { type LogBlock, origin, sameEntry } from '../../../log/event-log.js';
import { isTail, sameName, servesIn } from '../../../model/view.js';
import { holds, idAt } from '../../ledger/epoch-ranges.js';
import { beginInstall, takeChunks } from '../compaction/snapshot.js';
import { closeDown, closeUp, startOver } from '../divergence/give-up.js';
import type { Input } from '../inputs.js';
import type { NodeState } from '../state.js';
import { headerTo, isForMe, type Turn } from '../turn.js';
import { followsIn, predecessorOf, sourceOf, syncsFrom } from '../views.js';
import { isTooFullToFollow, isTooFullToSync } from '../writes/space.js';
import {
  commitThroughKnown,
  commitWhatMay,
  failCutWrites,
  syncedThrough,
  takeToken,
} from '../writes/write.js';
import { reconcileFollowers } from './downstream.js';

/*
 * The link to the predecessor: this node dials its predecessor and follows that node's log (R6, R7). A link belongs to
 * one epoch, unless it is that of a follower outside the chain (R32) or of a SYNCING member (R9); messages of another epoch or dial are ignored. The other end of a link is in
 * downstream.ts.
 */

/** Opens the link to the predecessor of the active epoch, if there is a predecessor and no link is open. */
export function dialPredecessor(turn: Turn): void {
  const { state } = turn;
  const { active, ledger, transferred } = state;
  if (active === undefined || state.removed || state.up !== undefined) return;
  const isSpare = followsIn(active, state.self);
  const predecessor = isSpare
    ? sourceOf(active, state.self, state.sparing.dials)
    : predecessorOf(active, state.self);
  if (predecessor === undefined || isTooFullToSync(state)) return;
  // Each link has its own window, so a follower with a hung disk would fill its memory link by link.
  if (isSpare && (isTooFullToFollow(state) || ledger.synced.index < ledger.watermark.index)) return;
  const dial = state.nextDial;
  turn.emit({ type: 'UpDialed', dial, to: predecessor, isSpare });
  const ends = ledger.staged.map((b) => b.end).reverse();
  const { watermark } = ledger;
  const value = { ends: [...ends, watermark], watermark, spare: isSpare || undefined, transferred };
  const header = headerTo(state, predecessor);
  const hello: FollowUp = { header, dial, message: { $case: 'hello', value } };
  turn.effect({ type: 'dialPredecessor', address: predecessor.address, dial, hello });
}

/** The acknowledgment for the predecessor; the shell asks for it when the link is free. */
export function upMessage(state: NodeState): FollowUp | undefined {
  const { up, ledger } = state;
  if (up === undefined) return undefined;
  const snapshotChunks = up.install?.stored ?? 0;
  if (!up.reconciled && snapshotChunks === 0) return undefined;
  const { synced, watermark } = ledger;
  return {
    header: headerTo(state, up.to),
    dial: up.dial,
    message: { $case: 'ack', value: { synced, watermark, snapshotChunks } },
  };
}

export function onPredecessorSaid(turn: Turn, input: Input<'PredecessorSaid'>): void {
  const { state } = turn;
  const { message, blocks, chunks, now } = input;
  const { up, active } = state;
  if (state.removed || active === undefined || up === undefined) return;
  if (message.dial !== up.dial || !isForMe(state, message.header)) return;
  // For a follower outside the chain only an answer counts: a source that only sends pings would keep it waiting for ever.
  if (up.isSpare && message.watermark === undefined) return;
  turn.emit({ type: 'UpHeard', now });
  if (!sameName(message.header.from, up.to)) return;
  const isOfEpoch = message.header.epoch === active.epoch;
  if (!isOfEpoch && !up.isSpare && !syncsFrom(active, state.self, up.to)) return;
  // 0 on a new link, so that the follower hears the index again: it may know a lower one from before.
  const before = syncedThrough(state).index;
  if (!up.reconciled) {
    const { snapshot } = message;
    if (snapshot !== undefined && up.install === undefined) beginInstall(turn, snapshot, message);
    if (up.install !== undefined) {
      takeChunks(turn, chunks);
      return;
    }
    if (message.common === undefined) return;
    if (!reconcile(turn, message.common, message)) return;
  }
  if (!take(turn, blocks)) return;
  assert(
    !up.isSpare || state.ledger.last.index <= (message.watermark?.index ?? 0),
    'a spare gets committed entries only',
    { last: state.ledger.last, watermark: message.watermark },
  );
  const through = message.syncedThrough ?? origin;
  if (state.up !== undefined && through.index > state.up.syncedThrough.index) {
    const { epochRanges, last } = state.ledger;
    const isOfLog = through.index > last.index || holds(epochRanges, through);
    assert(isOfLog, 'the predecessor has synced entries of the same log', { through, last });
    turn.emit({ type: 'UpSynced', through });
  }
  if (state.down !== undefined && syncedThrough(state).index > before) {
    turn.effect({ type: 'refreshFollower', link: state.down.link });
  }
  if (isTail(active, state.self)) {
    if (state.authorityAt === undefined) takeToken(turn);
    commitWhatMay(turn, now);
  } else if (message.watermark !== undefined) {
    commitThroughKnown(turn, message.watermark, now);
  }
  reconcileFollowers(turn);
}

/** R6: cuts the log back to the last common entry, never below the watermark. False: this store can't follow. */
function reconcile(turn: Turn, common: EntryId, first: FollowDown): boolean {
  const { state } = turn;
  const { ledger } = state;
  assert(state.up !== undefined, 'a link was dialed before it is reconciled');
  if (state.incomplete) {
    startOver(turn, 'this store holds a part of a snapshot, and the chain goes on from its log');
    return false;
  }
  if (common.index < ledger.watermark.index) {
    assert(
      state.active === undefined || !servesIn(state.active, state.self),
      'a serving member has nothing committed that its predecessor lacks',
      { common, watermark: ledger.watermark },
    );
    startOver(
      turn,
      `the chain's log and this store's part below its watermark (${ledger.watermark.index})`,
      'logParted',
    );
    return false;
  }
  if (!sameEntry(common, ledger.last)) {
    // A SYNCING follower has kept its link from an earlier epoch, and may have the entries that go now.
    closeDown(turn, 'this log is cut');
    turn.emit({ type: 'SuffixCut', after: common });
    failCutWrites(turn, common.index);
  }
  const { syncedThrough = origin, damaged: isSourceDamaged = false } = first;
  turn.emit({ type: 'UpReconciled', syncedThrough, isSourceDamaged });
  turn.effect({ type: 'acknowledge', dial: state.up.dial });
  return true;
}

/** Appends the blocks of a message. A gap closes the link; the next link resumes from the last common block. */
function take(turn: Turn, blocks: readonly LogBlock[]): boolean {
  const { state } = turn;
  for (const block of blocks) {
    if (block.end.index <= state.ledger.last.index) {
      assert(
        idAt(state.ledger.epochRanges, block.end.index).generation === block.end.generation,
        'a block that came twice is the same',
        { end: block.end },
      );
      continue;
    }
    if (!sameEntry(block.previous, state.ledger.last)) {
      closeUp(turn, `a gap: ${block.previous.index} after ${state.ledger.last.index}`);
      return false;
    }
    turn.append(block);
  }
  return true;
}

/** This node has synced more of its log: it may acknowledge that, tell the follower, and commit. */
export function onLogSynced(turn: Turn, { through, blocks, now }: Input<'LogSynced'>): void {
  const { state } = turn;
  const { active, ledger } = state;
  for (const block of blocks) {
    // An entry can be put into the log directly, without a request: it goes through the chain all the same.
    if (sameEntry(block.previous, ledger.last)) {
      turn.append(block, true);
    }
  }
  if (!holds(ledger.epochRanges, through) || through.index <= ledger.synced.index) return;
  const before = syncedThrough(state).index;
  turn.emit({ type: 'Synced', through });
  // The commit that follows tells the predecessor of a serving member both. Only for the others somebody waits now (R9).
  if (state.up?.reconciled === true && (active === undefined || !servesIn(active, state.self))) {
    turn.effect({ type: 'acknowledge', dial: state.up.dial });
  }
  // The follower got the blocks before they were synced; now it hears that they are on the disk (R11).
  if (state.down !== undefined && syncedThrough(state).index > before) {
    turn.effect({ type: 'refreshFollower', link: state.down.link });
  }
  commitWhatMay(turn, now);
}
