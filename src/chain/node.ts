import type { Observable } from 'rxjs';
import type { Clock } from '../base/clock.js';
import type { ProcessUsage } from '../base/process-usage.js';
import type { Random } from '../base/random.js';
import type { Timing } from '../base/timing.js';
import type { OperationLimits } from '../data/limits.js';
import type {
  FollowDown,
  FollowUp,
  InspectResponse,
  PeerMessage,
} from '../gen/keychaindb/v1/chain.js';
import type { CoordinatorPush, NodeHeartbeat, View } from '../gen/keychaindb/v1/coordinator.js';
import type {
  Operation,
  OperationResult,
  SessionRequest,
  SessionResponse,
  WatchRequest,
  WatchResponse,
} from '../gen/keychaindb/v1/kv.js';
import type { EventLog } from '../log/event-log.js';
import type { Acceptor, Dialer } from '../wire/channel.js';
import type { ComparePace } from './protocol/comparison.js';
import type { ChainEvent } from './protocol/events.js';
import type { NodeState } from './protocol/state.js';
import type { Queue } from './queues.js';
import type { CompactionOptions } from './store/compaction.js';
import type { VersionStore } from './store/version-store.js';
import type { ForwardMeter } from './streams/forwarder.js';
import type { NodeTelemetry, NodeTracing } from './telemetry/tracing.js';
import type { Watches } from './watches/watches.js';

/* The options and the handle of a chain node. */

export interface NodeOptions {
  readonly identity: {
    readonly id: string;
    readonly incarnation: number;
    readonly storeId: Uint8Array;
    readonly address: string;
    /** The first incarnation of this process. */
    readonly process?: number;
    readonly zone?: string | undefined;
  };
  readonly chainId: number;
  readonly clock: Clock;
  readonly random: Random;
  readonly usage?: ProcessUsage | undefined;
  readonly timing: Timing;
  readonly log: EventLog;
  /** Ask to be a member. */
  readonly join: boolean;
  /** Ask to be added as a spare, even if the chain is not full. */
  readonly spare?: boolean | undefined;
  /** Version of the program, for people. */
  readonly version?: string;
  /** The newest level of records that this node reads; by default that of this program. */
  readonly records?: number;
  readonly peers: Dialer<PeerMessage, PeerMessage>;
  readonly links: Dialer<FollowUp, FollowDown>;
  readonly coordinators: {
    readonly addresses: readonly string[];
    readonly dialer: Dialer<NodeHeartbeat, CoordinatorPush>;
  };
  readonly limits: OperationLimits;
  /** How neighbours compare their states. */
  readonly compare?: ComparePace;
  /** Milliseconds of silence after which a client's session ends; by default an hour. */
  readonly sessionSilenceMs?: number;
  /** Milliseconds for which a token may lie unused; by default an hour. */
  readonly tokenTtlMs?: number;
  /** Limit of the value cache, in bytes; 0: no value is kept in memory. */
  readonly objectCacheBytes?: number;
  /** Keys in a leaf of the index; the simulator takes few. */
  readonly indexLeafKeys?: number;
  /** How long the log may grow, and how slowly the node shortens it. */
  readonly compaction?: Partial<CompactionOptions>;
  readonly telemetry?: NodeTelemetry;
  /** Called once; after it the process must end. */
  readonly fatal: (error: unknown) => void;
  /** Called with messages for the operator, e.g. that this node isn't a member. */
  readonly notice?: (text: string) => void;
}

/** Why an incarnation is over; `wipe`: the next one starts with an empty store. */
export interface Removal {
  readonly wipe: boolean;
  readonly why: string;
  /** The next incarnation must be higher than this number, too. */
  readonly above: number;
}

export interface NodeHandle {
  readonly acceptPeer: Acceptor<PeerMessage, PeerMessage>;
  readonly acceptFollow: Acceptor<FollowDown, FollowUp>;
  readonly acceptOperations: Acceptor<SessionResponse, SessionRequest>;
  readonly acceptWatch: Acceptor<WatchResponse, WatchRequest>;
  /** One operation, in process; `timeoutMs` counts from now. Never rejects. */
  execute(operation: Operation): Promise<OperationResult>;
  readonly view: View | undefined;
  /** For tests, tools and assertions; only `src/chain` may change the state. */
  readonly state: NodeState;
  readonly tracing: NodeTracing;
  /** Queues with their lengths and limits, for /metrics. */
  readonly queues: readonly Queue[];
  /** Messages and entries sent to successors by this incarnation. */
  readonly linkMeter: Readonly<ForwardMeter>;
  readonly watches: Readonly<Pick<Watches, 'count' | 'behind' | 'meter'>>;
  readonly objectCache: Readonly<Pick<VersionStore, 'bytes' | 'hits' | 'misses'>>;
  /** Bytes of all versions that the store keeps, and of those that the newest state shows. */
  readonly dataBytes: { readonly kept: number; readonly live: number };
  /** Frees the disk space of all that history does not need. Resolves when the disk has it back. */
  reclaim(): Promise<void>;
  /** Every event, after it was applied. */
  readonly events$: Observable<ChainEvent>;
  inspect(hash: boolean): Promise<InspectResponse>;
  /** Reports damage of the store: this node leaves the chain if another node serves. @param what for people */
  damaged(what: string): void;
  /** Resolves when this incarnation is out of the chain: start a higher incarnation on the same store. */
  readonly removed: Promise<Removal>;
  close(): Promise<void>;
}
