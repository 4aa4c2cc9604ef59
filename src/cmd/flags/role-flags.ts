import type { NodePlace } from '../../proxy/routing/state.js';
import type {
  CacheFlags,
  CompactionFlags,
  CompareFlags,
  LimitFlags,
  TimingFlags,
  TokenFlags,
} from './options.js';
import type { TelemetryFlags } from './telemetry-flags.js';
import type { TlsFlags } from './tls-flags.js';

export interface CoordinatorFlags extends TimingFlags, TelemetryFlags, TlsFlags {
  readonly id: string;
  readonly listen: string;
  /** One more address for HTTP. */
  readonly http?: string;
  readonly dataDir: string;
  /** `initialCluster`: the founders of the group, by id. `join`: addresses of a running group that this coordinator joins. */
  readonly initialCluster?: ReadonlyMap<string, string>;
  readonly join?: readonly string[];
  readonly advertise?: string;
  readonly snapshotEntries: number;
  readonly keptEntries: number;
}

export interface NodeFlags
  extends TimingFlags,
    LimitFlags,
    CacheFlags,
    TokenFlags,
    CompactionFlags,
    CompareFlags,
    TelemetryFlags,
    TlsFlags {
  readonly id: string;
  readonly listen: string;
  readonly advertise?: string;
  /** One more address for HTTP. */
  readonly http?: string;
  readonly dataDir: string;
  readonly coordinators: readonly string[];
  readonly join: boolean;
  readonly spare?: boolean;
  readonly zone?: string;
}

export interface ProxyFlags extends TimingFlags, LimitFlags, TelemetryFlags, TlsFlags {
  readonly id: string;
  readonly listen: string;
  /** One more address for HTTP. */
  readonly http?: string;
  readonly coordinators: readonly string[];
  readonly workers?: number;
  /** Milliseconds. */
  readonly watchProgressNotifyInterval?: number;
  /** Origins of web pages that may use the API. */
  readonly cors?: readonly string[];
  /** Further names of the address for clients. */
  readonly hostWhitelist?: readonly string[];
}

/** A proxy as one process runs it. */
export interface WorkerPlan {
  readonly flags: ProxyFlags;
  /** The number of this process, from 1, if several are one proxy. */
  readonly worker?: number;
  /** Set for a worker of a server: the server's node runs in another process. */
  readonly server?: ServerOfProxy;
}

export interface ServerOfProxy extends NodePlace {
  /** host:port at which processes of the same machine reach it. */
  readonly localAddress: string;
}

/** The flags of a server are those of its roles, with two addresses: one for clients, one for the other servers. */
export interface ServerFlags
  extends Omit<NodeFlags, 'coordinators' | 'join'>,
    Omit<CoordinatorFlags, 'advertise'> {
  /** host:port for clients over gRPC. */
  readonly listen: string;
  /** host:port for the other servers. */
  readonly peerListen: string;
  /** host:port at which the other servers reach this one, if not at `peerListen`. */
  readonly advertise?: string;
  /** The URLs that etcd's member list names for this server. */
  readonly advertiseClientUrls?: readonly string[];
  /** The id of a server with a lost disk: this server takes its place. */
  readonly replace?: string;
  /** Processes that serve the clients; 1: the process of the server does. */
  readonly workers?: number;
  readonly cors?: readonly string[];
  readonly hostWhitelist?: readonly string[];
}
