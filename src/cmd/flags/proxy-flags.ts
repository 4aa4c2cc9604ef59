import type { LimitFlags, TimingFlags } from './options.js';
import type { TelemetryFlags } from './telemetry-flags.js';
import type { TlsFlags } from './tls-flags.js';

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
export interface ProxyPlan {
  readonly flags: ProxyFlags;
  /** The number of this process, from 1, if several are one proxy. */
  readonly worker?: number;
  /** Set for a worker of a server: the server's node runs in another process. */
  readonly server?: ServerOfProxy;
}

export interface ServerOfProxy {
  /** The id of the node. */
  readonly node: string;
  /** host:port at which the other servers reach the server. */
  readonly address: string;
  /** host:port at which processes of the same machine reach it. */
  readonly localAddress: string;
}
