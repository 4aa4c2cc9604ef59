import { X509Certificate } from 'node:crypto';
import { constants, PerformanceObserver } from 'node:perf_hooks';
import { getHeapSpaceStatistics } from 'node:v8';
import type { Clock } from '../../base/clock.js';
import { heapBudgetBytes } from '../../base/memory-bounds.js';
import { heapFullShare, memoryLimitBytes } from '../../base/process-usage.js';
import type { ProcessHealth } from '../../gen/keychaindb/v1/coordinator.js';
import { streamHeapBytes } from '../../net/http2/server.js';
import type { Certificates } from '../../net/tls/certificates.js';
import type { Host } from '../../server/host.js';
import type { MetricTable } from '../../telemetry/metrics.js';
import { collect } from '../v8/heap.js';
import type { ConnectionLimit } from './connection-limit.js';
import { heapBytesMax } from './heap-limit.js';

/** Milliseconds for which a reading is reused. */
const readingMs = 250;
/** Milliseconds between two forced collections while the heap is full. */
const collectMs = 10_000;
/** Milliseconds until the collection that shows whether the heap stays full. */
const confirmMs = 500;

export interface HealthSources {
  readonly clock: Pick<Clock, 'monotonic'>;
  readonly connections: ConnectionLimit;
  readonly certificates: readonly Certificates[];
}

export const healthMetrics: MetricTable<ProcessHealth> = {
  connections: ['Open connections.', (h) => h.connections],
  connections_limit: ['From here on clients are refused.', (h) => h.connectionsMax || undefined],
  heap_live_bytes: ['The heap after the last full collection.', (h) => h.heapBytes],
  heap_limit_bytes: [
    'From here on a head refuses writes that add data.',
    (h) => heapFullShare * h.heapBytesMax,
  ],
  certificate_lifetime_seconds: [
    'The whole life of the certificate that expires first.',
    (h) => (h.certificateTo - h.certificateFrom) / 1_000 || undefined,
  ],
};

/** Measures what will stop this process if it runs out: connections, heap, and the validity of its certificates. */
export function processHealth(
  sources: HealthSources,
): Required<Pick<Host, 'health' | 'reserveHeap'>> {
  const { clock, connections, certificates } = sources;
  let heap: LiveHeap | undefined;
  const reserve = new HeapReserve();
  let last: { readonly at: number; readonly health: ProcessHealth } | undefined;
  const read = (): ProcessHealth => {
    const at = clock.monotonic();
    if (last !== undefined && at - last.at < readingMs) return last.health;
    heap ??= new LiveHeap(reserve);
    const [first] = certificates.flatMap(validitiesOf).sort((a, b) => a.to - b.to);
    const health = {
      connections: connections.open,
      connectionsMax: Number.isFinite(connections.clientsMax) ? connections.clientsMax : 0,
      ...heap.read(at),
      certificateFrom: Math.max(0, first?.from ?? 0),
      certificateTo: Math.max(0, first?.to ?? 0),
      hasRefusedCertificate: certificates.some(({ hasRefused }) => hasRefused) || undefined,
      hasRevokedCertificate: certificates.some(({ isRevoked }) => isRevoked) || undefined,
    };
    last = { at, health };
    return health;
  };
  return { health: read, reserveHeap: (bytes, isRunning) => reserve.want(bytes, isRunning) };
}

/**
 * Heap that is kept free for a job that runs now and then. While the job runs, the live heap has its objects, so they must not count
 * a second time.
 */
export class HeapReserve {
  #wantedBytes = 0;
  #isRunning = false;
  /** Full collections since the job last ran. The first of them may have marked its objects before it ended. */
  #calmCollections = 2;
  /** The live heap without the job, and at the last full collection. */
  #calmBytes = 0;
  #liveBytes = 0;

  /** What is still to be kept free. */
  get bytes(): number {
    return Math.max(0, this.#wantedBytes - Math.max(0, this.#liveBytes - this.#calmBytes));
  }

  want(bytes: number, isRunning: boolean): void {
    [this.#wantedBytes, this.#isRunning] = [bytes, isRunning];
    if (isRunning) this.#calmCollections = 0;
  }

  collected(liveBytes: number): void {
    this.#liveBytes = liveBytes;
    if (!this.#isRunning) this.#calmCollections += 1;
    if (this.#calmCollections >= 2 || liveBytes < this.#calmBytes) this.#calmBytes = liveBytes;
  }
}

/**
 * The heap after the last full collection. Its present size says little: most of that may be garbage. V8's own collections overstate it,
 * too, because they run beside the program and keep what it allocates meanwhile. So the heap counts as full only when a collection that
 * stops the program has shown that.
 */
export class HeapGauge {
  readonly #collect: () => number;
  #bytes = 0;
  /** After the collection before the last one. */
  #bytesBefore = 0;
  #collectedAt = 0;
  #isFull = false;

  /** @param collect collects all garbage at once, and returns the bytes that are left */
  constructor(collect: () => number) {
    this.#collect = collect;
  }

  collected(bytes: number): void {
    [this.#bytesBefore, this.#bytes] = [this.#bytes, bytes];
  }

  /** @param now monotonic milliseconds */
  read(now: number, fullBytes: number): number {
    // One large request may fill the heap for a moment. After two collections in a row, the heap may be growing fast.
    const unconfirmedMs = this.#bytesBefore < fullBytes ? confirmMs : 0;
    // While writes are refused, little is allocated: V8 would not collect the keys that were deleted meanwhile.
    const isDue = now - this.#collectedAt >= (this.#isFull ? collectMs : unconfirmedMs);
    if (this.#bytes >= fullBytes && isDue) {
      this.#bytes = this.#collect();
      [this.#collectedAt, this.#isFull] = [now, true];
    }
    if (this.#bytes < fullBytes) [this.#collectedAt, this.#isFull] = [now, false];
    return this.#isFull ? this.#bytes : Math.min(this.#bytes, Math.ceil(fullBytes) - 1);
  }
}

/** The heap of this process, and its limit. */
class LiveHeap {
  #bytesMax = allowedHeapBytes();
  #limitBytes = memoryLimitBytes();
  readonly #reserve: HeapReserve;
  readonly #gauge = new HeapGauge(() => {
    collect('all');
    return oldBytes();
  });

  constructor(reserve: HeapReserve) {
    this.#reserve = reserve;
    new PerformanceObserver((list) => {
      const kinds = list
        .getEntries()
        .map((entry) => (entry as { detail?: { kind: number } }).detail?.kind);
      if (!kinds.includes(constants.NODE_PERFORMANCE_GC_MAJOR)) return;
      const bytes = oldBytes();
      this.#gauge.collected(bytes);
      this.#bytesMax = allowedHeapBytes();
      reserve.collected(bytes);
    }).observe({ entryTypes: ['gc'] });
  }

  /** @param now monotonic milliseconds */
  read(now: number): Pick<ProcessHealth, 'heapBytes' | 'heapBytesMax'> {
    if (this.#limitBytes !== memoryLimitBytes())
      [this.#limitBytes, this.#bytesMax] = [memoryLimitBytes(), allowedHeapBytes()];
    // 0 would mean that the limit is not known.
    const heapBytesMax = Math.max(1, this.#bytesMax - this.#reserve.bytes);
    return { heapBytes: this.#gauge.read(now, heapFullShare * heapBytesMax), heapBytesMax };
  }
}

/** Open streams have their own bound, and come on top of the budget: one client's backlog must not get the writes of others refused. */
function allowedHeapBytes(): number {
  const ofStreams = Math.floor(streamHeapBytes() / heapFullShare);
  return Math.min(heapBytesMax(), heapBudgetBytes(memoryLimitBytes()) + ofStreams);
}

function oldBytes(): number {
  const old = getHeapSpaceStatistics().filter(({ space_name: name }) => !name.startsWith('new_'));
  return old.reduce((sum, space) => sum + space.space_used_size, 0);
}

/** Milliseconds since 1970. */
interface Validity {
  readonly from: number;
  readonly to: number;
}

const validities = new WeakMap<object, readonly Validity[]>();

/** Of the own certificate, and of the CA that lasts longest: a bundle may keep an expired CA that nothing needs. */
function validitiesOf({ contents }: Certificates): readonly Validity[] {
  const known = validities.get(contents);
  if (known !== undefined) return known;
  const [own] = validitiesIn(contents.cert);
  const [ca] = validitiesIn(contents.ca).sort((a, b) => b.to - a.to);
  const found = [own, ca].filter((each) => each !== undefined);
  validities.set(contents, found);
  return found;
}

function validitiesIn(pem = ''): Validity[] {
  // An intermediate CA is a TRUSTED CERTIFICATE here (net/tls/certificates.ts).
  const blocks = pem.match(/-----BEGIN [\s\S]+?-----END [A-Z ]+-----/g) ?? [];
  return blocks.map((block) => {
    const { validFrom, validTo } = new X509Certificate(block);
    return { from: Date.parse(validFrom), to: Date.parse(validTo) };
  });
}
