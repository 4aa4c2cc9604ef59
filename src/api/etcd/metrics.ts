import { status } from '@grpc/grpc-js';
import type { View } from '../../gen/keychaindb/v1/coordinator.js';
import type { DescribeResponse } from '../../gen/keychaindb/v1/server.js';
import { operationNamed } from '../../model/operations/lookup.js';
import type { Verb } from '../../model/operations/operation.js';
import { headOf, servingOf } from '../../model/view.js';
import type { Definition } from '../../rpc/method.js';
import { Histogram } from '../../telemetry/histogram.js';
import type { Metrics } from '../../telemetry/metrics.js';
import type { RequestMeter } from '../../telemetry/request-meter.js';
import { goName } from './errors.js';
import { readingSpares } from './servers.js';

interface ServerFacts {
  /** The id of the server's node. */
  readonly id: string;
  readonly view: View | undefined;
  readonly own: DescribeResponse;
  /** The server's coordinator, if it has one, knows no Raft leader. */
  readonly lacksMajority: boolean;
  /** The node serves, or is a current replica. */
  readonly isReady: boolean;
}

/** A serving node knows by its read lease that the head lives. A replica knows it by its feed. A node that catches up relies on the coordinators. */
function hasLeader({ id, view, own, lacksMajority, isReady }: ServerFacts): boolean {
  if (servingOf(view).some((m) => m.id === id)) return own.hasReadLease;
  const isSpare = readingSpares(view).some((m) => m.id === id);
  return headOf(view) !== undefined && (isSpare ? isReady : !lacksMajority);
}

type Gauge = readonly [name: string, help: string, read: (facts: ServerFacts) => number];

/** The gauges that etcd's alerts and dashboard read, under etcd's names. The head stands for the leader. */
const etcdGauges: readonly Gauge[] = [
  [
    'etcd_server_has_leader',
    '1 while the chain has a head that serves.',
    (facts) => Number(hasLeader(facts)),
  ],
  [
    'etcd_server_is_leader',
    '1 at the head.',
    (facts) => Number(hasLeader(facts) && headOf(facts.view)?.id === facts.id),
  ],
  [
    'etcd_mvcc_db_total_size_in_bytes',
    'The size of the store’s files.',
    ({ own }) => own.storeBytes,
  ],
  [
    'etcd_mvcc_db_total_size_in_use_in_bytes',
    'The estimated size of the live data in the store.',
    ({ own }) => own.liveBytes,
  ],
  [
    'etcd_debugging_mvcc_current_revision',
    'The revision of the committed data.',
    ({ own }) => own.revision,
  ],
  [
    'etcd_debugging_mvcc_compact_revision',
    'The oldest revision that can be read.',
    ({ own }) => own.historyFrom,
  ],
  [
    'etcd_server_proposals_pending',
    'Entries of the log that are not committed.',
    ({ own }) => own.index - own.watermark,
  ],
  // These are gauges in etcd, too.
  [
    'etcd_server_proposals_committed_total',
    'The index of the newest committed entry.',
    ({ own }) => own.watermark,
  ],
  [
    'etcd_server_proposals_applied_total',
    'The index of the newest applied entry: a node applies each at its commit.',
    ({ own }) => own.watermark,
  ],
];

export interface MeasuredServer {
  headsSeen(): number;
  /** The durations of the log's writes. */
  readonly syncs: Histogram;
  facts(): ServerFacts;
  quotaBytes(): number | undefined;
}

/** The metrics of a whole server under etcd's names. */
export function serverMetrics(metrics: Metrics, server: MeasuredServer): void {
  for (const [name, help, read] of etcdGauges)
    metrics.gauge(name, help, () => read(server.facts()));
  metrics.gauge(
    'etcd_server_quota_backend_bytes',
    'The quota; without one there is no series.',
    () => server.quotaBytes() ?? [],
  );
  metrics.counter(
    'etcd_server_leader_changes_seen_total',
    'Heads that this server has seen.',
    server.headsSeen,
  );
  metrics.histogram(
    'etcd_disk_wal_fsync_duration_seconds',
    'The time that a write of the log takes, with its sync.',
    () => [{ histogram: server.syncs }],
  );
}

/** @param meter of the operations of a proxy */
export function failedProposals(metrics: Metrics, meter: RequestMeter): void {
  metrics.counter(
    'etcd_server_proposals_failed_total',
    'Writes that the chain did not answer.',
    () =>
      meter.counts
        .filter(({ code }) => code === 'UNAVAILABLE' || code === 'DEADLINE_EXCEEDED')
        .filter(({ verb }) => !operationNamed(verb as Verb).isRead)
        .reduce((sum, { count }) => sum + count, 0),
  );
}

/** The calls of one method. */
export class MethodCounts {
  readonly labels: Readonly<Record<string, string>>;
  readonly handled = new Map<status, number>([[status.OK, 0]]);
  readonly seconds = new Histogram();
  started = 0;
  receivedBytes = 0;
  sentBytes = 0;

  constructor({ path, requestStream, responseStream }: Definition) {
    const [, service = '', method = ''] = path.split('/');
    const streamType = requestStream ? 'bidi_stream' : 'server_stream';
    const type = responseStream ? streamType : 'unary';
    this.labels = { grpc_type: type, grpc_service: service, grpc_method: method };
  }

  ended(code: status): void {
    this.handled.set(code, (this.handled.get(code) ?? 0) + 1);
  }
}

/** Counts the calls of etcd's API, over gRPC and HTTP, under the names and labels that etcd's alerts and dashboard read. */
export function callMetrics(metrics: Metrics, rows: readonly MethodCounts[]): void {
  metrics.counter('grpc_server_started_total', 'Calls of etcd’s API that have begun.', () =>
    rows.map(({ labels, started }) => ({ labels, value: started })),
  );
  metrics.counter('grpc_server_handled_total', 'Calls of etcd’s API that have ended.', () =>
    rows.flatMap(({ labels, handled }) =>
      [...handled].map(([code, value]) => ({
        labels: { ...labels, grpc_code: goName(code) },
        value,
      })),
    ),
  );
  metrics.histogram(
    'grpc_server_handling_seconds',
    'The duration of unary calls of etcd’s API.',
    () =>
      rows.flatMap(({ labels, seconds: histogram }) =>
        histogram.count > 0 ? [{ labels, histogram }] : [],
      ),
  );
  metrics.counter(
    'etcd_network_client_grpc_received_bytes_total',
    'Bytes of the requests to etcd’s API.',
    () => rows.reduce((sum, { receivedBytes }) => sum + receivedBytes, 0),
  );
  metrics.counter(
    'etcd_network_client_grpc_sent_bytes_total',
    'Bytes of the responses of etcd’s API.',
    () => rows.reduce((sum, { sentBytes }) => sum + sentBytes, 0),
  );
}
