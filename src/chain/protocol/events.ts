import type { View } from '../../gen/keychaindb/v1/coordinator.js';
import type { EntryId, SnapshotBase, TransferProgress } from '../../gen/keychaindb/v1/log.js';
import type { LogBlock } from '../../log/event-log.js';
import type { Kinds } from '../../log/loop/subscribers.js';
import type { Name } from '../../model/view.js';
import type { Ledger, StagedEntry } from '../ledger/ledger.js';
import type { LogMark } from '../ledger/log-range.js';
import type { ComparisonEvent } from './divergence/comparison.js';
import type { FindingsEvent } from './divergence/findings.js';

/** The follower gets the log after the entry `after`, and before that a base that ends there if it needs one. */
type Reconciled = { link: number; dial: number; from: Name; after: EntryId };

/**
 * Facts about a node, in the past tense. Its log, view, links and findings change only through them. Waiting requests, the space
 * alarm, timers and counters change without an event.
 * `../store/node-log.ts` says which of them are stored, and `../pipelines.ts` who follows them.
 */
export type ChainEvent = ComparisonEvent | FindingsEvent | NodeEvent;

export type NodeEvent = Kinds<{
  /** `stored`: the block came from the log, so the shell doesn't append it. */
  BlockAppended: { block: LogBlock; entries: readonly StagedEntry[]; stored: boolean };
  /** Everything after `after` was removed, with its staged versions and outcomes. */
  SuffixCut: { after: EntryId };
  Synced: { through: EntryId };
  /** Written with the next batch; commits that a crash loses are made again. */
  Committed: { through: EntryId };
  /** A base is on the disk: the state at this revision, which replaces the log up to there. */
  BaseMade: { base: LogMark };
  /** The log begins after `through`. */
  LogDropped: { through: LogMark };
  /** R17: the store is emptied except for `transferred`, and a record says so. The store counts for nothing until the snapshot is whole. */
  SnapshotBegun: { base: SnapshotBase; at: EntryId; transferred?: TransferProgress | undefined };
  ChunkTaken: { isLast: boolean };
  /** This many chunks of the snapshot are in the store. */
  ChunksStored: { chunks: number; transferred?: TransferProgress | undefined };
  /** The whole snapshot is on the disk. `ledger`: the one that a start would load from it. */
  SnapshotInstalled: { ledger: Ledger };
  /** The view is synced to the disk before the core decides on it (R1). */
  ViewSeen: { view: View; now: number };
  Activated: { view: View; now: number };
  Removed: unknown;
  /** Synced before the grant leaves (R5). */
  ReadLeaseLimitRaised: { readLeaseMs: number };
  PromiseGiven: { name: Name; until: number };
  PromiseHeld: { name: Name; until: number; now: number };
  PromisesAsked: { now: number };
  ReadLeasesDropped: { now: number };
  PeerStopped: { name: Name };
  UpArriving: { now: number };
  UpDialed: { dial: number; to: Name; isSpare: boolean };
  UpHeard: { now: number };
  /** A ping: the predecessor sends one at every interval in which it says nothing else. */
  UpBeat: { now: number };
  UpReconciled: { syncedThrough: EntryId; isSourceDamaged: boolean };
  UpSynced: { through: EntryId };
  UpClosed: unknown;
  DownReconciled: Reconciled;
  DownAcked: { synced: EntryId; now: number };
  /** DownHeard: a message that acknowledges no entries. DownBeat: a ping. */
  DownHeard: { now: number };
  DownBeat: { now: number };
  DownClosed: unknown;
  SpareReconciled: Reconciled & { isTransfer: boolean };
  SpareAcked: { link: number; synced: EntryId };
  SpareClosed: { link: number };
  /** This replica has everything that was committed at `askedAt` (R33). */
  TicketConfirmed: { ticket: number; askedAt: number };
  ReplicaCaughtUp: unknown;
  ReplicaFellBehind: unknown;
  /** The tail has the token of its epoch, and takes authority once it has committed through `through` (R7). */
  TokenReceived: { through: number };
  AuthorityTaken: unknown;
}>;
