import { recordLevelKnown } from '../../base/record-level.js';
import { RenewingMap } from '../../base/renewing-map.js';
import { promiseMs } from '../../base/timing.js';
import type { View } from '../../gen/keychaindb/v1/coordinator.js';
import type { TransferProgress } from '../../gen/keychaindb/v1/log.js';
import type { StoredFindings } from '../../gen/keychaindb/v1/store.js';
import { type OperationLimits, operationLimitsDefault } from '../../model/operations/limits.js';
import { everyoneIn, nameKey } from '../../model/view.js';
import { emptyLedger } from '../ledger/fold.js';
import type { Ledger } from '../ledger/ledger.js';
import { everythingKept, type Kept, type LogBounds } from '../ledger/log-range.js';
import { type ComparePace, comparePaceDefault, emptyComparison } from './divergence/comparison.js';
import { findingsFrom } from './divergence/findings.js';
import { noKeyLeases } from './expiry/key-leases.js';
import { logBoundsDefault, sessionSilenceMs } from './limits.js';
import { newReplica } from './reads/replica-reads.js';
import type { NodeIdentity, NodeState, NodeTiming } from './state.js';
import { noCredits } from './writes/quota-check.js';
import { spaceAtStart } from './writes/space.js';

/** The state that a process finds on its disk. */
export interface Remembered {
  readonly ledger?: Ledger;
  readonly kept?: Kept;
  /** The store holds only this part of a snapshot. */
  readonly transferred?: TransferProgress;
  readonly seen?: View | undefined;
  readonly readLeaseMaxMs?: number;
  readonly servedEpoch?: number;
  readonly findings?: StoredFindings | undefined;
}

export interface StartOptions {
  readonly pace?: ComparePace | undefined;
  readonly bounds?: LogBounds;
  readonly silenceMs?: number | undefined;
  readonly limits?: OperationLimits;
  readonly recordLevel?: number | undefined;
  readonly disk?: NodeState['space']['reading']['disk'];
}

/** The state of a process that takes part in no view yet; `now`: monotonic milliseconds of its start (R5). */
export function startState(
  self: NodeIdentity,
  chainId: number,
  timing: NodeTiming,
  now: number,
  remembered: Remembered = {},
  {
    pace = comparePaceDefault,
    bounds = logBoundsDefault,
    silenceMs = sessionSilenceMs,
    limits = operationLimitsDefault,
    recordLevel = recordLevelKnown,
    disk,
  }: StartOptions = {},
): NodeState {
  const readLeaseMaxMs = remembered.readLeaseMaxMs ?? 0;
  const { seen } = remembered;
  return {
    self,
    chainId,
    recordLevel,
    timing,
    ledger: remembered.ledger ?? emptyLedger(),
    bounds,
    limits,
    kept: remembered.kept ?? everythingKept,
    incomplete: remembered.transferred !== undefined,
    transferred: remembered.transferred,
    seen,
    active: undefined,
    removed: false,
    // A store without a record of its read leases may be new, or may have lost the record: the node waits in both cases.
    bootWaitUntil: now + promiseMs(Math.max(readLeaseMaxMs, timing.readLeaseMs), timing.drift),
    readLeaseMaxMs,
    servedEpoch: remembered.servedEpoch ?? 0,
    given: new Map(),
    held: new Map(),
    needed: [],
    readLeaseUntil: Number.NEGATIVE_INFINITY,
    seenStores: storesIn(seen),
    stopped: new Set(),
    lastGrant: new Map(),
    up: undefined,
    down: undefined,
    hellos: [],
    spares: new Map(),
    sparing: { dials: 0, progress: { dial: 0, index: 0, at: now }, offeredAt: now },
    replica: newReplica(now),
    upHeardAt: now,
    nextDial: 1,
    authority: false,
    authorityAt: undefined,
    waiting: noRequests(),
    nextNonce: 1,
    comparison: emptyComparison(pace, now, remembered.findings?.isCopy),
    findings: findingsFrom(remembered.findings),
    counters: { queriesAnswered: 0, queriesSent: 0, readsWaited: 0, leasesExpired: 0 },
    readLeasesDroppedAt: Number.NEGATIVE_INFINITY,
    lastTick: undefined,
    lastPromiseRound: Number.NEGATIVE_INFINITY,
    historyMarks: [],
    space: spaceAtStart(disk),
    credits: noCredits(),
    silence: { afterMs: silenceMs, marks: [], lookAt: now, found: [], through: 0 },
    leaseTimes: {
      ends: new WeakMap(),
      keyLeases: noKeyLeases(),
      isExpiryNear: false,
      hasTakenOver: false,
      stalledMs: 0,
      tickedAt: now,
      lookAt: now,
    },
  };
}

function storesIn(view: View | undefined): Map<string, Uint8Array> {
  const known = (view === undefined ? [] : everyoneIn(view)).filter((m) => m.storeId.length > 0);
  return new Map(known.map((m) => [nameKey(m), m.storeId]));
}

function noRequests(): NodeState['waiting'] {
  return {
    writes: new RenewingMap(),
    resultBytes: 0,
    reads: [],
    leases: [],
    query: undefined,
    queries: [],
    replicaQueries: [],
  };
}
