import { leap } from '../../model/operations/records.js';
import { restoredEntry } from '../backup/restored-node.js';
import type { Timeline } from './timeline.js';

/* The timelines that lead to a cluster, through its restores and recoveries. */

export interface Leg {
  readonly timeline: Timeline;
  /** How the next timeline goes on from this one; undefined: this is the last one. */
  readonly fork: Fork | undefined;
}

export interface Fork {
  /** The last revision that both timelines have. */
  readonly revision: number;
  /** Of the oldest state of the child that the archive has. */
  readonly childStart: number;
  /** The archive has the child's own changes after this revision. */
  readonly resumesAfter: number;
  /** The child has made no change up to there: the revisions in between were only skipped by the bump. */
  readonly isSeamless: boolean;
}

/** Oldest first. It begins after the newest fork whose parent or revision is unknown. */
export function lineageOf(last: Timeline, all: readonly Timeline[]): readonly Leg[] {
  const legs: Leg[] = [{ timeline: last, fork: undefined }];
  for (let child = last; ;) {
    const parent = all.find(({ name }) => name === child.marker?.origin?.parent);
    const fork = forkOf(child);
    if (!parent || !fork || legs.some(({ timeline }) => timeline === parent)) return legs;
    legs.unshift({ timeline: parent, fork });
    child = parent;
  }
}

function forkOf({ marker, spans }: Timeline): Fork | undefined {
  const [revision, start] = [marker?.origin?.fork?.revision, spans[0]?.from];
  if (!revision || start === undefined) return undefined;
  const isRestored = marker?.origin?.restoredAt !== 0;
  // A recovery bumps the revision by a fixed amount, in a log entry. A restore begins with the bumped revision.
  const isSeamless = isRestored
    ? start.index <= restoredEntry.index
    : start.revision <= revision + leap;
  const resumesAfter = isSeamless && !isRestored ? revision + leap : start.revision;
  return { revision, childStart: start.revision, resumesAfter, isSeamless };
}
