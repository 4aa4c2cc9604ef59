import { pause } from '../../base/clock.js';
import type { EraseRequest, EraseResponse } from '../../gen/keychaindb/v1/archive.js';
import { servesIn } from '../../model/view.js';
import { revisionOf } from '../ledger/fold.js';
import { isDamaged } from '../protocol/divergence/disputes.js';
import type { CheckpointParts } from './checkpointer.js';
import type { Compaction } from './compaction.js';
import { firstEntryFrom } from './entry-of-revision.js';

type EraseParts = Pick<CheckpointParts, 'state' | 'log' | 'clock'> & { isClosed(): boolean };

/** Milliseconds between two attempts. */
const againMs = 250;

/** R42: deletes from the files of this store all values that were replaced by a revision. Its history must begin there, or later. */
export async function eraseStore(
  parts: EraseParts,
  compaction: Compaction,
  { revision, timeoutMs }: EraseRequest,
): Promise<EraseResponse> {
  const { state, clock, isClosed } = parts;
  const deadline = clock.monotonic() + timeoutMs;
  const left = (why: string): EraseResponse => ({ left: [why], needsCompaction: 0 });
  let why = `its history does not begin at revision ${revision} yet`;
  for (; clock.monotonic() < deadline; await pause(clock, againMs)) {
    const { active, self, replica, ledger } = state;
    const isCurrent = replica.isCurrent || (active !== undefined && servesIn(active, self));
    if (isClosed() || !isCurrent) return left('it neither serves nor is a current replica');
    if (isDamaged(state)) return left('its store is damaged');
    if (ledger.historyFrom < revision) continue;
    const needsCompaction = await lastRevisionBeside(parts, revision);
    if (needsCompaction > ledger.historyFrom) return { left: [], needsCompaction };
    if ((await compaction.erase(Math.max(revision, needsCompaction))) && !isDamaged(state))
      return { left: [], needsCompaction: 0 };
    why = 'a follower, a list or the archive still needs its log, or its disk is too full';
  }
  return left(why);
}

/** The newest revision in the block that made a revision; 0: the log has dropped that block. */
async function lastRevisionBeside({ state, log }: EraseParts, revision: number): Promise<number> {
  if (state.kept.start.revision >= revision) return 0;
  await log.settled();
  const entry = await firstEntryFrom(log, state.ledger.watermark.index, revision);
  const last = entry && (await log.blockOf(entry.index))?.entries.at(-1);
  return last === undefined ? 0 : revisionOf(last);
}
