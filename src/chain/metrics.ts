import { Standing } from '../gen/keychaindb/v1/coordinator.js';
import type { StorageEngine } from '../log/engine/engine.js';
import { fullnessOf, roughFullness } from '../model/operations/quota.js';
import { servesIn } from '../model/view.js';
import { type Metrics, type MetricTable, storageMetrics } from '../telemetry/metrics.js';
import { hasReadLease } from './protocol/reads/read-lease.js';
import { isReplica } from './protocol/reads/replica-reads.js';
import type { NodeState } from './protocol/state.js';
import type { NodeHandle } from './runtime.js';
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

const ofState: MetricTable<NodeState> = {
  revision: ['The revision of the committed data.', (s) => s.ledger.committedRevision],
  index: ['The newest entry of the log.', (s) => s.ledger.last.index],
  watermark: ['The newest entry known to be committed.', (s) => s.ledger.watermark.index],
  lag_entries: [
    'Entries of the log that are not known to be committed.',
    (s) => s.ledger.last.index - s.ledger.watermark.index,
  ],
  synced_index: ['The newest entry on the disk.', (s) => s.ledger.synced.index],
  log_start_index: ['The log begins after this entry.', (s) => s.kept.start.id.index],
  base_index: ['Log index of the newest checkpoint.', (s) => s.kept.base.id.index],
  state_compared_index: [
    'The whole state was equal to a neighbour’s since this entry; 0: not yet.',
    (s) => s.comparison.through,
  ],
  incomplete: ['1 while the store holds only a part of a state transfer.', (s) => s.incomplete],
  staged_keys: [
    'Dirty keys: something of them is staged above the watermark.',
    (s) => s.ledger.dirty.size,
  ],
  sessions: ['Clients whose outcomes are kept.', (s) => s.ledger.sessions.size],
  leases: ['Leases of clients.', (s) => s.ledger.leases.granted.size],
  tail_queries_sent_total: [
    'Watermark queries to the tail, since the last start or eviction.',
    (s) => s.counters.queriesSent,
  ],
  tail_queries_answered_total: [
    'Watermark queries answered as tail, since the last start or eviction.',
    (s) => s.counters.queriesAnswered,
  ],
  leases_expired_total: [
    'Leases that this node, as head, has ended because no keepalive came, since the last start or eviction.',
    (s) => s.counters.leasesExpired,
  ],
  replicas_fed: ['Spares that follow this node.', (s) => s.spares.size],
  view_epoch: ['The epoch of the newest view that was seen.', (s) => s.seen?.epoch ?? 0],
  active_epoch: ['The epoch that this node takes part in; 0: none.', (s) => s.active?.epoch ?? 0],
  serving: [
    '1 where this node is a serving member.',
    (s) => !s.removed && s.active !== undefined && servesIn(s.active, s.self),
  ],
  state_differs: [
    '1 where a neighbour’s state was found to be another one.',
    ({ findings: { damage, disputes } }) => disputes.length > 0 || Boolean(damage?.outlier),
  ],
  state_tied: [
    '1 where the state differs from another node’s, and an operator must choose one.',
    (s) => s.findings.disputes.some(({ standing }) => standing === Standing.TIED),
  ],
  store_damaged: [
    '1 where a record of this store can’t be read, or contradicts the log.',
    (s) => s.findings.damage?.outlier === '',
  ],
  store_checked_timestamp_seconds: [
    'When the whole store was last checked without a finding; 0: never.',
    (s) => s.findings.checkedAt / 1_000,
  ],
  disk_free_bytes: [
    'Free space of the file system of the data directory.',
    (s) => s.space.reading.disk?.freeBytes,
  ],
  disk_total_bytes: ['Size of that file system.', (s) => s.space.reading.disk?.totalBytes],
  disk_room_bytes: [
    'Free space beyond what compactions need; at 0 writes are refused.',
    (s) => s.space.diskRoomBytes,
  ],
  data_bytes: [
    'The data and its history, as the quota counts them.',
    (s) => s.space.reading.dataBytes,
  ],
  quota_bytes: ['The value of --quota-bytes; 0: no quota.', (s) => s.bounds.quotaBytes ?? 0],
  no_space: ['1 at a head that refuses writes for lack of space.', (s) => Boolean(s.space.alarm)],
};

const ofReadLease = (now: () => number): MetricTable<NodeState> => ({
  read_lease_valid: [
    '1 where every peer has promised: reads are answered here.',
    (s) => hasReadLease(s, now()),
  ],
  read_lease_remaining_seconds: [
    'Until the first promise of a peer runs out.',
    ({ readLeaseUntil: until }) =>
      Number.isFinite(until) ? Math.max(0, until - now()) / 1_000 : undefined,
  ],
});

const ofReplica = (now: () => number): MetricTable<NodeState> => ({
  replica_current: ['1 at a replica that answers strong reads.', (s) => s.replica.isCurrent],
  replica_lag_entries: [
    'Committed entries that a replica knows of, and lacks.',
    (s) => Math.max(0, s.replica.known - s.ledger.watermark.index),
  ],
  replica_lag_seconds: [
    'A replica has all that was committed this long ago.',
    (s) => (now() - s.replica.confirmedAt) / 1_000,
  ],
});

/** These are 0 before the first incarnation. */
const ofNode: MetricTable<Partial<NodeHandle>> = {
  chain_position: [
    'Place in the chain: 1 is the head; 0: none.',
    (n) => n.tracing?.place?.position ?? 0,
  ],
  chain_role: [
    '1 at the role that this node has in the chain.',
    (n) => n.tracing?.place && [{ labels: { chain_role: n.tracing.place.role }, value: 1 }],
  ],
  prefix_quota_used_ratio: [
    'At the head: the used share of the fullest quota of a prefix, in keys or bytes, rounded down to 0.05. Otherwise 0.',
    ({ fullestQuota: fullest }) =>
      fullest === undefined ? 0 : roughFullness(fullnessOf(fullest, fullest.quota)),
  ],
  limit_used: [
    'Live keys, leases, watches, and bytes of users and roles, by the label `limit`.',
    (n) =>
      Object.entries(n.limits ?? {}).map(([limit, { used }]) => ({
        labels: { limit },
        value: used,
      })),
  ],
  limit_max: [
    'At this figure the node refuses more of them.',
    (n) =>
      Object.entries(n.limits ?? {}).flatMap(([limit, { max }]) =>
        Number.isFinite(max) ? [{ labels: { limit }, value: max }] : [],
      ),
  ],
  object_cache_bytes: ['Approximate size of the value cache.', (n) => n.versions?.bytes ?? 0],
  object_cache_hits_total: [
    'Reads that found their value in the cache, since the last start or eviction.',
    (n) => n.versions?.hits ?? 0,
  ],
  object_cache_misses_total: [
    'Reads that loaded their value from the disk, since the last start or eviction.',
    (n) => n.versions?.misses ?? 0,
  ],
  reads_waited_total: [
    'Reads that have waited for another node, since the last start or eviction.',
    (n) => n.readsWaited ?? 0,
  ],
  watches: ['Watches of clients and proxies.', (n) => n.watches?.count ?? 0],
  watches_behind: [
    'Watches that are behind: they began in the past, or their clients read slowly.',
    (n) => n.watches?.behind ?? 0,
  ],
  watch_events_total: [
    'Events sent to watches since the last start or eviction; each counts once for each watch.',
    (n) => n.watches?.meter.events ?? 0,
  ],
  link_messages_total: [
    'Messages to successors, since the last start or eviction.',
    (n) => n.links?.meter.messages ?? 0,
  ],
  link_entries_total: [
    'Entries sent to successors, since the last start or eviction.',
    (n) => n.links?.meter.entries ?? 0,
  ],
};

const histograms = [
  ['syncs', 'log_sync_duration_seconds', 'Time from the start of a batch to the end of its fsync.'],
  [
    'forwards',
    'chain_forward_duration_seconds',
    'From sending a block to its sync at the successor.',
  ],
  ['commits', 'chain_commit_duration_seconds', 'From a block’s arrival to its commit.'],
  ['batches', 'log_batch_entries', 'Entries in a group commit.'],
] as const;

/** The metrics of a chain node (docs/reference/metrics.md). */
export function nodeMetrics({ metrics, meter, node, now, engine }: NodeMetricsOptions): void {
  metrics.requests(meter.requests);
  metrics.table({ ...ofState, ...ofReadLease(now) }, () => node()?.state);
  metrics.table(ofReplica(now), () => {
    const state = node()?.state;
    return state !== undefined && isReplica(state) ? state : undefined;
  });
  metrics.table(ofNode, () => node() ?? {});
  const incarnations =
    'Starts of the node within this process: one, and one more after each eviction or resync.';
  metrics.counter('keychaindb_incarnations_total', incarnations, () => meter.incarnations);
  for (const [field, name, help] of histograms) {
    metrics.histogram(`keychaindb_${name}`, help, () => [{ histogram: meter[field] }]);
  }
  metrics.queues(() => node()?.queues ?? []);
  storageMetrics(metrics, engine);
  const ofBlobs = 'Bytes in blob files, which hold large values outside of the tables.';
  metrics.gauge('keychaindb_blob_bytes', ofBlobs, () => engine.blobBytes);
}
