import { AwakeClock } from '../base/awake-clock.js';
import type { Clock } from '../base/clock.js';
import { uint32Max } from '../base/limits.js';
import { type Peak, peakOf } from '../base/peak.js';
import type { ProcessUsage } from '../base/process-usage.js';
import type { Timing } from '../base/timing.js';
import type { NodeVitals } from '../gen/keychaindb/v1/coordinator.js';
import type { EventLog } from '../log/event-log.js';
import type { Records } from '../log/records.js';
import { countsIn } from '../model/view.js';
import type { NodeState } from './protocol/state.js';
import type { SpaceReport } from './protocol/writes/space.js';

/*
 * What a node measures about its disk, its process and its peers. It judges nothing: no limit fits all machines, so the coordinators
 * compare the members with each other (src/coordinator/detector/slowness.ts).
 */

export interface VitalsParts {
  readonly clock: Pick<Clock, 'monotonic'>;
  readonly timing: Pick<Timing, 'heartbeatMs' | 'detectionMs'>;
  readonly log: Pick<EventLog, 'last' | 'synced'>;
  readonly records: Pick<Records, 'space' | 'write' | 'fileBytes'>;
  readonly usage?: ProcessUsage | undefined;
}

/** A report covers this many milliseconds. */
const windowMs = 1_000;
/** Round trips are reported for longer: a peer answers only ten times a second, so a lossy link has seconds without a loss. */
const roundTripWindowMs = 2_000;
const syncSamplesMax = 31;
/** Milliseconds without a sync before a probe. */
const probeMs = 400;
/** Milliseconds for which a pause is reported. */
const pauseMemoryMs = 30_000;
/** A process that used this share of a core between two ticks was late because of its own work. */
const busyShare = 0.1;
/** A process that used this share has no wake-ups to save. */
const strainedShare = 0.25;

export class Vitals {
  readonly #parts: VitalsParts;
  readonly #pauses: Peak[];
  /** Times the disk: a pause of the process is not the disk's fault. */
  readonly #awake: AwakeClock;
  readonly #startedAt: number;
  #syncingSince: number | undefined;
  readonly #syncs: Peak[] = [];
  #longestSync: Peak | undefined;
  /** For each peer, the round trips that no later one exceeds: the longest comes first. */
  readonly #roundTrips = new Map<string, readonly Peak[]>();
  #lastTick: { readonly at: number; readonly cpuMs: number } | undefined;
  #gap = { at: 0, ms: 0, isBusy: false };
  #isStrained = false;
  /** Since when entries have been staged above this watermark. */
  #stall: { readonly watermark: number; readonly since: number } | undefined;
  #fileBytes = Number.NaN;
  #resident = { at: Number.NEGATIVE_INFINITY, bytes: 0 };

  /** @param pauses of the process; the array outlives this incarnation, because a pause often ends one */
  constructor(parts: VitalsParts, pauses: Peak[]) {
    this.#parts = parts;
    this.#pauses = pauses;
    this.#awake = new AwakeClock(parts.clock, 2 * parts.timing.heartbeatMs);
    this.#startedAt = this.#awake.monotonic();
  }

  /** The age of the running sync in milliseconds; 0: none runs. */
  get stuckMs(): number {
    const now = this.#awake.monotonic();
    return now - (this.#syncingSince ?? now);
  }

  /** For how long staged entries have waited without any commit, as of the last tick. */
  get stalledMs(): number {
    return this.#stall === undefined ? 0 : this.#awake.monotonic() - this.#stall.since;
  }

  /** Call this at every tick. */
  noteCommits({ last, watermark }: Pick<NodeState['ledger'], 'last' | 'watermark'>): void {
    if (last.index === watermark.index) this.#stall = undefined;
    else if (this.#stall?.watermark !== watermark.index) {
      this.#stall = { watermark: watermark.index, since: this.#awake.monotonic() };
    }
  }

  /** By how much the latest tick of the last second was late. A message may be read before the tick that is overdue now. */
  get gapMs(): number {
    const { clock, timing } = this.#parts;
    const now = clock.monotonic();
    const overdueMs = now - (this.#lastTick?.at ?? now) - timing.heartbeatMs;
    return Math.max(0, this.#gap.ms - timing.heartbeatMs / 4, overdueMs);
  }

  /** The log was given something to sync. */
  syncAsked(): void {
    this.#syncingSince ??= this.#awake.monotonic();
  }

  synced(): void {
    const { log } = this.#parts;
    const at = this.#awake.monotonic();
    if (this.#syncingSince !== undefined) {
      const sync = { at, ms: at - this.#syncingSince };
      this.#longestSync = peakOf(this.#longestSync, sync, 2 * windowMs);
      if (this.#syncs.push(sync) > syncSamplesMax) this.#syncs.shift();
    }
    this.#syncingSince = log.last.index > log.synced.index ? at : undefined;
  }

  /** Syncs an empty batch if the disk has been idle for a while. */
  probe(): void {
    const idleMs = this.#awake.monotonic() - (this.#syncs.at(-1)?.at ?? this.#startedAt);
    if (this.#syncingSince !== undefined || idleMs < probeMs) return;
    this.#parts.records.write([], { sync: true });
    this.syncAsked();
  }

  /** A peer has granted a promise, `ms` after the request. */
  answered(peer: string, ms: number, at: number): void {
    const longer = (this.#roundTrips.get(peer) ?? []).filter((each) => each.ms > ms);
    this.#roundTrips.set(peer, [...longer, { at, ms }]);
  }

  /** The last tick was late, or the process works hard: rare ticks would not measure its turns. */
  get isStrained(): boolean {
    return this.#isStrained;
  }

  /** @param everyMs the interval of the ticks; gaps are reported as if it were a quarter of the heartbeat interval */
  ticked(at: number, everyMs = this.#parts.timing.heartbeatMs / 4): void {
    const { usage, timing } = this.#parts;
    const pauses = this.#pauses;
    this.#awake.monotonic();
    const cpuMs = usage?.cpuMs() ?? 0;
    const last = this.#lastTick ?? { at, cpuMs };
    this.#lastTick = { at, cpuMs };
    const ms = at - last.at;
    const usedMs = cpuMs - last.cpuMs;
    const isBusy = usedMs > busyShare * ms;
    const lateMs = ms - everyMs;
    this.#isStrained = lateMs >= timing.heartbeatMs / 5 || usedMs > strainedShare * ms;
    this.#gap = peakOf(this.#gap, { at, ms: Math.max(0, lateMs + timing.heartbeatMs / 4), isBusy });
    if (ms > timing.detectionMs / 2 + timing.heartbeatMs / 2 && !isBusy) pauses.push({ at, ms });
    while (at - (pauses[0]?.at ?? at) > pauseMemoryMs) pauses.shift();
  }

  report(now: number): Omit<NodeVitals, keyof SpaceReport> {
    const { records, usage } = this.#parts;
    const awake = this.#awake.monotonic();
    const recent = this.#syncs.filter(({ at }) => awake - at < windowMs);
    const syncs = (recent.length > 0 ? recent : this.#syncs.slice(-1)).map(({ ms }) => ms);
    const medianMs = syncs.sort((a, b) => a - b)[(syncs.length - 1) >> 1] ?? 0;
    const syncMs = Math.max(medianMs, this.stuckMs);
    for (const [peer, all] of this.#roundTrips) {
      const left = all.filter(({ at }) => now - at < roundTripWindowMs);
      if (left.length > 0) this.#roundTrips.set(peer, left);
      else this.#roundTrips.delete(peer);
    }
    // Linux reads a file for the first, and LevelDB a directory for the second.
    if (now - this.#resident.at >= windowMs) {
      this.#resident = { at: now, bytes: usage?.residentBytes() ?? 0 };
      this.#fileBytes = records.fileBytes;
    }
    const space = records.space();
    return {
      diskFreeBytes: space?.freeBytes ?? 0,
      diskTotalBytes: space?.totalBytes ?? 0,
      fileBytes: Number.isNaN(this.#fileBytes) ? undefined : this.#fileBytes,
      uptimeMs: Math.floor(usage?.uptimeMs() ?? 0),
      residentBytes: this.#resident.bytes,
      syncMs,
      syncPeakMs: Math.max(syncMs, this.#longestSync?.ms ?? 0),
      syncIsRecent: recent.length > 0 || this.#syncingSince !== undefined,
      throttled: space?.isThrottled ?? false,
      roundTrips: Array.from(this.#roundTrips, ([peer, [peak]]) => ({ peer, ms: peak?.ms ?? 0 })),
      stalledMs: Math.min(Math.floor(this.stalledMs), uint32Max) || undefined,
      tickGapMs: this.#gap.ms,
      busy: this.#gap.isBusy,
      pauses: this.#pauses.length,
      pauseMs: this.#pauses.at(-1)?.ms ?? 0,
    };
  }
}

/**
 * A node outside the chain must show that its disk is well before it may return. A node that waits for a commit must show that its
 * disk is not as stuck as that of the member it waits for. An idle serving node leaves its disk alone.
 */
export function needsProbes({ seen, self, ledger, removed }: NodeState): boolean {
  if (seen === undefined || removed) return false;
  return !countsIn(seen, self) || ledger.last.index > ledger.watermark.index;
}
