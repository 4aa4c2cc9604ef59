import { AwakeClock } from '../base/awake-clock.js';
import type { Clock } from '../base/clock.js';
import type { ProcessUsage } from '../base/process-usage.js';
import type { Timing } from '../base/timing.js';
import type { NodeVitals } from '../gen/keychaindb/v1/coordinator.js';
import type { EventLog } from '../log/event-log.js';

/*
 * What a node measures about its disk, its process and its peers. It judges nothing: no limit fits all machines, so the coordinators
 * compare the members with each other (src/coordinator/detector/slowness.ts).
 */

export interface VitalsParts {
  readonly clock: Pick<Clock, 'monotonic'>;
  readonly timing: Pick<Timing, 'heartbeatMs' | 'detectionMs'>;
  readonly log: Pick<EventLog, 'last' | 'synced' | 'space'>;
  readonly usage?: ProcessUsage;
}

/** A report covers this many milliseconds. */
const windowMs = 1_000;
const syncSamplesMax = 31;
/** Milliseconds for which a pause is reported. */
const pauseMemoryMs = 30_000;
/** A process that used this share of a core between two ticks was late because of its own work. */
const busyShare = 0.1;

interface Sample {
  readonly at: number;
  readonly ms: number;
}

export class Vitals {
  readonly #parts: VitalsParts;
  readonly #pausedAt: number[];
  /** Times the disk: a pause of the process is not the disk's fault. */
  readonly #awake: AwakeClock;
  #syncingSince: number | undefined;
  #syncs: Sample[] = [];
  readonly #roundTrips = new Map<string, Sample>();
  #lastTick: { readonly at: number; readonly cpuMs: number } | undefined;
  #gap = { at: 0, ms: 0, isBusy: false };

  /** @param pausedAt when the process stood still; the array outlives this incarnation, because a pause often ends one */
  constructor(parts: VitalsParts, pausedAt: number[]) {
    this.#parts = parts;
    this.#pausedAt = pausedAt;
    this.#awake = new AwakeClock(parts.clock, 2 * parts.timing.heartbeatMs);
  }

  /** The age of the running sync in milliseconds; 0: none runs. */
  get stuckMs(): number {
    const now = this.#awake.monotonic();
    return now - (this.#syncingSince ?? now);
  }

  /** The log was given something to sync. */
  syncAsked(): void {
    this.#syncingSince ??= this.#awake.monotonic();
  }

  synced(): void {
    const { log } = this.#parts;
    const at = this.#awake.monotonic();
    if (this.#syncingSince !== undefined) this.#syncs.push({ at, ms: at - this.#syncingSince });
    if (this.#syncs.length > syncSamplesMax) this.#syncs.shift();
    this.#syncingSince = log.last.index > log.synced.index ? at : undefined;
  }

  /** A peer has granted a promise, `ms` after the request. */
  answered(peer: string, ms: number, at: number): void {
    if (replaces({ at, ms }, this.#roundTrips.get(peer))) this.#roundTrips.set(peer, { at, ms });
  }

  ticked(at: number): void {
    const { usage, timing } = this.#parts;
    const pausedAt = this.#pausedAt;
    this.#awake.monotonic();
    const cpuMs = usage?.cpuMs() ?? 0;
    const last = this.#lastTick ?? { at, cpuMs };
    this.#lastTick = { at, cpuMs };
    const ms = at - last.at;
    const gap = { at, ms, isBusy: cpuMs - last.cpuMs > busyShare * ms };
    if (replaces(gap, this.#gap)) this.#gap = gap;
    if (ms > timing.detectionMs / 2 && !gap.isBusy) pausedAt.push(at);
    while (at - (pausedAt[0] ?? at) > pauseMemoryMs) pausedAt.shift();
  }

  report(now: number): NodeVitals {
    const { log, usage } = this.#parts;
    const awake = this.#awake.monotonic();
    const recent = this.#syncs.filter(({ at }) => awake - at < windowMs);
    const syncs = (recent.length > 0 ? recent : this.#syncs.slice(-1)).map(({ ms }) => ms);
    const medianMs = syncs.sort((a, b) => a - b)[(syncs.length - 1) >> 1] ?? 0;
    for (const [peer, { at }] of this.#roundTrips) {
      if (now - at > 2 * windowMs) this.#roundTrips.delete(peer);
    }
    const space = log.space();
    return {
      diskFreeBytes: space?.freeBytes ?? 0,
      diskTotalBytes: space?.totalBytes ?? 0,
      uptimeMs: Math.floor(usage?.uptimeMs() ?? 0),
      residentBytes: usage?.residentBytes() ?? 0,
      syncMs: Math.max(medianMs, this.stuckMs),
      syncIsRecent: recent.length > 0 || this.#syncingSince !== undefined,
      roundTrips: Array.from(this.#roundTrips, ([peer, { ms }]) => ({ peer, ms })),
      tickGapMs: this.#gap.ms,
      busy: this.#gap.isBusy,
      pauses: this.#pausedAt.length,
    };
  }
}

/** A peak is kept for the length of the window. */
function replaces(sample: Sample, peak: Sample | undefined): boolean {
  return peak === undefined || sample.ms >= peak.ms || sample.at - peak.at >= windowMs;
}
