import { secondsBounds } from './histogram.js';
import type { RequestMeter } from './request-meter.js';

/* The requests of clients in the last hour, for the console's graphs. The console also runs this file. */

/** How far back a server remembers its traffic, views and elections. */
export const recentMs = 3_600_000;
export const slotMs = 10_000;

export const keyReads: readonly string[] = ['get', 'range', 'history', 'readTxn'];
export const keyWrites: readonly string[] = ['put', 'delete', 'txn'];

/** The requests of one interval. */
export interface TrafficSlot {
  /** Its end on the wall clock: a multiple of `slotMs`, so that the slots of several workers can be added. */
  readonly at: number;
  readonly reads: number;
  /** Counts by latency, as in `Histogram.counts`. */
  readonly writes: readonly number[];
}

export interface Rates {
  readonly readsPerSecond: number;
  readonly writesPerSecond: number;
  /** Milliseconds; undefined: there was no request. */
  readonly writeP50: number | undefined;
  readonly writeP99: number | undefined;
}

export class Traffic {
  slots: readonly TrafficSlot[] = [];
  #total: Omit<TrafficSlot, 'at'> = { reads: 0, writes: [] };

  /** Ends a slot. Call it at each multiple of `slotMs`. */
  sample(meter: RequestMeter, wall: number): void {
    const at = Math.round(wall / slotMs) * slotMs;
    const before = this.#total;
    const reads = meter.total(keyReads);
    const writes = sumOf(keyWrites.map((verb) => meter.durations.get(verb)?.counts ?? []));
    this.#total = { reads, writes };
    const slot = {
      at,
      reads: reads - before.reads,
      writes: writes.map((count, bucket) => count - (before.writes[bucket] ?? 0)),
    };
    // The wall clock may have been set back.
    const kept = this.slots.filter((old) => old.at <= at && old.at > at - recentMs);
    this.slots = [...kept, slot].slice(-recentMs / slotMs);
  }
}

function sumOf(lists: readonly ArrayLike<number>[]): readonly number[] {
  return Array.from({ length: secondsBounds.length + 1 }, (_, bucket) =>
    lists.reduce((sum, counts) => sum + (counts[bucket] ?? 0), 0),
  );
}

/** The rates of the slots of any number of processes, oldest first. */
export function ratesOfSlots(
  slots: readonly TrafficSlot[],
): readonly (Rates & { readonly at: number })[] {
  const sums = new Map<number, TrafficSlot>();
  for (const { at, reads, writes } of slots) {
    const sum = sums.get(at) ?? { reads: 0, writes: [] };
    sums.set(at, { at, reads: sum.reads + reads, writes: sumOf([sum.writes, writes]) });
  }
  const inOrder = [...sums.values()].sort((a, b) => a.at - b.at);
  return inOrder.map((slot) => ({ at: slot.at, ...ratesOf(slot, slotMs) }));
}

export function ratesOf({ reads, writes }: Omit<TrafficSlot, 'at'>, intervalMs: number): Rates {
  const count = writes.reduce((sum, each) => sum + each, 0);
  return {
    readsPerSecond: (1_000 * reads) / intervalMs,
    writesPerSecond: (1_000 * count) / intervalMs,
    writeP50: latencyMs(0.5 * count, writes),
    writeP99: latencyMs(0.99 * count, writes),
  };
}

/** The time within which `rank` requests were answered, as exact as the buckets are. */
function latencyMs(rank: number, counts: readonly number[]): number | undefined {
  let below = 0;
  for (const [bucket, count] of counts.entries()) {
    if (count > 0 && below + count >= rank) {
      const low = secondsBounds[bucket - 1] ?? 0;
      const high = secondsBounds[bucket] ?? low;
      return 1_000 * (low + ((high - low) * (rank - below)) / count);
    }
    below += count;
  }
  return undefined;
}
