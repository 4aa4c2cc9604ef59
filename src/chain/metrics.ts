import type { StorageEngine } from '../log/engine.js';
import type { Metrics } from '../telemetry/metrics.js';
import { storageMetrics } from '../telemetry/storage-metrics.js';
import type { NodeHandle } from './node.js';
import { hasReadLease } from './protocol/read-lease.js';
import { isReplica } from './protocol/replica-reads.js';
import type { NodeState } from './protocol/state.js';
import { servesIn } from './protocol/views.js';
import type { NodeMeter } from './telemetry/meter.js';

export interface NodeMetricsOptions {
  readonly metrics: Metrics;
  readonly meter: NodeMeter;
  /** The present incarnation; undefined before the first. */
  readonly node: () => NodeHandle | undefined;
  /** Monotonic milliseconds. */
  readonly now: () => number;
  readonly engine: StorageEngine;
}

/** The metrics of a chain node (docs/reference/metrics.md). */
export function nodeMetrics({ metrics, meter, node, now, engine }: NodeMetricsOptions): void {
  const read = (of: (state: NodeState) => number) => () => {
    const state = node()?.state;
    return state === undefined ? Number.NaN : of(state);
  };
  const gauge: StateGauge = (name, help, of) => metrics.gauge(`keychaindb_${name}`, help, read(of));
  metrics.requests(meter.requests);
  logGauges(gauge);
  metrics.counter(
    'keychaindb_tail_queries_sent_total',
    'Watermark queries to the tail, of this incarnation.',
    read(({ counters }) => counters.queriesSent),
  );
  metrics.counter(
    'keychaindb_tail_queries_answered_total',
    'Watermark queries answered as tail, of this incarnation.',
    read(({ counters }) => counters.queriesAnswered),
  );
  metrics.counter(
    'keychaindb_leases_expired_total',
    'Leases that this node, as head, has ended because no keepalive came, of this incarnation.',
    read(({ counters }) => counters.leasesExpired),
  );
  readLeaseGauges(gauge, now);
  replicaGauges(gauge, now);
  viewGauges(gauge);
  damageGauges(gauge);
  spaceGauges(gauge);
  placeGauges(gauge, metrics, node);
  cacheMetrics(metrics, node);
  metrics.counter('keychaindb_incarnations_total', 'Incarnations since the process began.', () => {
    return meter.incarnations;
  });
  watchMetrics(metrics, node);
  linkCounters(metrics, node);
  histograms(metrics, meter);
  metrics.queues(() => node()?.queues ?? []);
  storageMetrics(metrics, engine);
}

/** Defines a gauge that is read from the state of the present incarnation. */
type StateGauge = (name: string, help: string, of: (state: NodeState) => number) => void;

function logGauges(gauge: StateGauge): void {
  gauge(
    'revision',
    'The revision of the committed data.',
    ({ ledger }) => ledger.committedRevision,
  );
  gauge('index', 'The newest entry of the log.', ({ ledger }) => ledger.last.index);
  gauge('watermark', 'The newest entry known to be committed.', ({ ledger }) => {
    return ledger.watermark.index;
  });
  gauge('lag_entries', 'Entries of the log that are not known to be committed.', ({ ledger }) => {
    return ledger.last.index - ledger.watermark.index;
  });
  // The names that end with `_revision` are deprecated aliases.
  for (const end of ['index', 'revision']) {
    gauge(`synced_${end}`, 'The newest entry on the disk.', ({ ledger }) => ledger.synced.index);
    gauge(`log_start_${end}`, 'The log begins after this entry.', (s) => s.kept.start.id.index);
    gauge(`base_${end}`, 'Log index of the newest checkpoint.', (s) => {
      return s.kept.base.id.index;
    });
    gauge(
      `state_compared_${end}`,
      'The whole state was equal to the predecessor’s since this entry; 0: not yet.',
      (s) => s.comparison.through,
    );
  }
  gauge('incomplete', '1 while the node receives a state transfer.', (s) => (s.incomplete ? 1 : 0));
  gauge('staged_keys', 'Dirty keys: something of them is staged above the watermark.', (s) => {
    return s.ledger.dirty.size;
  });
  gauge('sessions', 'Clients whose outcomes are kept.', ({ ledger }) => ledger.sessions.size);
  gauge('leases', 'Leases of clients.', ({ ledger }) => ledger.leases.granted.size);
}

function readLeaseGauges(gauge: StateGauge, now: () => number): void {
  // The names without `read_` are deprecated aliases.
  for (const name of ['read_lease_valid', 'lease_valid']) {
    gauge(name, '1 where every peer has promised: reads are answered here.', (s) => {
      return hasReadLease(s, now()) ? 1 : 0;
    });
  }
  for (const name of ['read_lease_remaining_seconds', 'lease_remaining_seconds']) {
    gauge(name, 'Until the first promise of a peer runs out.', (s) => {
      const until = s.readLeaseUntil;
      return Number.isFinite(until) ? Math.max(0, until - now()) / 1_000 : Number.NaN;
    });
  }
}

function replicaGauges(gauge: StateGauge, now: () => number): void {
  const ofReplica = (name: string, help: string, of: (state: NodeState) => number): void =>
    gauge(`replica_${name}`, help, (s) => (isReplica(s) ? of(s) : Number.NaN));
  ofReplica('current', '1 at a replica that answers strong reads.', (s) =>
    Number(s.replica.isCurrent),
  );
  ofReplica('lag_entries', 'Committed entries that a replica knows of, and lacks.', (s) => {
    return Math.max(0, s.replica.known - s.ledger.watermark.index);
  });
  ofReplica('lag_seconds', 'A replica has all that was committed this long ago.', (s) => {
    return (now() - s.replica.confirmedAt) / 1_000;
  });
  gauge('replicas_fed', 'Spares that follow this node.', (s) => s.spares.size);
}

function viewGauges(gauge: StateGauge): void {
  gauge('view_epoch', 'The epoch of the newest view that was seen.', (s) => s.seen?.epoch ?? 0);
  gauge('active_epoch', 'The epoch that this node takes part in; 0: none.', (s) => {
    return s.active?.epoch ?? 0;
  });
}

function damageGauges(gauge: StateGauge): void {
  gauge('state_differs', '1 where a neighbour’s state was found to be another one.', (s) => {
    return s.damage !== undefined && s.damage.outlier !== '' ? 1 : 0;
  });
  gauge('store_damaged', '1 where a record of this store can’t be read.', (s) => {
    return s.damage?.outlier === '' ? 1 : 0;
  });
}

function spaceGauges(gauge: StateGauge): void {
  gauge('disk_free_bytes', 'Free space of the file system of the data directory.', (s) => {
    return s.space.reading.disk?.freeBytes ?? Number.NaN;
  });
  gauge('disk_total_bytes', 'Size of that file system.', (s) => {
    return s.space.reading.disk?.totalBytes ?? Number.NaN;
  });
  gauge(
    'disk_room_bytes',
    'Free space beyond what compactions need; at 0 writes are refused.',
    (s) => {
      return s.space.diskRoomBytes ?? Number.NaN;
    },
  );
  gauge('data_bytes', 'The data and its history, as the quota counts them.', (s) => {
    return s.space.reading.dataBytes;
  });
  gauge('quota_bytes', 'The value of --quota-bytes; 0: no quota.', (s) => s.bounds.quotaBytes ?? 0);
  gauge('no_space', '1 at a head that refuses writes for lack of space.', (s) => {
    return s.space.alarm === undefined ? 0 : 1;
  });
}

type PresentNode = NodeMetricsOptions['node'];

function placeGauges(gauge: StateGauge, metrics: Metrics, node: PresentNode): void {
  gauge('serving', '1 where this node is a serving member.', (s) => {
    return !s.removed && s.active !== undefined && servesIn(s.active, s.self) ? 1 : 0;
  });
  metrics.gauge('keychaindb_chain_position', 'Place in the chain: 1 is the head; 0: none.', () => {
    return node()?.tracing.place?.position ?? 0;
  });
  metrics.gauge('keychaindb_chain_role', '1 at the role that this node has in the chain.', () => {
    const role = node()?.tracing.place?.role;
    return role === undefined ? [] : [{ labels: { chain_role: role }, value: 1 }];
  });
}

function cacheMetrics(metrics: Metrics, node: PresentNode): void {
  metrics.gauge('keychaindb_object_cache_bytes', 'Approximate size of the value cache.', () => {
    return node()?.objectCache.bytes ?? 0;
  });
  metrics.counter(
    'keychaindb_object_cache_hits_total',
    'Reads that found their value in the cache, in this incarnation.',
    () => node()?.objectCache.hits ?? 0,
  );
  metrics.counter(
    'keychaindb_object_cache_misses_total',
    'Reads that loaded their value from the disk, in this incarnation.',
    () => node()?.objectCache.misses ?? 0,
  );
}

function watchMetrics(metrics: Metrics, node: PresentNode): void {
  metrics.gauge('keychaindb_watches', 'Watches of clients and proxies.', () => {
    return node()?.watches.count ?? 0;
  });
  metrics.gauge(
    'keychaindb_watches_behind',
    'Watches that are behind: they began in the past, or their clients read slowly.',
    () => node()?.watches.behind ?? 0,
  );
  metrics.counter(
    'keychaindb_watch_events_total',
    'Events sent to watches in this incarnation; each counts once for each watch.',
    () => node()?.watches.meter.events ?? 0,
  );
}

function linkCounters(metrics: Metrics, node: PresentNode): void {
  metrics.counter(
    'keychaindb_link_messages_total',
    'Messages to successors, of this incarnation.',
    () => node()?.linkMeter.messages ?? 0,
  );
  metrics.counter(
    'keychaindb_link_entries_total',
    'Entries sent to successors, of this incarnation.',
    () => node()?.linkMeter.entries ?? 0,
  );
}

function histograms(metrics: Metrics, meter: NodeMeter): void {
  const one = (name: string, help: string, histogram: NodeMeter['syncs']): void =>
    metrics.histogram(`keychaindb_${name}`, help, () => [{ histogram }]);
  one(
    'log_sync_duration_seconds',
    'Time from the start of a batch to the end of its fsync.',
    meter.syncs,
  );
  one(
    'chain_forward_duration_seconds',
    'From sending a block to its sync at the successor.',
    meter.forwards,
  );
  one('chain_commit_duration_seconds', 'From a block’s arrival to its commit.', meter.commits);
  one('log_batch_entries', 'Entries in a group commit.', meter.batches);
}
