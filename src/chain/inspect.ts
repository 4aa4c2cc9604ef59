import { watchesMax } from '../base/memory-bounds.js';
import type { InspectResponse } from '../gen/keychaindb/v1/chain.js';
import type { DescribeResponse } from '../gen/keychaindb/v1/server.js';
import type { StorageEngine } from '../log/engine/engine.js';
import type { EventLog } from '../log/event-log.js';
import { readVerbs, writeVerbs } from '../model/operations/lookup.js';
import type { Queue } from '../telemetry/metrics.js';
import type { RequestMeter } from '../telemetry/request-meter.js';
import { leasesMax, parkedReadsMax, stagedBytesMax, stagedEntriesMax } from './protocol/limits.js';
import { hasReadLease } from './protocol/reads/read-lease.js';
import type { NodeState } from './protocol/state.js';
import { loadingReadsMax, type Reads } from './requests/reads.js';
import type { Writes } from './requests/writes.js';
import type { StoredHash } from './store/state-hash.js';
import type { Links } from './streams/chain-streams.js';
import { linkWindowBytesMax } from './streams/forwarder.js';
import type { Watches } from './watches/watches.js';

/* What a node shows to operators. */

/** The answer of Inspect: how far this node is, and the hash of its state if the caller asked for it. */
export function inspect(
  state: NodeState,
  log: EventLog,
  links: Links['meter'],
  requests: RequestMeter,
  hashed: StoredHash | undefined,
  now: number,
): InspectResponse {
  const { ledger, counters } = state;
  return {
    node: { id: state.self.id, incarnation: state.self.incarnation },
    seen: state.seen,
    activeEpoch: state.active?.epoch ?? 0,
    last: ledger.last,
    synced: ledger.synced,
    watermark: ledger.watermark,
    authority: state.authority,
    hasReadLease: hasReadLease(state, now),
    queriesAnswered: counters.queriesAnswered,
    queriesSent: counters.queriesSent,
    stateHash: hashed?.hash ?? '',
    hashedAt: hashed?.watermark,
    reads: requests.total(readVerbs),
    writes: requests.total(writeVerbs),
    syncedBatches: log.meter.batches,
    entriesAppended: log.meter.entries,
    linkMessages: links.messages,
    entriesForwarded: links.entries,
  };
}

export interface NodeFacts {
  /** Undefined while the node opens its store. */
  readonly state: NodeState | undefined;
  readonly engine: Pick<StorageEngine, 'property' | 'blobBytes'>;
  /** Of the records of all kept versions. */
  readonly versionBytes?: number | undefined;
  /** The size of the store's files. */
  readonly storeBytes: number;
  /** Monotonic milliseconds. */
  readonly now: number;
}

/** The node's part of `Server.Describe`. */
export function describeNode(facts: NodeFacts): Omit<DescribeResponse, 'clientUrls'> {
  const { state, engine, versionBytes = Infinity, storeBytes, now } = facts;
  const bytesOf = (name: string): number => engine.property?.(`rocksdb.${name}`) ?? Number.NaN;
  const inBlobs = Math.min(engine.blobBytes ?? 0, versionBytes);
  const estimate =
    inBlobs + bytesOf('estimate-live-data-size') + bytesOf('cur-size-all-mem-tables');
  return {
    revision: state?.ledger.committedRevision ?? 0,
    historyFrom: state?.ledger.historyFrom ?? 0,
    index: state?.ledger.last.index ?? 0,
    watermark: state?.ledger.watermark.index ?? 0,
    hasReadLease: state !== undefined && hasReadLease(state, now),
    storeBytes,
    // LevelDB has no such estimate.
    liveBytes: Number.isNaN(estimate) ? storeBytes : Math.min(estimate, storeBytes),
  };
}

export function queuesOf(
  { ledger, waiting }: NodeState,
  {
    reads,
    writes,
    links,
    watches,
  }: { reads: Reads; writes: Writes; links: Links; watches: Watches },
): readonly Queue[] {
  return [
    { name: 'staged_entries', length: ledger.stagedEntries, limit: stagedEntriesMax },
    { name: 'staged_bytes', length: ledger.stagedBytes, limit: stagedBytesMax },
    { name: 'parked_reads', length: waiting.reads.length + reads.heldCount, limit: parkedReadsMax },
    { name: 'loading_reads', length: reads.loading, limit: loadingReadsMax },
    { name: 'collecting_bytes', length: writes.bytes, limit: stagedBytesMax },
    { name: 'link_window_bytes', length: links.windowBytes, limit: linkWindowBytesMax },
    { name: 'watches', length: watches.count, limit: watchesMax },
    { name: 'leases', length: ledger.leases.granted.size, limit: leasesMax },
  ];
}
