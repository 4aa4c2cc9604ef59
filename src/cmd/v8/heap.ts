import { constants, PerformanceObserver } from 'node:perf_hooks';
import { getHeapSpaceStatistics, getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { freeMemoryBytes, systemUsage } from '../../base/process-usage.js';

/*
 * Sizes V8's heap by the work (decision 62). Left alone, V8 doubles the young generation whenever enough objects have survived in all,
 * however long that took: a server with a few writes a second can reach 128 MB of it. A fixed small
 * heap would cost a busy server a third of its throughput. So each generation may grow only while its collections are frequent, and
 * a large young one only while they are costly. V8 reads both flags at each collection.
 *
 * Large buffers, such as the pages of a list, die young but hardly fill the young generation. V8 lets 64 MB of them pile up, and then
 * collects the whole heap: that would take a third of the CPU of a list. So after a full collection we poll the memory of buffers for as
 * long as it keeps growing, and collect only the young generation, earlier.
 *
 * Other buffers live long enough to grow old, such as the pools of small ones. V8 would keep 64 MB of them after their death, so we
 * start a full collection when the process has time to spare.
 *
 * All of this gives way to the memory limit. Garbage may take only half of the memory that is still free.
 */

/** The young generation may grow while it is collected more than so often within so many milliseconds. */
const youngCollectionsMax = 10;
const windowMs = 4_000;
/** A semi-space above this size may grow only while its collections take more than this share of the time, over so many milliseconds. */
const ampleSemiBytes = 6 << 20;
const youngShareMax = 0.06;
const shareMs = 2_000;
/**
 * After a full collection the heap may grow by this many per cent: in a calm process, and in a busy one. V8 would give a small heap a few
 * megabytes, and the buffers of writes fill them several times a second.
 */
const calmPercent = 50;
const busyPercent = 200;
/** Milliseconds between two full collections below which a process becomes busy, and above which it is calm again. */
const busyGapMs = 10_000;
const calmGapMs = 60_000;
/** Bytes of new buffers that are worth a collection. They are polled at this interval, until so many polls have found too few. */
const newBufferBytesMax = 12 << 20;
const pollMs = 20;
const quietPollsMax = 50;
/** In a pause, so much garbage is worth a full collection, if it is also this share of the heap. */
const worthBytes = 12 << 20;
const worthShare = 1 / 4;
/** V8 starts a full collection when buffers have grown by more than this. */
const pressureBytes = 64 << 20;

/** The heap may always grow by this many per cent, and garbage may always take so many bytes: else V8 would do little but collect. */
const leastPercent = 10;
const garbageBytesMin = 8 << 20;

interface HeapUse {
  readonly heapBytes: number;
  readonly bufferBytes: number;
}

export class HeapPolicy {
  readonly #youngAt: number[] = [];
  /** The milliseconds of young collections since a time, all at one size of the semi-space. */
  #youngCost = { since: 0, ms: 0, semiBytes: 0 };
  #mayYoungGrow = false;
  #fullAt = Number.NEGATIVE_INFINITY;
  #isBusy = false;
  /** By this many per cent the heap could grow in the free memory. */
  #fittingPercent = Number.POSITIVE_INFINITY;
  /** The least memory of heap and buffers since the last full collection. */
  #leastBytes = Number.POSITIVE_INFINITY;
  #isMarking = false;

  get flags(): readonly string[] {
    const mayYoungGrow = this.#mayYoungGrow && this.#fittingPercent >= calmPercent;
    const percent = Math.min(this.#isBusy ? busyPercent : calmPercent, this.#fittingPercent);
    return [
      `--semi-space-growth-factor=${mayYoungGrow ? 2 : 1}`,
      `--heap-growing-percent=${percent}`,
    ];
  }

  /** @param now monotonic milliseconds at the begin of a collection that took `ms` */
  collectedYoung(now: number, ms: number, semiBytes: number): void {
    const oldest =
      this.#youngAt.push(now) > youngCollectionsMax ? this.#youngAt.shift() : undefined;
    const cost = this.#youngCost;
    const isResized = Math.abs(semiBytes - cost.semiBytes) > 1 << 20;
    cost.ms += ms;
    if (isResized || now - cost.since > shareMs) {
      this.#mayYoungGrow = !isResized && cost.ms > youngShareMax * (now - cost.since);
      this.#youngCost = { since: now, ms: 0, semiBytes };
    }
    if (semiBytes <= ampleSemiBytes)
      this.#mayYoungGrow = oldest !== undefined && now - oldest < windowMs;
  }

  /** A full collection has begun in the background. */
  beganMarking(): void {
    this.#isMarking = true;
  }

  /** If we ask for any collection while V8 marks, it may stop the process for the rest of the marking. Only a lack of memory is worse. */
  mayCollect(freeBytes: number): boolean {
    return !this.#isMarking || freeBytes < 2 * newBufferBytesMax;
  }

  collectedAll(now: number): void {
    this.#isMarking = false;
    this.#isBusy = now - this.#fullAt < (this.#isBusy ? calmGapMs : busyGapMs);
    this.#fullAt = now;
    this.#leastBytes = Number.POSITIVE_INFINITY;
  }

  /**
   * Takes the sizes after each collection. True: the caller should start a full one, because garbage threatens the memory limit.
   * @param freeBytes the limit less the memory that the process holds
   */
  isCrowded(use: HeapUse, freeBytes: number): boolean {
    const steps = Math.floor((100 * freeBytes) / 2 / use.heapBytes / leastPercent);
    this.#fittingPercent = leastPercent * Math.max(1, steps);
    const bytesMax = Math.max(garbageBytesMin, use.heapBytes / leastPercent, freeBytes / 2);
    return this.#isToCollect(use, bytesMax, freeBytes);
  }

  /** Takes the sizes while the process has time to spare. True: the caller should start a full collection. */
  isWorthCollecting(use: HeapUse): boolean {
    const bytesMax = Math.max(worthBytes, worthShare * use.heapBytes);
    const isWorth = this.#isToCollect(use, bytesMax, Number.POSITIVE_INFINITY);
    // Such a collection must not make the process look busy.
    if (isWorth) this.#fullAt = Number.NEGATIVE_INFINITY;
    return isWorth;
  }

  #isToCollect({ heapBytes, bufferBytes }: HeapUse, bytesMax: number, freeBytes: number): boolean {
    const bytes = heapBytes + bufferBytes;
    this.#leastBytes = Math.min(this.#leastBytes, bytes);
    const isSo = bytes - this.#leastBytes > bytesMax && this.mayCollect(freeBytes);
    if (isSo) this.#leastBytes = bytes;
    return isSo;
  }
}

/** A flag on the command line of Node wins. */
export function setV8Flags(flags: readonly string[]): void {
  for (const flag of flags) {
    const [name = ''] = flag.replace(/^--(no-)?/, '').split('=');
    if (!process.execArgv.some((word) => word.includes(`-${name}`))) setFlagsFromString(flag);
  }
}

let gc: ((isYoung?: true) => void) | undefined;

/** Collects garbage now. */
export function collect(generations: 'young' | 'all'): void {
  if (gc === undefined) {
    // Only a context that is made after the flag has the function.
    setV8Flags(['--expose-gc']);
    gc = runInNewContext('gc') as (isYoung?: true) => void;
  }
  if (generations === 'young') gc(true);
  else gc();
}

/**
 * One large allocation makes V8 start a full collection in the background, and takes no memory while nobody touches it. `collect` would
 * stop the process, and drop the hidden classes that have no object at that moment, with all code that is optimized for them.
 */
export function startFullCollection(): void {
  Buffer.allocUnsafeSlow(pressureBytes + 1);
}

/** Returns a function that starts the polls, unless they are running. */
function bufferCollector(policy: HeapPolicy): () => void {
  let timer: NodeJS.Timeout | undefined;
  let leastBytes = Number.POSITIVE_INFINITY;
  let quietPolls = 0;
  const poll = (): void => {
    const { external_memory: bytes } = getHeapStatistics();
    // V8 frees the buffers in another thread, so the result of a collection shows only at a later poll.
    leastBytes = Math.min(leastBytes, bytes);
    quietPolls += 1;
    if (bytes - leastBytes > newBufferBytesMax) {
      if (!policy.mayCollect(freeMemoryBytes(systemUsage))) return;
      collect('young');
      [leastBytes, quietPolls] = [bytes, 0];
    } else if (quietPolls >= quietPollsMax) {
      clearInterval(timer);
      // With an old minimum, the first poll would collect while V8 still frees the buffers of a full collection, and wait for that.
      [timer, leastBytes] = [undefined, Number.POSITIVE_INFINITY];
    }
  };
  return () => {
    quietPolls = 0;
    timer ??= setInterval(poll, pollMs).unref();
  };
}

function semiSpaceBytes(): number {
  const space = getHeapSpaceStatistics().find(({ space_name }) => space_name === 'new_space');
  return (space?.space_used_size ?? 0) + (space?.space_available_size ?? 0);
}

function heapUse(): HeapUse {
  const { used_heap_size: heapBytes, external_memory: bufferBytes } = getHeapStatistics();
  return { heapBytes, bufferBytes };
}

/** Returns a function to call while the process has time to spare. */
export function sizeHeapByWork(): () => void {
  const policy = new HeapPolicy();
  const pollBuffers = bufferCollector(policy);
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
      if (kind === constants.NODE_PERFORMANCE_GC_MINOR)
        policy.collectedYoung(entry.startTime, entry.duration, semiSpaceBytes());
      if (kind === constants.NODE_PERFORMANCE_GC_INCREMENTAL) policy.beganMarking();
      if (kind !== constants.NODE_PERFORMANCE_GC_MAJOR) continue;
      policy.collectedAll(entry.startTime);
      pollBuffers();
    }
    const isCrowded = policy.isCrowded(heapUse(), freeMemoryBytes(systemUsage));
    apply();
    if (isCrowded) startFullCollection();
  }).observe({ entryTypes: ['gc'] });
  return () => {
    if (policy.isWorthCollecting(heapUse())) startFullCollection();
  };
}
