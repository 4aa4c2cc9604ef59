import { assert } from '../../../base/assert.js';
import type { FollowDown } from '../../../gen/keychaindb/v1/chain.js';
import type {
  SnapshotBase,
  SnapshotChunk,
  TransferProgress,
} from '../../../gen/keychaindb/v1/log.js';
import { sameEntry } from '../../../log/event-log.js';
import { countsIn, servesIn } from '../../../model/view.js';
import { holds } from '../../ledger/epoch-ranges.js';
import type { Ledger } from '../../ledger/ledger.js';
import type { LogMark } from '../../ledger/log-range.js';
import { abstain, votesInDispute } from '../divergence/disputes.js';
import { closeUp, dropSpares, startOver } from '../divergence/give-up.js';
import { fallBehind } from '../reads/replica-reads.js';
import type { Turn } from '../turn.js';
import { droppable } from './retention.js';

/*
 * A member gets a base, and then the log after it, if its own log ends before the predecessor's log begins (R17). Until the whole
 * base is stored, nothing in this store counts.
 */

/** The predecessor sends a snapshot. Only a store without data takes it. */
export function beginInstall(
  turn: Turn,
  base: SnapshotBase,
  { damaged: isSourceDamaged, resumes }: FollowDown,
): void {
  const { state } = turn;
  const { active, up, ledger } = state;
  assert(active !== undefined && up !== undefined, 'a snapshot comes on a link of this epoch');
  const { at } = base;
  if (at === undefined || at.index === 0) {
    closeUp(turn, 'a snapshot of nothing');
    return;
  }
  if (resumes && state.transferred === undefined) {
    closeUp(turn, 'the sender resumes a transfer, but this store has no partial snapshot');
    return;
  }
  assert(
    !servesIn(active, state.self) && at.index > ledger.watermark.index,
    'a serving member has all that is committed, and a snapshot has more than whom it is for',
    { at, watermark: ledger.watermark },
  );
  // R18: the store may have the only good copy of a record. Starting over sets it aside.
  const hasServed = state.servedEpoch > 0 && ledger.watermark.index > 0;
  if (hasServed && (isSourceDamaged || votesInDispute(state))) {
    const source = isSourceDamaged ? 'a damaged store' : 'one side of a dispute';
    startOver(turn, `a state transfer from ${source} would overwrite this store`);
    return;
  }
  // R38: the source may die during the transfer, so no snapshot overwrites data. Starting over sets the store aside.
  if (ledger.last.index > 0 || countsIn(active, state.self)) {
    const { watermark } = ledger;
    const isKnown = watermark.index >= (base.epochRanges[0]?.first ?? Infinity);
    const cause = isKnown && !holds(base.epochRanges, watermark) ? 'logParted' : 'outdated';
    startOver(turn, `the chain's log begins after this store's end (${ledger.last.index})`, cause);
    return;
  }
  abstain(turn);
  if (state.replica.isCurrent) fallBehind(turn);
  dropSpares(turn, () => true, 'this node takes a snapshot');
  const kept = resumes ? state.transferred : undefined;
  turn.emit({ type: 'SnapshotBegun', base, at, transferred: kept && { ...kept, index: at.index } });
}

/** Takes chunks in order. A missing chunk closes the link, and the next link resumes the transfer. */
export function takeChunks(turn: Turn, chunks: readonly SnapshotChunk[]): void {
  const { state } = turn;
  for (const chunk of chunks) {
    const { up } = state;
    const install = up?.install;
    if (up === undefined || install === undefined) return;
    const isNext =
      chunk.at !== undefined &&
      sameEntry(chunk.at, install.at) &&
      chunk.sequence === install.taken &&
      chunk.sequence < install.chunks;
    if (!isNext) {
      closeUp(turn, `chunk ${chunk.sequence} of a snapshot after ${install.taken} of them`);
      return;
    }
    turn.emit({ type: 'ChunkTaken', isLast: chunk.last });
    turn.effect({ type: 'storeChunk', dial: up.dial, chunk });
    if (chunk.last) turn.effect({ type: 'completeInstall', dial: up.dial });
  }
}

/** This many chunks are in the store: the predecessor may send more. */
export function onChunksStored(
  turn: Turn,
  dial: number,
  chunks: number,
  transferred: TransferProgress | undefined,
): void {
  const { up } = turn.state;
  if (up?.dial !== dial || up.install === undefined) return;
  turn.emit({ type: 'ChunksStored', chunks, transferred });
  turn.effect({ type: 'acknowledge', dial });
}

/** The whole snapshot is synced: from now on the store counts, as after a start. */
export function onInstalled(turn: Turn, dial: number, ledger: Ledger): void {
  const { up } = turn.state;
  // The link has ended meanwhile. This core has not taken over the installed state, so the next link begins again.
  if (up?.dial !== dial || up.install === undefined) return;
  assert(sameEntry(ledger.last, up.install.at), 'the log goes on at the revision of the snapshot', {
    last: ledger.last,
    at: up.install.at,
  });
  turn.emit({ type: 'SnapshotInstalled', ledger });
  turn.effect({ type: 'acknowledge', dial });
}

/** A base became valid: the log may begin later. */
export function onBaseWritten(turn: Turn, base: LogMark): void {
  const { state } = turn;
  if (state.incomplete || base.id.index <= state.kept.base.id.index) return;
  turn.emit({ type: 'BaseMade', base });
  dropLog(turn);
}

/** Drops the log before the base as soon as no follower needs it. */
export function dropLog(turn: Turn): void {
  const through = droppable(turn.state);
  if (through !== undefined) turn.emit({ type: 'LogDropped', through });
}
