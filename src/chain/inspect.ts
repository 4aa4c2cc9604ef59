import { readVerbs, writeVerbs } from '../data/lookup.js';
import type { InspectResponse } from '../gen/keychaindb/v1/chain.js';
import type { EventLog } from '../log/event-log.js';
import type { RequestMeter } from '../telemetry/request-meter.js';
import { hasReadLease } from './protocol/read-lease.js';
import type { NodeState } from './protocol/state.js';
import type { StoredHash } from './store/state-hash.js';
import type { ForwardMeter } from './streams/forwarder.js';

/** The answer of Inspect: how far this node is, and the hash of its state if the caller asked for it. */
export function inspect(
  state: NodeState,
  log: EventLog,
  links: ForwardMeter,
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
