import type { EntryId } from '../gen/keychaindb/v1/log.js';
import { inFlightBytesMax, inFlightMax } from './limits.js';
import type { RaftLog } from './raft-log.js';

/**
 * One follower, as the leader sees it. `probe`: the last common entry is not known, so messages go one at a time.
 * `replicate`: messages don't wait for answers. `snapshot`: a snapshot is under way.
 */
export interface Progress {
  mode: 'probe' | 'replicate' | 'snapshot';
  /** Highest index known to be synced at the follower. */
  match: number;
  /** The newest commit index that the follower was told and could use: it commits only entries known to match the leader's. */
  told: number;
  /** The next entry to send. */
  next: number;
  /** Append messages with entries that wait for their answer: the last entry of each, and its bytes. */
  inFlight: { readonly last: number; readonly bytes: number }[];
  inFlightBytes: number;
  /** While probing: a message waits for its answer. */
  probed: boolean;
  /** The last entry in the newest snapshot that was sent, and the time of sending in monotonic milliseconds. */
  snapshotIndex: number;
  snapshotSentAt: number;
  /** Monotonic milliseconds of the follower's last answer, and the newest round that it answered. */
  heardAt: number;
  round: number;
  /** Monotonic milliseconds of the last append message. */
  sentAt: number;
}

export function newProgress(next: number, now: number): Progress {
  return {
    mode: 'probe',
    match: 0,
    told: 0,
    next,
    inFlight: [],
    inFlightBytes: 0,
    probed: false,
    snapshotIndex: 0,
    snapshotSentAt: Number.NEGATIVE_INFINITY,
    heardAt: now,
    round: 0,
    sentAt: now,
  };
}

/** The newest entry that the follower has acknowledged, for the next message to it. `log`: the leader's. */
export function acknowledgedBy({ match }: Progress, log: RaftLog): EntryId | undefined {
  return match === 0 ? undefined : { generation: log.termAt(match) ?? 0, index: match };
}

export function mayCarry(progress: Progress): boolean {
  switch (progress.mode) {
    case 'probe':
      return !progress.probed;
    case 'replicate':
      return progress.inFlight.length < inFlightMax && progress.inFlightBytes < inFlightBytesMax;
    case 'snapshot':
      return false;
  }
}

/** Entries were sent. */
export function carried(progress: Progress, last: number, bytes: number): void {
  if (progress.mode === 'probe') {
    progress.probed = true;
    return;
  }
  progress.inFlight.push({ last, bytes });
  progress.inFlightBytes += bytes;
  progress.next = last + 1;
}

/** The follower has all entries through `match` on its disk. */
export function matched(progress: Progress, match: number): void {
  progress.match = Math.max(progress.match, match);
  progress.next = Math.max(progress.next, progress.match + 1);
  // The follower has these entries, so a snapshot that was sent twice, or overtaken by the log, needs no answer (B11).
  progress.mode = 'replicate';
  progress.probed = false;
  while ((progress.inFlight[0]?.last ?? Number.POSITIVE_INFINITY) <= progress.match)
    freeOne(progress);
}

/** The logs differ before `next`. */
export function probeFrom(progress: Progress, next: number): void {
  progress.told = 0;
  progress.mode = 'probe';
  progress.probed = false;
  progress.next = Math.max(progress.match + 1, next);
  progress.inFlight = [];
  progress.inFlightBytes = 0;
}

/** Frees the place of the oldest message, so that a lost answer does not block it for ever. */
export function freeOne(progress: Progress): void {
  progress.inFlightBytes -= progress.inFlight.shift()?.bytes ?? 0;
}
