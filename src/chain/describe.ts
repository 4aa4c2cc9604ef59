import type { DescribeResponse } from '../gen/keychaindb/v1/server.js';
import type { StorageEngine } from '../log/engine.js';
import { hasReadLease } from './protocol/read-lease.js';
import type { NodeState } from './protocol/state.js';

export interface NodeFacts {
  /** Undefined while the node opens its store. */
  readonly state: NodeState | undefined;
  readonly engine: Pick<StorageEngine, 'property'>;
  /** The size of the store's files. */
  readonly storeBytes: number;
  /** Monotonic milliseconds. */
  readonly now: number;
}

/** The node's part of `Server.Describe`. */
export function describeNode(facts: NodeFacts): Omit<DescribeResponse, 'clientUrls'> {
  const { state, engine, storeBytes, now } = facts;
  const bytesOf = (name: string): number => engine.property?.(`rocksdb.${name}`) ?? Number.NaN;
  const estimate = bytesOf('estimate-live-data-size') + bytesOf('cur-size-all-mem-tables');
  return {
    revision: state?.ledger.committedRevision ?? 0,
    historyFrom: state?.ledger.historyFrom ?? 0,
    index: state?.ledger.last.index ?? 0,
    watermark: state?.ledger.watermark.index ?? 0,
    hasReadLease: state !== undefined && !state.removed && hasReadLease(state, now),
    storeBytes,
    // LevelDB has no such estimate.
    liveBytes: Number.isNaN(estimate) ? storeBytes : Math.min(estimate, storeBytes),
  };
}
