import { catchUpDetections } from '../../../base/timing.js';
import { joinLagBytes } from '../limits.js';
import type { CatchUpRound, DownLink, NodeState } from '../state.js';

/*
 * N2: how long commits would wait if a SYNCING member became JOINING now. A number of entries can't tell: they may have 10 bytes or a
 * megabyte, and the link may be thin. So the tail measures the time, in the rounds of Ongaro's thesis, §4.2.1.
 */

export function firstRound({ ledger, kept, lastTick }: NodeState): CatchUpRound {
  return {
    through: ledger.last.index,
    beganAt: lastTick?.now ?? 0,
    bytes: ledger.bytes,
    ackedBytes: kept.start.bytes,
    lastMs: Number.POSITIVE_INFINITY,
  };
}

/** The round after the follower has acknowledged this index. */
export function roundAfter(
  { ledger }: NodeState,
  round: CatchUpRound,
  index: number,
  now: number,
): CatchUpRound {
  if (index < round.through) return round;
  const { last, bytes } = ledger;
  // A round with nothing to send has measured nothing.
  const lastMs = round.bytes > round.ackedBytes ? now - round.beganAt : Number.POSITIVE_INFINITY;
  const ackedBytes = index >= last.index ? bytes : round.bytes;
  return { through: last.index, beganAt: now, bytes, ackedBytes, lastMs };
}

export function hasCaughtUp({ ledger, timing, lastTick }: NodeState, { round }: DownLink): boolean {
  const lagBytes = ledger.bytes - round.ackedBytes;
  if (lagBytes <= joinLagBytes) return true;
  const runningMs = (lastTick?.now ?? round.beganAt) - round.beganAt;
  return Math.max(round.lastMs, runningMs) <= timing.detectionMs / 2;
}

/** On a thin link one message may take many detection times. Until it is whole, only its parts show that the feed works. */
export function isFedSlowly({ up, timing }: NodeState, now: number): boolean {
  return up?.partAt !== undefined && now - up.partAt <= catchUpDetections * timing.detectionMs;
}
