import { Observable, type Subject } from 'rxjs';
import { type Cancel, type Clock, every } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import type { ProcessUsage } from '../base/process-usage.js';
import type { Random } from '../base/random.js';
import type { NodeHandle } from '../chain/runtime.js';
import type { CoordinatorHandle } from '../coordinator/runtime.js';
import type { ProcessHealth } from '../gen/keychaindb/v1/coordinator.js';
import type { DataFolder, Disposal, FolderKind, Identity } from '../log/directory/data-folder.js';
import type { QuarantinedCopy } from '../log/directory/set-aside.js';
import type { Store } from '../log/open-log.js';
import type { Endpoint, Listener } from '../net/http/endpoint.js';
import type { HealthCheck } from '../net/http/health.js';
import type { NodePlace } from '../proxy/routing/state.js';
import type { RaftHandle } from '../raft/runtime.js';
import type { CallMemory } from '../rpc/account.js';
import type { ClientAuth } from '../rpc/client-auth.js';
import type { Handshake } from '../rpc/handshake.js';
import type { Network } from '../rpc/network.js';
import { type ClusterVerbs, retriedVerbs } from '../rpc/retry/cluster-verbs.js';
import type { AuditLog } from '../telemetry/audit-log.js';
import type { RecentLoad } from '../telemetry/load.js';
import type { Logger } from '../telemetry/log.js';
import type { Metrics } from '../telemetry/metrics.js';
import type { Sampler } from '../telemetry/sampler.js';
import type { TelemetrySiblings } from '../telemetry/service.js';
import type { Instance } from '../telemetry/span.js';
import type { Traces } from '../telemetry/traces.js';
import type { Traffic, TrafficSlot } from '../telemetry/traffic.js';
import type { WallTime } from '../telemetry/wall-time.js';
import type { LifeEvent } from './life-events.js';

/** All that a server takes from its surroundings. The command line gives it a real host, and the simulator a simulated one. */
export interface ProcessHost extends Host {
  readonly directories: Directories & Disposal;
}

/** The part of it that the roles get. */
export interface Host {
  /** The server emits the events of its life here. */
  readonly life$: Subject<LifeEvent>;
  /** Notes when a damaged store was given up, for a metric that outlasts a restart of the roles. */
  readonly storeDiscarded?: (at: number) => void;
  readonly clock: Clock;
  readonly random: Random;
  /** Absent: the process is never taken for busy. */
  readonly usage?: ProcessUsage;
  /** Absent: the process has no limits to report. */
  readonly health?: () => ProcessHealth;
  /** Takes the bytes that a job needs off the heap's limit in `health`, until the next call. */
  readonly reserveHeap?: (bytes: number, isRunning: boolean) => void;
  readonly network: Network;
  readonly handshake: Handshake;
  readonly memory: CallMemory;
  readonly directories: Directories;
  readonly telemetry: ProcessTelemetry;
  /** Clients connect with TLS. */
  readonly hasClientTls: boolean;
  /** The other processes do. */
  readonly hasPeerTls?: boolean;
  /** Set for a server whose peer certificate has no URI: see net/tls/unnamed-peers.ts. */
  readonly unnamedPeers?: { ignoresNames: boolean; readonly isCaInUse: boolean } | undefined;
  readonly clientAuth: ClientAuth;
  /** Rejects with ADDRESS_IN_USE. An endpoint with `operators` is one for clients. */
  listen(endpoint: Endpoint): Promise<Listener>;
  /** Ends the process. */
  fatal(error: unknown): void;
  /** Set if other processes serve the clients of this server. */
  readonly workers?: (plan: WorkersPlan) => ClientWorkers;
  /** Set in such a process: it answers with the traces and metrics of all of them. */
  readonly siblings?: TelemetrySiblings &
    Pick<Metrics, 'text'> & { traffic(): Promise<readonly TrafficSlot[]> };
  /** The simulator checks the roles from inside. */
  readonly observer?: RoleObserver;
}

export interface RoleObserver {
  coordinatorStarted(raft: RaftHandle, coordinator: CoordinatorHandle): void;
  /** Called before each incarnation, with the log that it starts on. Returns what is to be called with the incarnation. */
  nodeStarts(store: Store): Promise<(node: NodeHandle) => void>;
}

/** The data directories of the machine. */
export interface Directories {
  /** Makes the directory if it is missing. `keepsId`: an existing one keeps the id that it has. */
  open(kind: FolderKind, dir: string, id: string, keepsId: boolean): Promise<DataFolder>;
  hasStore(dir: string): Promise<boolean>;
  /** The node or coordinator that a directory belongs to; undefined if there is no store in it. */
  ownerOf(dir: string): Promise<Identity | undefined>;
  /** Calls `gone` once if the files of the open store disappear. */
  watch(dir: string, gone: () => void): Cancel;
  /** Oldest first. */
  copiesIn(dir: string): Promise<readonly QuarantinedCopy[]>;
  storeBytes(dir: string): number;
  /** Rejects if the disk has no space for a second copy of the store. */
  checkRoomForCopy(dir: string): Promise<void>;
}

/** The log, traces and metrics of a process. */
export interface ProcessTelemetry {
  readonly own: Instance;
  readonly log: Logger;
  readonly audit: AuditLog;
  readonly traces: Traces;
  readonly metrics: Metrics;
  readonly traffic: Traffic;
  readonly load: RecentLoad;
  readonly wall: WallTime;
  readonly sampler: Sampler;
  readonly slowMs: number;
  readonly contentBytes: number;
  /** Call this when the process listens: only then are the modules for exports loaded. */
  begin(): void;
  close(): Promise<void>;
}

export interface WorkersPlan {
  /** The node of the server, and host:port at which other servers reach it. */
  readonly node: NodePlace;
  readonly nodeReady$: Observable<boolean>;
  readonly serverChecks$: Observable<readonly HealthCheck[]>;
  readonly coordinators: readonly string[];
}

export interface ClientWorkers {
  readonly siblings: TelemetrySiblings;
  /** Resolves with the host:port at which the workers serve clients. */
  start(): Promise<string>;
  /** Finishes the running requests. */
  stop(): Promise<void>;
}

/** For one role of a process with several: spans and metrics name the role. The log and the spans are those of the process. */
export function hostOfRole(host: Host, role: 'coordinator' | 'node' | 'proxy', id: string): Host {
  const own = { service: `keychaindb-${role}`, instance: id };
  const metrics = host.telemetry.metrics.ofRole(own);
  return { ...host, telemetry: { ...host.telemetry, own, metrics } };
}

export const clientsPassForPeers =
  'users need peers that differ from clients, and the peer certificate of this server does not name it. List the common names of all peer certificates in --peer-cert-allowed-cn on every server, or give each server a certificate with its name (docs/security.md)';

/** Call this when users are on: the CA alone admits no peer any more. Throws BAD_REQUEST if the process depends on that. */
export function stopTrustingCa({ unnamedPeers: peers, telemetry }: Host): void {
  if (peers?.ignoresNames !== true) return;
  if (peers.isCaInUse) throw new KeychainError('BAD_REQUEST', clientsPassForPeers);
  peers.ignoresNames = false;
  telemetry.log.warn(`this server admits no other one: ${clientsPassForPeers}`);
}

/** Asks these coordinators, or servers that know them. Those of another cluster refuse (R34). */
export function verbsOf(
  addresses: readonly string[],
  { clock, network, handshake }: Host,
): ClusterVerbs {
  return retriedVerbs({ addresses, clock, network, cluster: () => handshake.cluster.id });
}

/** RxJS's `interval` on the clock of a host. */
export function ticks(clock: Clock, intervalMs: number): Observable<void> {
  return new Observable((subscriber) => every(clock, intervalMs, () => subscriber.next()));
}
