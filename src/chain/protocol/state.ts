import type { RenewingMap } from '../../base/renewing-map.js';
import type { Timing } from '../../base/timing.js';
import type { Member, NoSpaceCause, View } from '../../gen/keychaindb/v1/coordinator.js';
import type { EntryId, TransferProgress } from '../../gen/keychaindb/v1/log.js';
import type { OperationLimits } from '../../model/operations/limits.js';
import type { Name } from '../../model/view.js';
import type { Lease, Ledger } from '../ledger/ledger.js';
import type { Kept, LogBounds } from '../ledger/log-range.js';
import type { Comparison } from './divergence/comparison.js';
import type { Findings } from './divergence/findings.js';
import type { KeyLeases } from './expiry/key-leases.js';
import type { Evaluated, LeaseRequest, ReadRequest, Token } from './messages.js';

export interface NodeIdentity extends Name {
  readonly storeId: Uint8Array;
  /** Tells this process from another one that has drawn the same incarnation. */
  readonly nonce?: Uint8Array | undefined;
  readonly address: string;
  /** The first incarnation of this process; absent: this one. */
  readonly process?: number;
  readonly zone?: string | undefined;
}

export type NodeTiming = Pick<Timing, 'heartbeatMs' | 'detectionMs' | 'readLeaseMs' | 'drift'>;

/** Everything through `index` was committed at `now`, on the head's monotonic clock. */
export interface CommitMark {
  readonly now: number;
  readonly index: number;
}

/** The newest committed revision at `now`, on the head's monotonic clock. */
export interface HistoryMark {
  readonly now: number;
  readonly revision: number;
}

/** What a head knows about silent clients. A new head knows nothing, and waits for a whole silence before it expires a client. */
export interface Silence {
  /** Milliseconds of silence after which a session ends. */
  readonly afterMs: number;
  /** Oldest first; of the marks that are older than `afterMs` only the newest is kept. */
  readonly marks: CommitMark[];
  /** Monotonic milliseconds from which on the head looks for silent clients. */
  lookAt: number;
  /** Clients that the last look found silent, with no outcome above `through`, and that no entry expires yet. */
  readonly found: string[];
  through: number;
}

/** The time of one lease, in milliseconds of the head's serving time. */
export interface LeaseTime {
  /** When the head began to count: at the newest keepalive, or when it first saw the lease. */
  readonly since: number;
  /** When the lease ends, and when it gets its next checkpoint, if no keepalive comes. */
  readonly end: number;
  readonly checkpointAt: number;
}

/** How long leases last (R25). Serving time is the head's monotonic clock, less the time in which it could answer no keepalive. */
export interface LeaseTimes {
  /** The head has not begun to count for a lease without a time. */
  ends: WeakMap<Lease, LeaseTime>;
  /** Those that this head has granted. */
  keyLeases: KeyLeases;
  /** A key with a short TTL is about to expire, so the node must tick often. */
  isExpiryNear: boolean;
  /** The head has begun to count for the leases that it took over. */
  hasTakenOver: boolean;
  /** The term of the standby in which `ends` were counted. */
  standbyTerm?: number | undefined;
  /** Milliseconds by which serving time is behind the monotonic clock. */
  stalledMs: number;
  /** Monotonic milliseconds: the last tick, and the next search for leases that have run out. */
  tickedAt: number;
  lookAt: number;
}

/** The monotonic clock and the wall's, at one moment. */
export interface ClockReading {
  readonly now: number;
  readonly wall: number;
}

/** A strong read that waits for the read lease, for a commit or for the tail. */
export interface WaitingRead<Request = ReadRequest> {
  readonly read: Request;
  /** The newest entry that may have been committed when the read came; undefined: there was no read lease since. */
  readonly through: number | undefined;
  /** Queries with this nonce or a higher one left after the read came (R14). */
  readonly firstNonce: number;
  /** `through` is the tail's word. */
  readonly askedTail: boolean;
}

/** The link to the predecessor; this node dialed it. */
export interface UpLink {
  readonly dial: number;
  readonly to: Name;
  /** This node follows from outside the chain (R32). */
  readonly isSpare: boolean;
  /** There was evidence against the predecessor's store when it answered (R18). */
  isSourceDamaged: boolean;
  /** The predecessor answered in this epoch and this log was cut to the common part (R6). */
  reconciled: boolean;
  /** The predecessor has said something on this link. */
  heard: boolean;
  /** The predecessor sends something at every interval: silence means that the link is dead. */
  beats: boolean;
  /** Everything up to here is synced at every member before this node, as the predecessor said in this epoch (R11). */
  syncedThrough: EntryId;
  /** A snapshot that comes on this link (R17). */
  install: Install | undefined;
  /** When the last part of an incomplete message arrived, if no commit waits for this node. */
  partAt: number | undefined;
}

/** A snapshot on its way into this store. */
export interface Install {
  readonly at: EntryId;
  /** An estimate, until the last one has come. */
  chunks: number;
  /** Chunks that have come, and those that are in the store. */
  taken: number;
  stored: number;
}

/** The link from the successor, which dialed it. */
export interface DownLink {
  readonly link: number;
  readonly dial: number;
  readonly from: Name;
  /** Everything up to here is synced at the follower, as said on this link; undefined before its first acknowledgment. */
  acked: EntryId | undefined;
  /** The follower gets the log after this entry. */
  readonly fedAfter: EntryId;
  /** The follower sends something at every interval: silence means that the link is dead. */
  beats: boolean;
  /** Monotonic milliseconds of the follower's last message. */
  heardAt: number;
  round: CatchUpRound;
}

/** A follower catches up in rounds. Each ends when the follower has all that the log had at its beginning (N2). */
export interface CatchUpRound {
  readonly through: number;
  /** Monotonic milliseconds. */
  readonly beganAt: number;
  /** The value of `ledger.bytes` at `through`, and a value that the follower has reached. */
  readonly bytes: number;
  readonly ackedBytes: number;
  /** How long the round before has taken. */
  readonly lastMs: number;
}

/** A hello that can't be answered yet: its epoch isn't active here, or this node lacks the token (R7). */
export interface ParkedHello {
  readonly link: number;
  readonly dial: number;
  readonly epoch: number;
  readonly from: Name;
  readonly ends: readonly EntryId[];
  readonly isSpare: boolean;
  readonly transferred?: TransferProgress | undefined;
  /** When it came. */
  readonly at: number;
}

/** The link from a node outside the chain, which gets the committed log (R32). */
export interface SpareLink
  extends Readonly<Pick<DownLink, 'dial' | 'from' | 'acked' | 'fedAfter'>> {
  /** A state transfer is under way. */
  readonly isTransfer?: boolean;
}

/** The timers of `spares.ts`. */
export interface Sparing {
  /** Links that this spare has dialed since it last began with the source that is meant for it. */
  dials: number;
  /** When this spare last waited for nothing on this link, or its watermark rose to this index. */
  progress: { readonly dial: number; readonly index: number; readonly at: number };
  offeredAt: number;
}

export interface ReplicaQuery {
  readonly nonce: number;
  readonly sentAt: number;
  /** The answer. */
  readonly watermark: EntryId | undefined;
}

/** How a node that is fed, and does not serve, knows that its state is new enough for a read (R33). */
export interface Replica {
  /** Oldest first; none of them is confirmed. */
  queries: readonly ReplicaQuery[];
  /** The nonce of the newest query. */
  sent: number;
  /** A read waits for the next query. */
  isWanted: boolean;
  /** Queries that lately had no timely answer: after each, another member is asked. */
  misses: number;
  missedAt: number;
  /** When the disk last had every committed entry, or had synced on to this index. */
  disk: { readonly index: number; readonly at: number };
  /** The newest confirmed ticket, and when its query left. */
  confirmed: number;
  confirmedAt: number;
  /** It takes strong reads and watches. */
  isCurrent: boolean;
  /** The highest log index that a member has named. */
  known: number;
}

/** The query of a replica at a member. `through` is as in `WaitingRead`. */
interface WaitingReplicaQuery {
  readonly from: Member;
  readonly nonce: number;
  readonly through: number | undefined;
}

/** The same request may have come several times. */
export interface WaitingWrite {
  readonly id: EntryId;
  readonly evaluated: Evaluated | undefined;
  readonly tokens: Token[];
}

/** What the shell measures at each tick. */
export interface SpaceReading {
  /** Leases and sessions are on the heap, and all members would reach its limit together. */
  readonly isHeapFull?: boolean;
  /** Versions in the index that the newest state does not show. */
  readonly pastVersions?: number;
  readonly pastBytes?: number;
  readonly keys?: number;
  /** The memory that the index takes. */
  readonly indexBytes?: number;
  /** The present memory limit. */
  readonly memoryBytes?: number | undefined;
  readonly disk: { readonly freeBytes: number; readonly totalBytes: number } | undefined;
  /** Of all kept versions. */
  readonly dataBytes: number;
}

/** How much the disks and the quota can still take (R31). */
export interface Space {
  reading: SpaceReading;
  /** Of this node's disk; undefined: not known. */
  diskRoomBytes: number | undefined;
  /** By member id: the value of `ledger.bytes` at which its disk is short. */
  readonly diskLimits: Map<string, number>;
  /** The value of `ledger.bytes` at which the data reaches the quota. */
  quotaLimit: number;
  /** Head only: writes are refused. It began at this time, with this beginning of history, in this epoch. */
  alarm: Alarm | undefined;
}

export interface Shortage {
  readonly cause: NoSpaceCause;
  readonly why: string;
}

interface Alarm extends Shortage {
  /** Of the write that has raised it. The alarm lasts until such a write fits into the quota. */
  readonly refusedBytes: number;
  readonly since: number;
  readonly historyFrom: number;
  readonly epoch: number;
}

/** At least the keys and bytes that a limited prefix has after the newest entry. */
export interface Charged {
  keys: number;
  bytes: number;
  /** In which the prefix was measured. While that round lasts, the figures are exact. */
  readonly round: number;
}

/** What a head knows about the usage of quotas (Q3). It is only a cache. */
export interface Credits {
  /** The figures hold only in this epoch, and for this revision of the users. */
  epoch: number;
  usersRevision: number;
  /** The end of the log when the round began. */
  lastIndex: number;
  /** Rises with each block, and with each deletion of a range. */
  round: number;
  /** By prefix. */
  readonly charged: Map<string, Charged>;
  /** The memory that `charged` takes. */
  bytes: number;
}

export interface Counters {
  queriesAnswered: number;
  queriesSent: number;
  readsWaited: number;
  /** Leases that this node has ended as head. */
  leasesExpired: number;
}

/**
 * The state of a chain node. `ledger` can be replayed from the log; the rest is lost when the process ends. A restarted node
 * takes part in nothing until a view names its new incarnation.
 */
export interface NodeState {
  readonly self: NodeIdentity;
  readonly chainId: number;
  /** The newest level of records that this process reads. */
  readonly recordLevel: number;
  readonly timing: NodeTiming;
  /** Replaced by a snapshot, otherwise changed in place. */
  ledger: Ledger;
  readonly bounds: LogBounds;
  /** Of the values that a transaction makes. */
  readonly limits: OperationLimits;
  /** The kept part of the log, and the newest base. Changed by BaseMade, LogDropped, SnapshotBegun and SnapshotInstalled. */
  kept: Kept;
  /** This store holds a part of a snapshot: nothing in it counts (R10, R17). */
  incomplete: boolean;
  /** The part that the next snapshot can use. */
  transferred: TransferProgress | undefined;

  /** Newest view that a coordinator or a peer has shown; persisted before it gets here; never goes back (R1). */
  seen: View | undefined;
  /** The view that this node takes part in. Invariant: active.epoch <= seen.epoch. Changed by Activated. */
  active: View | undefined;
  /** This incarnation was in a view and no longer is: it never answers again (R2). */
  removed: boolean;
  /** Monotonic milliseconds before which this node may activate no view in which it serves (R5). */
  readonly bootWaitUntil: number;
  /** Largest read lease in milliseconds that this store ever promised; persisted before the grant (R5). */
  readLeaseMaxMs: number;
  /** The newest epoch in which this store served, also under earlier incarnations; 0: none is known. */
  servedEpoch: number;

  /** Promises given: until when, by own clock, this node takes part in no view without that process (R3, R4). */
  readonly given: Map<string, { readonly name: Name; readonly until: number }>;
  /** Promises held: read lease end by own clock, counted from the request (R4). */
  readonly held: Map<string, number>;
  /** Members that must have promised before a strong read, each with its `nameKey`; derived from active and seen. */
  needed: readonly { readonly id: string; readonly key: string }[];
  /** End of the shortest needed read lease; -Infinity if one is missing, Infinity if none is needed. */
  readLeaseUntil: number;
  /** Store id of every process that a seen view named (R3). */
  readonly seenStores: Map<string, Uint8Array>;
  /** Processes that confirmed their stop after they had seen their own removal (R3). */
  readonly stopped: Set<string>;
  /** When each needed process last gave a promise, or became needed; tells which peers are silent (R13). */
  readonly lastGrant: Map<string, number>;

  up: UpLink | undefined;
  down: DownLink | undefined;
  readonly hellos: ParkedHello[];
  /** By link. */
  readonly spares: Map<number, SpareLink>;
  readonly sparing: Sparing;
  readonly replica: Replica;
  /** When the predecessor was last heard, or the view activated; tells whether the predecessor is silent. */
  upHeardAt: number;
  nextDial: number;
  /** Tail only: this node has committed all that it held when the token came (R7), or was the tail with authority before (R8). */
  authority: boolean;
  /** The index that the watermark must reach before the tail takes authority; undefined before the token. */
  authorityAt: number | undefined;

  /** Requests that wait. Not replayable, and used only to decide which requests to answer. */
  readonly waiting: {
    /** By log index: the requests to answer when that entry is committed. */
    readonly writes: RenewingMap<number, WaitingWrite>;
    /** Bytes of the results that these requests keep. */
    resultBytes: number;
    reads: WaitingRead[];
    /** Reads of leases that wait for the read lease, for a commit or for the tail. */
    leases: WaitingRead<LeaseRequest>[];
    /** The query to the tail that is in flight. */
    query: { readonly nonce: number; readonly epoch: number; readonly sentAt: number } | undefined;
    /** Queries of other nodes that came before this tail had authority. */
    queries: { readonly from: Name; readonly nonce: number; readonly epoch: number }[];
    replicaQueries: readonly WaitingReplicaQuery[];
  };
  nextNonce: number;
  /** R18: comparing the state with the neighbours'. */
  comparison: Comparison;
  /** R18: damage of the own store, and differences from others. Stored at each change. */
  findings: Findings;
  readonly counters: Counters;
  /** When a suspension was last noticed: promises that were asked for before it don't count. */
  readLeasesDroppedAt: number;
  /** Clocks at the last tick, to notice a suspended machine. */
  lastTick: ClockReading | undefined;
  /** Added to the wall clock, it gives the cluster's time (R29). */
  clockCorrectionMs?: number | undefined;
  lastPromiseRound: number;
  /** Of a head that compacts by age: the newest state at each of these times, oldest first. */
  readonly historyMarks: HistoryMark[];
  /** Of a head that compacts by the number of revisions: when it last did, or became the head. */
  revisionsCompactedAt?: number | undefined;
  /** Head only: tells which clients are silent. */
  readonly silence: Silence;
  readonly leaseTimes: LeaseTimes;
  readonly space: Space;
  readonly credits: Credits;
}
