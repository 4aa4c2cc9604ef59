import type { View } from '../../gen/keychaindb/v1/coordinator.js';
import type { EntryId, SnapshotBase } from '../../gen/keychaindb/v1/log.js';
import type { LogBlock } from '../../log/event-log.js';
import type { Ledger } from '../ledger/ledger.js';
import type { LogMark } from '../ledger/log-range.js';
import type { ComparisonEvent, StoreDamage } from './comparison.js';
import type { Name } from './views.js';

interface Reconciled {
  readonly link: number;
  readonly dial: number;
  readonly from: Name;
  /** The follower gets the log after this entry, and before that a base that ends here if it needs one. */
  readonly after: EntryId;
}

/**
 * Facts about a node, in the past tense. The state changes only through events, except for requests that wait for an answer. The
 * first four are in the log and replayable; the others are lost when the process ends.
 */
export type ChainEvent =
  /** In the log. `stored`: the block came from the log, so the shell doesn't append it. */
  | { readonly type: 'BlockAppended'; readonly block: LogBlock; readonly stored: boolean }
  /** In the log: everything after `after` was removed, with its staged versions and outcomes. */
  | { readonly type: 'SuffixCut'; readonly after: EntryId }
  | { readonly type: 'Synced'; readonly through: EntryId }
  /** Written with the next batch; commits that a crash loses are made again. */
  | { readonly type: 'Committed'; readonly through: EntryId }
  /** A base is on the disk: the state at this revision, which replaces the log up to there. */
  | { readonly type: 'BaseMade'; readonly base: LogMark }
  /** The log begins after `through`. */
  | { readonly type: 'LogDropped'; readonly through: LogMark }
  /** R17: everything in this store is deleted, and a record says so. The store counts for nothing until the snapshot is whole. */
  | { readonly type: 'SnapshotBegun'; readonly base: SnapshotBase; readonly at: EntryId }
  | { readonly type: 'ChunkTaken' }
  /** This many chunks of the snapshot are in the store. */
  | { readonly type: 'ChunksStored'; readonly chunks: number }
  /** The whole snapshot is on the disk. `ledger`: the one that a start would load from it. */
  | { readonly type: 'SnapshotInstalled'; readonly ledger: Ledger }
  /** The view is synced to the disk before the core decides on it (R1). */
  | { readonly type: 'ViewSeen'; readonly view: View; readonly now: number }
  | { readonly type: 'Activated'; readonly view: View; readonly now: number }
  | { readonly type: 'Removed' }
  /** Synced before the grant leaves (R5). */
  | { readonly type: 'ReadLeaseLimitRaised'; readonly readLeaseMs: number }
  | { readonly type: 'PromiseGiven'; readonly name: Name; readonly until: number }
  | {
      readonly type: 'PromiseHeld';
      readonly name: Name;
      readonly until: number;
      readonly now: number;
    }
  | { readonly type: 'PromisesAsked'; readonly now: number }
  | { readonly type: 'ReadLeasesDropped'; readonly now: number }
  | { readonly type: 'PeerStopped'; readonly name: Name }
  | {
      readonly type: 'UpDialed';
      readonly dial: number;
      readonly to: Name;
      readonly isSpare: boolean;
    }
  | { readonly type: 'UpHeard'; readonly now: number }
  /** An empty message: the predecessor sends one at every interval in which it says nothing else. */
  | { readonly type: 'UpBeat'; readonly now: number }
  | { readonly type: 'UpReconciled'; readonly syncedThrough: EntryId }
  | { readonly type: 'UpSynced'; readonly through: EntryId }
  | { readonly type: 'UpClosed' }
  | ({ readonly type: 'DownReconciled' } & Reconciled)
  | ({ readonly type: 'SpareReconciled' } & Reconciled)
  | { readonly type: 'DownAcked'; readonly synced: EntryId; readonly now: number }
  /** DownHeard: a message that acknowledges no entries. DownBeat: an empty message. */
  | { readonly type: 'DownHeard'; readonly now: number }
  | { readonly type: 'DownBeat'; readonly now: number }
  | { readonly type: 'DownClosed' }
  | { readonly type: 'SpareAcked'; readonly link: number; readonly synced: EntryId }
  | { readonly type: 'SpareClosed'; readonly link: number }
  /** This replica has everything that was committed at `askedAt` (R33). */
  | { readonly type: 'TicketConfirmed'; readonly ticket: number; readonly askedAt: number }
  | { readonly type: 'ReplicaCaughtUp' }
  | { readonly type: 'ReplicaFellBehind' }
  /** The tail has the token of its epoch, and takes authority once it has committed through `through` (R7). */
  | { readonly type: 'TokenReceived'; readonly through: number }
  | { readonly type: 'AuthorityTaken' }
  /** Something is wrong with a store (R18). */
  | { readonly type: 'DamageFound'; readonly damage: StoreDamage }
  | ComparisonEvent;
