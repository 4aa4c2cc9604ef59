import { writesMax } from '../rpc/retry/request-ids.js';
import { type Metrics, type MetricTable, membersByState } from '../telemetry/metrics.js';
import type { RequestMeter } from '../telemetry/request-meter.js';
import * as limits from './routing/limits.js';
import type { ProxyHandle } from './runtime.js';
import type { ProxyWatches } from './watches.js';

const ofRouting: MetricTable<ProxyHandle['state']> = {
  attempts_total: ['Attempts at nodes: more than requests is retries.', (s) => s.nextAttempt - 1],
  view_epoch: ['The epoch of the newest view that was seen.', (s) => s.view?.epoch ?? 0],
  members: ['Members of the newest view by state.', (s) => membersByState(s.view), 'first'],
  node_connected: [
    '1 where the link to a node is up.',
    (s) => [...s.nodes.values()].map((n) => ({ labels: { node: n.id }, value: +n.connected })),
    'min',
  ],
  node_in_flight: [
    'Attempts at a node that wait for an answer.',
    (s) => [...s.nodes.values()].map((n) => ({ labels: { node: n.id }, value: n.inFlight })),
    'sum',
  ],
};

const ofWatches: MetricTable<ProxyWatches['watches']> = {
  watches: ['Watches of clients.', (w) => w.count, 'sum'],
  watches_behind: [
    'Watches whose clients read slowly, or that no node serves.',
    (w) => w.behind,
    'sum',
  ],
  watch_events_total: ['Events sent to watches; each counts once for each watch.', (w) => w.events],
};

/** The metrics of a proxy (docs/reference/metrics.md). */
export function proxyMetrics(
  metrics: Metrics,
  meter: RequestMeter,
  { state, queue }: ProxyHandle,
  watches: ProxyWatches['watches'],
): void {
  metrics.requests(meter);
  metrics.table(ofRouting, () => state);
  metrics.table(ofWatches, () => watches);
  metrics.queues(() => [
    { name: 'waiting_bytes', length: queue.bytes, limit: queue.limit },
    { name: 'operations', length: state.pendings.size, limit: limits.operationsMax },
    { name: 'operation_bytes', length: state.pendingBytes, limit: limits.operationBytesMax },
    { name: 'own_writes', length: state.writeIds.inUse, limit: writesMax },
  ]);
}
