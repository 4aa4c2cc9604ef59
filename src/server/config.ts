import type { BehaviorSubject } from 'rxjs';
import type { ProxySettings } from '../base/settings.js';
import type { Timing } from '../base/timing.js';
import type { NodeOptions } from '../chain/runtime.js';
import type { ArchiveConfig } from '../copy/archive/archiver.js';
import type { HealthCheck } from '../net/http/health.js';
import type { PageRules } from '../net/http/web-pages.js';
import type { NodePlace } from '../proxy/routing/state.js';
import type { RaftOptions } from '../raft/runtime.js';

/** What one process runs. A server has all three roles; a witness and `keychaindb coordinator`, `node` and `proxy` have one. */
export interface ServerConfig {
  readonly id: string;
  readonly timing: Timing;
  /** The newest level of records that the process reads; by default that of this program. */
  readonly recordLevel?: number;
  /** Milliseconds for which an upgrade can be taken back. The simulator takes less than a day. */
  readonly goBackMs?: number;
  /** Absent if the process is a proxy alone. */
  readonly peers?: PeersConfig;
  readonly coordinator?: CoordinatorConfig;
  readonly node?: NodeConfig;
  readonly proxy?: ProxyConfig;
  /** V1: a server without `node` and `proxy`. It needs `coordinator.cluster`, and has its store in `coordinator.dataDir` itself. */
  readonly witness?: WitnessConfig;
  /** host:port of coordinators, for a process without `coordinator`. */
  readonly coordinators?: readonly string[];
}

/** The address for the other processes of the cluster. */
export interface PeersConfig {
  /** host:port; port 0: any free one. */
  readonly listen: string;
  /** host:port that the others dial; undefined: where the process listens. */
  readonly advertise: string | undefined;
  /** No flag has named `advertise`, so the address in the data directory wins over it (S2). */
  readonly isDefault?: boolean;
}

export interface WitnessConfig {
  readonly zone?: string | undefined;
  /** Where it answers health checks. */
  readonly probes?: ProbeAddresses;
}

export type ProbeAddresses = Pick<ProxyConfig, 'listen'>;

export interface CoordinatorConfig extends Pick<RaftOptions, 'snapshotEntries' | 'keptEntries'> {
  readonly dataDir: string;
  /** Set for a server. */
  readonly cluster?: ClusterList | undefined;
  /**
   * Asked when all servers of `cluster` are empty, before this one stores anything. 'restored': it has filled the data directory.
   * @param isFirst true for one server of the list, which is no witness
   */
  readonly beforeFounding?:
    | ((isFirst: boolean) => Promise<'found' | 'restored' | { readonly wait: string }>)
    | undefined;
  /** For a separate coordinator: either the founders by id, or host:port of a running cluster. */
  readonly initialCluster?: ReadonlyMap<string, string> | undefined;
  readonly join?: readonly string[] | undefined;
}

/** R35: all that the flags of a server say about its cluster, however they were spelt. */
export interface ClusterList {
  /** host:port by id. */
  readonly servers: ReadonlyMap<string, string>;
  readonly mayFound: boolean;
  /** No other machine can have known this server, so it need not listen for members before it founds. */
  readonly isPrivate?: boolean;
}

export interface NodeConfig
  extends Pick<
    NodeOptions,
    | 'join'
    | 'spare'
    | 'compaction'
    | 'compare'
    | 'settings'
    | 'sessionSilenceMs'
    | 'indexPageBytes'
    | 'busyReadsPerMs'
  > {
  readonly dataDir: string;
  readonly zone?: string | undefined;
  readonly archive?: ArchiveConfig | undefined;
  /** K1: the flags keep strangers from the addresses for clients, so the peer port must close even without users. */
  readonly needsKey?: boolean;
}

export interface ProxyConfig {
  /** host:port for clients. */
  readonly listen: string;
  readonly pages: PageRules;
  readonly settings: ProxySettings;
  /** The hash of the private key of etcd's `--auth-token jwt` (proxy/login/jwt.ts). */
  readonly jwtKey?: string | undefined;
  /** The URLs that etcd's member list names for this server. */
  readonly clientUrls?: readonly string[] | undefined;
  /** Set for a worker: the node of its server, which runs in another process. */
  readonly near?: NodePlace | undefined;
  /** Does that node serve, or is it a spare that is current? */
  readonly nearReady$?: BehaviorSubject<boolean> | undefined;
  /** Set for a worker: the health checks of its server. */
  readonly serverChecks$?: BehaviorSubject<readonly HealthCheck[]> | undefined;
}
