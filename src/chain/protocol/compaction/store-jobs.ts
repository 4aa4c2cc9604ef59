import { memoryBounds } from '../../../base/memory-bounds.js';
import { servesIn } from '../../../model/view.js';
import type { NodeState } from '../state.js';
import { canRewrite, isTight } from '../writes/space.js';
import { isBaseDue, isWorthBase } from './retention.js';

/*
 * Chooses the background jobs that free what lies before the beginning of history (R17). `store/compaction.ts` runs them in passes. A
 * pass takes the jobs that are due in this order, each at most once, so that frequent checkpoints cannot starve the later jobs:
 *
 * 1. checkpoint: folds the old checkpoint and the log after it into a new one. The core then drops that log, once no follower needs it.
 * 2. sweep: deletes the dropped blocks, and the versions that only states before the log show.
 * 3. saveIndex: saves a large index when a third of it differs from the saved one, or when a start would read many bytes.
 * 4. collect: frees the space of swept values in the blob files.
 * 5. rewrite: lets RocksDB rewrite its tables. It waits while clients write much: RocksDB's own merges then free the space.
 */

const order = ['checkpoint', 'sweep', 'saveIndex', 'collect', 'rewrite'] as const;

export type JobType = (typeof order)[number];

export interface Job {
  readonly type: JobType;
  /** The job frees all that it can, also where the gain is small. */
  readonly isAll: boolean;
}

/** The ledger as it was when a checkpoint began. */
export interface CheckpointAttempt {
  readonly historyFrom: number;
  readonly bytes: number;
  readonly index: number;
}

/** What a store could still free. */
export interface Garbage {
  /** The log has dropped blocks that are not swept yet. */
  hasDropped: boolean;
  /** Bytes of deleted records that may still be in RocksDB's tables. */
  deletedBytes: number;
  /** Bytes of deleted versions that may still be in blob files. */
  sweptBytes: number;
}

export interface JobFacts {
  readonly state: NodeState;
  /** The job that this pass has just finished. Undefined: the pass begins. */
  readonly after: JobType | undefined;
  /** The pass frees all that history does not need, as for `defrag`. */
  readonly isFullPass: boolean;
  readonly index: {
    readonly bytes: number;
    readonly versions: number;
    readonly live: { readonly bytes: number; readonly keys: number };
  };
  /** The last entry of the saved index. Undefined: the store has none. */
  readonly savedThrough: number | undefined;
  /** Versions in which the index differs from the saved one. */
  readonly unsaved: number;
  /** Bytes of the records that a start would read. */
  readonly unsavedBytes: number;
  /** The index is not saved for fewer versions, unless they are large. */
  readonly unsavedMin: number;
  /** The oldest revision that history, a list or the archive needs. */
  readonly keptFrom: number;
  /** Undefined: a snapshot has replaced the ledger since then. */
  readonly lastAttempt: CheckpointAttempt | undefined;
  readonly garbage: Readonly<Garbage>;
  readonly blobBytes: number;
  /** The recent rate of clients' writes. */
  readonly writtenBytesPerMs: number;
}

/** Blob files are collected when deleted values amount to this part of the kept versions. */
const collectedShare = 1 / 8;
/** RocksDB merges no new tables during a rewrite, and throttles writes from 20 of them on. These bytes fill 12. */
const besideRewriteBytesMax = 6 * memoryBounds.writeBuffers.all;
/** The speed of a rewrite, about. */
const rewrittenBytesPerMs = 100_000;
/** Bytes that count as one version towards `unsavedMin`. */
const bytesPerVersion = 512;
/** A save writes about 32 bytes for each version. With so many new bytes for each, the saves add 3 % to what the store writes. */
const bytesPerSavedVersion = 1 << 10;

const isDue: Readonly<Record<JobType, (facts: JobFacts) => boolean>> = {
  checkpoint: (facts) => facts.isFullPass || isCheckpointDue(facts),
  sweep: ({ garbage }) => garbage.hasDropped,
  saveIndex: (facts) => !facts.garbage.hasDropped && isSaveDue(facts),
  collect: (facts) => facts.isFullPass || isCollectionDue(facts),
  rewrite: (facts) =>
    (facts.isFullPass || isRewriteDue(facts)) && canRewrite(facts.state, facts.index.bytes),
};

/** Undefined: the pass is finished, or none is needed. */
export function nextJob(facts: JobFacts): Job | undefined {
  const { after, isFullPass, state } = facts;
  const left = after === undefined ? order : order.slice(order.indexOf(after) + 1);
  const type = left.find((each) => isDue[each](facts));
  return type && { type, isAll: isFullPass || (type === 'collect' && isTight(state)) };
}

/**
 * Is space so short that the node begins a full pass by itself (R31)?
 * @param revisions `keptFrom`: the oldest one that the pass would keep; `reclaimedFrom`: the same of the last such pass
 */
export function needsFullPass(
  { state, index }: Pick<JobFacts, 'state' | 'index'>,
  revisions: { readonly keptFrom: number; readonly reclaimedFrom: number },
): boolean {
  const mayGain = revisions.keptFrom > revisions.reclaimedFrom && index.bytes > index.live.bytes;
  // A full heap refuses the writes that would make a checkpoint due.
  const isShort = isTight(state) || state.space.reading.isHeapFull === true;
  return mayGain && isShort && canRewrite(state, index.live.bytes);
}

/**
 * Would a large store lose its saved index if the log began after this entry? A start would then read all values. An index of mostly
 * past versions is saved after its sweep.
 */
export function isSaveDueBefore(facts: JobFacts, entry: number): boolean {
  const { savedThrough = Infinity, index, unsavedMin } = facts;
  const isLarge = index.live.keys >= unsavedMin || isWorthSave(facts, index.live.bytes);
  return savedThrough < entry && isLarge && index.live.keys >= index.versions / 3 && maySave(facts);
}

/** An attempt that freed too little is repeated only when history begins later, or the log has grown. */
function isCheckpointDue({ state, index, keptFrom, lastAttempt }: JobFacts): boolean {
  if (!isBaseDue(state, index.bytes - index.live.bytes)) return false;
  if (lastAttempt === undefined || keptFrom > lastAttempt.historyFrom) return true;
  const { bytes, watermark } = state.ledger;
  return isWorthBase(state, bytes - lastAttempt.bytes, watermark.index - lastAttempt.index);
}

function isSaveDue(facts: JobFacts): boolean {
  const { unsaved, unsavedBytes, unsavedMin, index } = facts;
  const areMany = unsaved >= Math.max(unsavedMin, index.versions / 3);
  return (areMany || isWorthSave(facts, unsavedBytes)) && maySave(facts);
}

/** @param bytes that a start then need not read */
function isWorthSave({ unsavedMin, index }: JobFacts, bytes: number): boolean {
  return bytes >= Math.max(bytesPerVersion * unsavedMin, bytesPerSavedVersion * index.versions);
}

/** A node that catches up would save its index again and again. And a second copy for one entry would overwrite the first. */
function maySave({ state, savedThrough }: JobFacts): boolean {
  const { active, self, replica, ledger } = state;
  if (savedThrough === ledger.watermark.index || isTight(state)) return false;
  return replica.isCurrent || (active !== undefined && servesIn(active, self));
}

function isCollectionDue(facts: JobFacts): boolean {
  const { state, index, blobBytes } = facts;
  const { sweptBytes } = facts.garbage;
  if (blobBytes === 0 || sweptBytes === 0 || state.incomplete) return false;
  const inFiles = Math.min(sweptBytes, blobBytes);
  const isWorth = inFiles >= collectedShare * index.bytes && isWorthBase(state, inFiles, 0);
  return isWorth || isTight(state) || isThirdOfStore(facts, sweptBytes);
}

function isRewriteDue(facts: JobFacts): boolean {
  const besideBytes = (facts.writtenBytesPerMs * facts.index.bytes) / rewrittenBytesPerMs;
  return isThirdOfStore(facts, facts.garbage.deletedBytes) && besideBytes <= besideRewriteBytesMax;
}

function isThirdOfStore({ state, index }: JobFacts, garbageBytes: number): boolean {
  return garbageBytes >= index.bytes / 2 && isWorthBase(state, garbageBytes, 0);
}
