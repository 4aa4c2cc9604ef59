import type { View } from '../../../gen/keychaindb/v1/coordinator.js';
import { leapRecord } from '../../../model/operations/records.js';
import { isHead } from '../../../model/view.js';
import type { Ledger } from '../../ledger/ledger.js';
import type { NodeState } from '../state.js';
import { type Turn, viewAsHead } from '../turn.js';
import { appendOwn } from '../writes/own-entry.js';
import { isTight } from '../writes/space.js';
import { fillOf } from './retention.js';

/*
 * History (R20): every state from one revision on can be read at every serving node. An entry of the head says where history
 * begins, so that all nodes agree.
 */

/** How many times within the age limit the head notes the newest revision. */
const marksInAge = 10;
/** Between two compactions by the number of revisions. As in etcd, a slow reader has minutes, however few revisions are kept. */
const revisionsIntervalMs = { usual: 300_000, shortOfSpace: 1_000 };

/** Where history begins after the newest entry. */
export function historyFromAfter({ historyFrom, staged }: Ledger): number {
  let newest = historyFrom;
  for (const { entries } of staged) {
    for (const { record } of entries) {
      if (record.$case === 'compacted') newest = Math.max(newest, record.value.revision);
    }
  }
  return newest;
}

/** The first entry of a head after a recovery that gave up entries (R27). Call this before the head takes any write. */
export function markLoss(turn: Turn, active: View): void {
  const { ledger, lastTick, self } = turn.state;
  if (!isHead(active, self) || ledger.last.generation >= (active.recoveredEpoch ?? 0)) return;
  appendOwn(
    turn,
    active,
    [leapRecord(ledger.revision)],
    lastTick?.wall ?? ledger.lastAt + (ledger.clockOffsetMs ?? 0),
  );
}

/** The head makes history begin later by itself: at the newest state that is too old, at a number of revisions, or when its log is full. */
export function compactHistory(turn: Turn, now: number, wall: number): void {
  const { state } = turn;
  const { ledger } = state;
  const active = viewAsHead(state);
  if (active === undefined) {
    // A later head begins anew: an old state may last twice as long.
    state.historyMarks.length = 0;
    state.revisionsCompactedAt = undefined;
    return;
  }
  const revision = Math.max(tooOld(state, now), beyondCount(state, now), tooMany(state));
  if (revision <= ledger.historyFrom) return;
  // The head waits until the entry before this one is committed.
  if (historyFromAfter(ledger) > ledger.historyFrom) return;
  appendOwn(turn, active, [{ $case: 'compacted', value: { revision } }], wall);
}

/** The revision from which on history fills about half of the log's bound; 0: the log is not full. */
function tooMany(state: NodeState): number {
  const fill = fillOf(state);
  if (fill <= 1) return 0;
  const { committedRevision, historyFrom } = state.ledger;
  const kept = Math.floor((committedRevision - state.kept.base.revision) / (2 * fill));
  const revision = committedRevision - kept;
  // The log stays full until the base has moved. Meanwhile the head does not follow every write with a compaction.
  return revision - historyFrom >= kept / 4 ? revision : 0;
}

/** The newest revision that was the newest one a whole age ago; 0: none is known. */
function tooOld({ historyMarks: marks, bounds, ledger }: NodeState, now: number): number {
  const { historyAge } = bounds;
  if (historyAge === undefined) return 0;
  const last = marks.at(-1)?.now ?? Number.NEGATIVE_INFINITY;
  if (now - last >= historyAge / marksInAge) {
    marks.push({ now, revision: ledger.committedRevision });
  }
  const old = marks.findLastIndex((mark) => now - mark.now >= historyAge);
  marks.splice(0, old);
  return old < 0 ? 0 : (marks[0]?.revision ?? 0);
}

/** The oldest of the revisions that are kept by their number; 0: no such compaction is due. */
function beyondCount(state: NodeState, now: number): number {
  const { historyRevisions, quotaBytes = 0 } = state.bounds;
  if (historyRevisions === undefined) return 0;
  state.revisionsCompactedAt ??= now;
  // A small quota is tight from the start.
  const isShort = isTight(state) && state.space.reading.dataBytes > quotaBytes / 2;
  if (now - state.revisionsCompactedAt < revisionsIntervalMs[isShort ? 'shortOfSpace' : 'usual'])
    return 0;
  state.revisionsCompactedAt = now;
  return state.ledger.committedRevision - historyRevisions;
}
