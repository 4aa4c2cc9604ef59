import { constants, PerformanceObserver } from 'node:perf_hooks';
import { setV8Flags } from './process.js';

/*
 * Sizes V8's heap by the work (decision 62). Left alone, V8 doubles the young generation whenever enough objects have survived in all,
 * however long that took: a server with a few writes a second can reach 32 MB of it on Node 20, and 128 MB on Node 24. A fixed small
 * heap would cost a busy server a third of its throughput. So each generation may grow only while its collections are frequent. V8
 * reads both flags at each collection.
 */

/** The young generation may grow while it is collected more than so often within so many milliseconds. */
const youngCollectionsMax = 10;
const windowMs = 4_000;
/**
 * After a full collection the heap may grow by this many per cent: in a calm process, and in a busy one. V8 would give a small heap a few
 * megabytes, and the buffers of writes fill them several times a second.
 */
const calmPercent = 50;
const busyPercent = 200;
/** Milliseconds between two full collections below which a process becomes busy, and above which it is calm again. */
const busyGapMs = 10_000;
const calmGapMs = 60_000;

export class HeapPolicy {
  readonly #youngAt: number[] = [];
  #mayYoungGrow = false;
  #fullAt = Number.NEGATIVE_INFINITY;
  #isBusy = false;

  get flags(): readonly string[] {
    return [
      `--semi-space-growth-factor=${this.#mayYoungGrow ? 2 : 1}`,
      `--heap-growing-percent=${this.#isBusy ? busyPercent : calmPercent}`,
    ];
  }

  /** @param now monotonic milliseconds */
  collectedYoung(now: number): void {
    const oldest =
      this.#youngAt.push(now) > youngCollectionsMax ? this.#youngAt.shift() : undefined;
    this.#mayYoungGrow = oldest !== undefined && now - oldest < windowMs;
  }

  collectedAll(now: number): void {
    this.#isBusy = now - this.#fullAt < (this.#isBusy ? calmGapMs : busyGapMs);
    this.#fullAt = now;
  }
}

export function sizeHeapByWork(): void {
  const policy = new HeapPolicy();
  let applied: readonly string[] = [];
  const apply = (): void => {
    const { flags } = policy;
    setV8Flags(flags.filter((flag) => !applied.includes(flag)));
    applied = flags;
  };
  apply();
  new PerformanceObserver((list) => {
    for (const entry of list.getEntries()) {
      const kind = (entry as { detail?: { kind: number } }).detail?.kind;
      if (kind === constants.NODE_PERFORMANCE_GC_MINOR) policy.collectedYoung(entry.startTime);
      if (kind === constants.NODE_PERFORMANCE_GC_MAJOR) policy.collectedAll(entry.startTime);
    }
    apply();
  }).observe({ entryTypes: ['gc'] });
  // Node's pool of 8 KiB holds three values of Kubernetes, and each new pool is work for the collector.
  Buffer.poolSize = 64 << 10;
}
