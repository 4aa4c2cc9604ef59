import type { FollowDown, FollowUp, PeerMessage, TokenUse } from '../../gen/keychaindb/v1/chain.js';
import type { View } from '../../gen/keychaindb/v1/coordinator.js';
import type { LeaseStatus, LogPosition } from '../../gen/keychaindb/v1/kv.js';
import type { EntryId, SnapshotChunk, TransferProgress } from '../../gen/keychaindb/v1/log.js';
import type { LogBlock } from '../../log/event-log.js';
import type { Kinds, OfKind } from '../../log/loop/subscribers.js';
import type { Name } from '../../model/view.js';
import type { ToldOutcome } from '../ledger/fold.js';
import type { Ledger } from '../ledger/ledger.js';
import type { LogMark } from '../ledger/log-range.js';
import type { AskedRange, PeerHash, RangeHash, StateRange } from './divergence/comparison.js';
import type { StatePart } from './divergence/findings.js';
import type {
  Evaluated,
  LeaseRequest,
  ReadRequest,
  Refusal,
  Token,
  WriteRequest,
} from './messages.js';
import type { SpaceReading } from './state.js';

/**
 * Everything that the core reacts to. `now`: monotonic milliseconds, read when the shell hands the input over. `dial` numbers the
 * streams that this node has opened to a predecessor, and `link` those that followers have opened.
 */
export type ChainInput = { readonly now: number } & Kinds<{
  Ticked: { wall: number; space?: SpaceReading; clockCorrectionMs?: number | undefined };
  /** The view is already on the disk. */
  ViewPersisted: { view: View };
  WritesReceived: { writes: readonly WriteRequest[]; wall: number };
  ReadsReceived: { reads: readonly ReadRequest[] };
  LeasesAsked: { asked: readonly LeaseRequest[] };
  /** A read at this replica waits for the next query (R33). */
  TicketTaken: unknown;
  /** Uses of tokens at this node that the log does not have yet. */
  TokensUsed: { uses: readonly TokenUse[] };
  PeerSaid: { message: PeerMessage };
  /** The checksums of chunks are checked when they are stored. */
  PredecessorSaid: {
    message: FollowDown;
    blocks: readonly LogBlock[];
    chunks: readonly SnapshotChunk[];
  };
  SuccessorSaid: { link: number; message: FollowUp };
  /** A ping came: the link works. */
  UpLinkBeat: { dial: number };
  /** A part of a message has reached a follower that no commit waits for. */
  UpLinkArriving: { dial: number };
  DownLinkBeat: { link: number };
  UpLinkClosed: { dial: number };
  DownLinkClosed: { link: number };
  /** The log has synced a batch. The state takes over blocks that it doesn't know yet. */
  LogSynced: { through: EntryId; blocks: readonly LogBlock[] };
  /** A base of this node is on the disk. */
  BaseWritten: { base: LogMark };
  /** This many chunks of a snapshot are in the store. */
  ChunksStored: { dial: number; chunks: number; transferred?: TransferProgress | undefined };
  /** The whole snapshot is on the disk. `ledger`: the one that a start would load from it. */
  SnapshotInstalled: { dial: number; ledger: Ledger };
  /** The own part of the state for a round; undefined: the read failed (R18). */
  RangeRead: { nonce: number; range: StateRange | undefined };
  /** The hash of the part that a neighbour asked about. */
  RangeHashed: { asked: AskedRange; hash: RangeHash | undefined };
  /** The hash of the own part, as of the entry that the neighbour's answer names. `middle` halves a part that differs. */
  RangeRolled: {
    nonce: number;
    theirs: PeerHash;
    own: RangeHash | undefined;
    middle?: Uint8Array | undefined;
  };
  /** A record of the own store is damaged, or these parts contradict the log. */
  DamageFound: { what: string; parts?: readonly StatePart[] };
  /** A scrub (0), or the self-check with this number, has found nothing wrong. */
  StoreChecked: { check: number; wall: number };
  /** An operator has chosen the state of this node. */
  CopyChosen: unknown;
}>;

export type Input<Type extends ChainInput['type']> = OfKind<ChainInput, Type>;
export type Effect<Type extends ChainEffect['type']> = OfKind<ChainEffect, Type>;

/** Things to do, after the events of the same step are as durable as they have to be. */
export type ChainEffect = Kinds<{
  say: { to: Name & { readonly address: string }; message: PeerMessage };
  dialPredecessor: { address: string; dial: number; hello: FollowUp };
  hangUpPredecessor: { dial: number; why: string };
  /** Acknowledge the newest state to the predecessor, once the link is free. */
  acknowledge: { dial: number };
  /** Answer a hello, then stream the log after `common` on that link. */
  feed: { link: number; dial: number; common: EntryId; first: FollowDown };
  /** Answer a hello with the newest base and, once the follower has stored that base, stream the log after it. */
  feedSnapshot: {
    link: number;
    dial: number;
    first: FollowDown;
    transferred?: TransferProgress | undefined;
  };
  /** The follower has stored this many chunks: there is room for more. */
  snapshotAcked: { link: number; chunks: number };
  /** Put a chunk of a snapshot into the store, after the chunks before it. */
  storeChunk: { dial: number; chunk: SnapshotChunk };
  /** All chunks have been handed over: check them, and complete the store. */
  completeInstall: { dial: number };
  /** Tell the follower that the link lives while its hello waits. */
  keepWaiting: { link: number; message: FollowDown };
  /** The header has changed without a new block: send it when the link is free. */
  refreshFollower: { link: number };
  hangUpFollower: { link: number; why: string };
  refuse: { token: Token } & Refusal;
  /**
   * The entry of a write is committed. `evaluated` is undefined if the outcome alone makes the answer. With `staged`, the entry is not
   * committed yet, and the proxy waits for that (R15).
   */
  answerWrite: {
    token: Token;
    outcome: ToldOutcome;
    evaluated: Evaluated | undefined;
    staged?: LogPosition;
  };
  /** Answer a read from the state at this revision, which this node has committed. */
  showRead: { read: ReadRequest; revision: number; askedTail: boolean };
  showLeases: {
    request: LeaseRequest;
    leases: readonly LeaseStatus[];
    keys: readonly Uint8Array[];
  };
  /** A ticket is confirmed, or this node is no current replica any more: the reads that it holds go on. */
  releaseReads: unknown;
  /** Read the next part of the state for a round. */
  readRange: { nonce: number; from: Uint8Array; to: Uint8Array };
  /** Hash a part of the state for a neighbour. */
  hashRange: { asked: AskedRange };
  /** Hash the own part as of the entry that the neighbour's answer names. */
  rollRange: { nonce: number; theirs: PeerHash };
  /** Send a heartbeat now: it has news that the coordinators wait for. */
  beat: unknown;
  /** This incarnation is over; `wipe`: its store can't be reconciled with the chain, and is emptied. */
  stop: { wipe: boolean; why: string; cause?: WipeCause | undefined };
}>;

/**
 * Why a store is emptied, if the state of the node does not show it.
 * - `outdated`: the chain's log begins after its end (R17).
 * - `logParted`: it has committed entries that the chain lacks (R6).
 * - `noSpace`: the node can't be admitted with it (R31).
 */
export type WipeCause = 'outdated' | 'logParted' | 'noSpace';
