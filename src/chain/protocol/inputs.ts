import type { FollowDown, FollowUp, PeerMessage, TokenUse } from '../../gen/keychaindb/v1/chain.js';
import type { View } from '../../gen/keychaindb/v1/coordinator.js';
import type { LeaseStatus } from '../../gen/keychaindb/v1/kv.js';
import type { EntryId, SnapshotChunk } from '../../gen/keychaindb/v1/log.js';
import type { LogBlock } from '../../log/event-log.js';
import type { Ledger } from '../ledger/ledger.js';
import type { LogMark } from '../ledger/log-range.js';
import type { AskedRange, RangeHash, StateRange } from './comparison.js';
import type {
  LeaseRequest,
  ReadAnswer,
  ReadRequest,
  Refusal,
  StateRequest,
  Token,
  WriteAnswer,
  WriteRequest,
} from './messages.js';
import type { SpaceReading } from './state.js';
import type { Name } from './views.js';

/** Everything that the core reacts to. `now`: monotonic milliseconds, read when the shell hands the input over. */
export type ChainInput =
  | {
      readonly type: 'Ticked';
      readonly now: number;
      readonly wall: number;
      readonly space?: SpaceReading;
    }
  /** The view is already on the disk. */
  | { readonly type: 'ViewPersisted'; readonly view: View; readonly now: number }
  | {
      readonly type: 'WritesReceived';
      readonly writes: readonly WriteRequest[];
      readonly now: number;
      readonly wall: number;
    }
  | { readonly type: 'ReadsReceived'; readonly reads: readonly ReadRequest[]; readonly now: number }
  | {
      readonly type: 'StatesAsked';
      readonly states: readonly StateRequest[];
      readonly now: number;
    }
  | {
      readonly type: 'LeasesAsked';
      readonly asked: readonly LeaseRequest[];
      readonly now: number;
    }
  /** A read at this replica waits for the next query (R33). */
  | { readonly type: 'TicketTaken'; readonly now: number }
  /** Uses of tokens at this node that the log does not have yet. */
  | { readonly type: 'TokensUsed'; readonly uses: readonly TokenUse[]; readonly now: number }
  | { readonly type: 'PeerSaid'; readonly message: PeerMessage; readonly now: number }
  /** From the predecessor, on the stream that this node dialed. */
  | {
      readonly type: 'PredecessorSaid';
      readonly message: FollowDown;
      readonly blocks: readonly LogBlock[];
      /** Chunks of a snapshot; their checksums are checked when they are stored. */
      readonly chunks: readonly SnapshotChunk[];
      readonly now: number;
    }
  | { readonly type: 'UpLinkClosed'; readonly dial: number; readonly now: number }
  /** From a successor, on the accepted stream `link`. */
  | {
      readonly type: 'SuccessorSaid';
      readonly link: number;
      readonly message: FollowUp;
      readonly now: number;
    }
  | { readonly type: 'DownLinkClosed'; readonly link: number; readonly now: number }
  /** The log has synced a batch. The state takes over blocks that it doesn't know yet. */
  | {
      readonly type: 'LogSynced';
      readonly through: EntryId;
      readonly blocks: readonly LogBlock[];
      readonly now: number;
    }
  /** A base of this node is on the disk. */
  | { readonly type: 'BaseWritten'; readonly base: LogMark; readonly now: number }
  /** This many chunks of the snapshot that comes on this link are in the store. */
  | {
      readonly type: 'ChunksStored';
      readonly dial: number;
      readonly chunks: number;
      readonly now: number;
    }
  /** An empty message came from the predecessor, or from a successor: the link works. */
  | { readonly type: 'UpLinkBeat'; readonly dial: number; readonly now: number }
  | { readonly type: 'DownLinkBeat'; readonly link: number; readonly now: number }
  /** The whole snapshot is on the disk. `ledger`: the one that a start would load from it. */
  | {
      readonly type: 'SnapshotInstalled';
      readonly dial: number;
      readonly ledger: Ledger;
      readonly now: number;
    }
  /** The own part of the state for a round; undefined: the read failed (R18). */
  | {
      readonly type: 'RangeRead';
      readonly nonce: number;
      readonly range: StateRange | undefined;
      readonly now: number;
    }
  /** The hash of the part that a neighbour asked about. */
  | {
      readonly type: 'RangeHashed';
      readonly asked: AskedRange;
      readonly hash: RangeHash | undefined;
      readonly now: number;
    }
  /** The hash of the own part, as of the entry that the neighbour's answer names. */
  | {
      readonly type: 'RangeRolled';
      readonly nonce: number;
      readonly theirs: RangeHash;
      readonly own: RangeHash | undefined;
      readonly now: number;
    }
  /** A record of the own store is damaged. */
  | { readonly type: 'DamageFound'; readonly what: string; readonly now: number };

/** Things to do, after the events of the same step are as durable as they have to be. */
export type ChainEffect =
  | {
      readonly type: 'say';
      readonly to: Name & { readonly address: string };
      readonly message: PeerMessage;
    }
  | {
      readonly type: 'dialPredecessor';
      readonly address: string;
      readonly dial: number;
      readonly hello: FollowUp;
    }
  | { readonly type: 'hangUpPredecessor'; readonly dial: number; readonly why: string }
  /** Acknowledge the newest state to the predecessor, once the link is free. */
  | { readonly type: 'acknowledge'; readonly dial: number }
  /** Answers a hello, then streams the log after `common` on that link. */
  | {
      readonly type: 'feed';
      readonly link: number;
      readonly dial: number;
      readonly common: EntryId;
      readonly first: FollowDown;
    }
  /** Answers a hello with the newest base and, once the follower has stored that base, streams the log after it. */
  | {
      readonly type: 'feedSnapshot';
      readonly link: number;
      readonly dial: number;
      readonly first: FollowDown;
    }
  /** The follower has stored this many chunks: there is room for more. */
  | { readonly type: 'snapshotAcked'; readonly link: number; readonly chunks: number }
  /** Put a chunk of a snapshot into the store, after the chunks before it. */
  | { readonly type: 'storeChunk'; readonly dial: number; readonly chunk: SnapshotChunk }
  /** All chunks have been handed over: check them, and complete the store. */
  | { readonly type: 'completeInstall'; readonly dial: number }
  /** Tell the follower that the link lives while its hello waits. */
  | { readonly type: 'keepWaiting'; readonly link: number; readonly message: FollowDown }
  /** The header has changed without a new block: send it when the link is free. */
  | { readonly type: 'refreshFollower'; readonly link: number }
  | { readonly type: 'hangUpFollower'; readonly link: number; readonly why: string }
  | { readonly type: 'answerRead'; readonly token: Token; readonly answer: ReadAnswer }
  | { readonly type: 'answerWrite'; readonly token: Token; readonly answer: WriteAnswer }
  /** Answer a read from the state at this revision, which is committed here. */
  | {
      readonly type: 'showState';
      readonly token: Token;
      readonly revision: number;
      readonly epoch: number;
      readonly watermark: number;
    }
  /** Answer a read of leases. */
  | {
      readonly type: 'showLeases';
      readonly token: Token;
      readonly read: LeaseRequest['read'];
      readonly leases: readonly LeaseStatus[];
      readonly keys: readonly Uint8Array[];
      readonly epoch: number;
      readonly watermark: number;
    }
  /** A ticket is confirmed, or this node is no current replica any more: the reads that it holds go on. */
  | { readonly type: 'releaseReads' }
  /** Load the object again and come back with it. */
  | { readonly type: 'readAgain'; readonly read: ReadRequest }
  /** Read the next part of the state for a round. */
  | { readonly type: 'readRange'; readonly nonce: number; readonly from: Uint8Array }
  /** Hash a part of the state for a neighbour. */
  | { readonly type: 'hashRange'; readonly asked: AskedRange }
  /** Hash the own part as of the entry that the neighbour's answer names. */
  | { readonly type: 'rollRange'; readonly nonce: number; readonly theirs: RangeHash }
  /** Send a heartbeat now: it has news that the coordinators wait for. */
  | { readonly type: 'beat' }
  /** This incarnation is over; `wipe`: its store can't be reconciled with the chain, and is emptied. */
  | { readonly type: 'stop'; readonly wipe: boolean; readonly why: string };

export type { Refusal };
