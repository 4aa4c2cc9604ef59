import { leasesMax, parkedReadsMax, stagedBytesMax, stagedEntriesMax } from './protocol/limits.js';
import type { NodeState } from './protocol/state.js';
import { loadingReadsMax } from './requests/limits.js';
import type { Requests } from './requests/requests.js';
import { linkWindowBytesMax } from './streams/limits.js';
import { watchesMax } from './watches/limits.js';

/** A queue and its bound. */
export interface Queue {
  readonly name: string;
  readonly length: number;
  readonly limit: number;
}

/** The queues of a node, with their lengths and limits. */
export function queuesOf(
  { ledger, waiting }: NodeState,
  { collectingBytes, loadingReads, heldReads }: Requests,
  linkWindowBytes: number,
  watches: number,
): readonly Queue[] {
  const reads = waiting.awaitingReadLease.length + waiting.parked.length + heldReads;
  return [
    { name: 'staged_entries', length: ledger.stagedEntries, limit: stagedEntriesMax },
    { name: 'staged_bytes', length: ledger.stagedBytes, limit: stagedBytesMax },
    { name: 'parked_reads', length: reads, limit: parkedReadsMax },
    { name: 'loading_reads', length: loadingReads, limit: loadingReadsMax },
    { name: 'collecting_bytes', length: collectingBytes, limit: stagedBytesMax },
    { name: 'link_window_bytes', length: linkWindowBytes, limit: linkWindowBytesMax },
    { name: 'watches', length: watches, limit: watchesMax },
    { name: 'leases', length: ledger.leases.granted.size, limit: leasesMax },
  ];
}
