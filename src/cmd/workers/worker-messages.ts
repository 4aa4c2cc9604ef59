import type { NodePlace } from '../../proxy/routing/state.js';
import type { LogLevel } from '../../telemetry/log-levels.js';
import type { MetricSamples } from '../../telemetry/metrics-sum.js';
import type { Span } from '../../telemetry/span.js';
import type { ProxyFlags } from '../flags/role-flags.js';

/* The messages between the processes of one proxy or server, over the channel between a worker and the primary. */

/** Asked by one process, answered by all of them. */
export type Question =
  | { readonly kind: 'metrics' }
  | { readonly kind: 'spans'; readonly traceId: string }
  | { readonly kind: 'noted'; readonly slowMs: number }
  | { readonly kind: 'log-level'; readonly level: LogLevel };

/** The answer of one process; fields that weren't asked for are absent. */
export interface Answer {
  readonly samples?: MetricSamples;
  readonly spans?: readonly Span[];
}

/** The combined answers of all processes. */
export interface Gathered {
  /** The sum of all metrics, as /metrics shows it. */
  readonly metrics?: string;
  readonly spans?: readonly Span[];
}

export type FromWorker =
  | { readonly type: 'begins' }
  | { readonly type: 'listens'; readonly grpc: string; readonly http: string }
  /** The worker got a signal to end, not from the primary. */
  | { readonly type: 'leaves' }
  | Telling;

/** The part of a process in questions that go to all. */
export type Telling =
  | { readonly type: 'ask'; readonly id: number; readonly question: Question }
  | { readonly type: 'answer'; readonly id: number; readonly answer: Answer };

export type FromPrimary =
  | { readonly type: 'run'; readonly plan: WorkerPlan }
  /** The node of the server serves, or is a spare that is current. */
  | { readonly type: 'node'; readonly isReady: boolean }
  | { readonly type: 'question'; readonly id: number; readonly question: Question }
  | { readonly type: 'gathered'; readonly id: number; readonly gathered: Gathered }
  | { readonly type: 'stop' };

/** A proxy as one process runs it. */
export interface WorkerPlan {
  readonly flags: ProxyFlags;
  /** The number of this process, from 1, if several are one proxy. */
  readonly worker?: number;
  /** Set for a worker of a server: the server's node runs in another process. */
  readonly server?: ServerOfProxy;
}

interface ServerOfProxy extends NodePlace {
  /** host:port at which processes of the same machine reach it. */
  readonly localAddress: string;
}
