import { freeMemoryBytes, type MemoryUsage, memoryLimitBytes } from './process-usage.js';

/*
 * The memory budget of a server. All of it follows from one number, the limit of its container or machine. Buffers keep the size
 * that the limit at the start gave them; the heap, the index and the value cache follow a later change.
 *
 * The buffers that grow with the load have their full size from `ampleBytes` on, and shrink with the limit. `npm run docs` writes their
 * table into the reference. No load fills all of them at once, so their sum may exceed a small limit. The resident size decides the
 * rest: see `memoryPressure`. Garbage and the events of one revision may each take a part of the free memory.
 */

export interface MemoryBound {
  readonly what: string;
  /** For a process. Absent: only `each` bounds it. */
  readonly all?: number;
  /** For one connection or stream. */
  readonly each?: number;
}

const MiB = 1 << 20;
/** With less memory a server does not start. */
export const memoryBytesMin = 256 * MiB;
/** What Node, the store and the buffers take before any key is stored. */
const fixedBytes = 128 * MiB;
/** Up to this limit, a process trades speed for memory. */
export const smallLimitBytes = 512 * MiB;
export const ampleBytes = 2_048 * MiB;

/** The open streams of HTTP/2 share a quarter of the heap, and at most 1 GiB: about 250,000 streams. */
export function streamPoolBytes(heapBytes: number): number {
  return Math.min(heapBytes / 4, 1_024 * MiB);
}

/** The most that the heap may have. V8 allows 256 MiB even in a container of that size, and Node and RocksDB need memory, too. */
export function heapBudgetBytes(limitBytes: number): number {
  return Math.floor(Math.max(64 * MiB, 0.7 * (limitBytes - fixedBytes)));
}

/** The most that the pages of the index may take, with all history. */
export function indexBytesMax(limitBytes: number): number {
  return Math.floor(Math.max(limitBytes / 4, 0.6 * (limitBytes - fixedBytes)));
}

/** `short`: the value cache shrinks. `critical`: also, costly requests run one at a time, and large sorts are refused. */
export type MemoryPressure = 'ample' | 'short' | 'critical';

/** @param usage undefined: not known */
export function memoryPressure(usage: MemoryUsage | undefined): MemoryPressure {
  const held = usage === undefined ? 0 : usage.heldBytes() / usage.limitBytes;
  if (held > 0.85) return 'critical';
  return held > 0.75 ? 'short' : 'ample';
}

/** Bytes that the events of one revision may have. On their way to a client, they take up to five times as much. */
export function revisionBytesMax(usage: MemoryUsage): number {
  // A change of the largest value fits in any case, and gRPC takes no message above 2 GiB.
  return Math.floor(Math.min(1_536 * MiB, Math.max(12 * MiB, freeMemoryBytes(usage) / 5)));
}

export function boundsFor(limitBytes: number) {
  const scale = Math.min(1, limitBytes / ampleBytes);
  /** Both in MiB. */
  const scaled = (ample: number, least: number): number =>
    MiB * Math.max(least, Math.floor(scale * ample));
  /** The proxy and the node of a server each have send windows of their own. */
  const windowsBytes = scaled(64, 4);
  const heapPoolBytes = streamPoolBytes(Math.min(limitBytes / 2, heapBudgetBytes(limitBytes)));
  return {
    streams: { what: 'open streams', all: heapPoolBytes },
    requests: { what: 'requests still being received', all: scaled(64, 16) },
    waiting: { what: 'queued requests', all: scaled(128, 16) },
    operations: { what: 'requests under way', all: scaled(128, 24) },
    responses: { what: 'large responses', all: scaled(128, 16), each: 16 * MiB },
    streamedPages: { what: '`RangeStream` responses (counted as large responses)', each: 64 * MiB },
    overdraft: {
      what: 'responses to writes, once large responses use their limit',
      all: scaled(128, 24),
      each: 64 * MiB,
    },
    sorts: { what: 'keys of large sorts', all: heapPoolBytes },
    unsentFrames: { what: 'unsent HTTP/2 frames', each: MiB },
    nodeResults: { what: 'responses that a node has yet to send to a proxy', each: scaled(16, 4) },
    watchWindows: { what: 'watch events queued for slow clients', all: windowsBytes, each: MiB },
    watchReserve: { what: "more such events, on etcd's API only", all: 2 * windowsBytes },
    watchReplays: {
      what: 'past events for watches that catch up',
      all: scaled(16, 4),
      each: 4 * MiB,
    },
    nodeWindows: { what: 'watch events queued for slow proxies', all: windowsBytes },
    staged: { what: 'uncommitted writes', all: scaled(64, 16) },
    link: { what: 'writes on their way to the next member', each: scaled(16, 8) },
    raftUncommitted: { what: 'uncommitted Raft entries', all: 4 * MiB },
    raftLink: { what: 'Raft entries on their way to a follower', each: 4 * MiB },
    backupChanges: { what: 'writes made during a backup', each: 16 * MiB },
    logLines: { what: 'unwritten log lines', all: MiB },
    recentBlocks: { what: 'cache of the newest writes', all: 4 * MiB },
    logSummaries: { what: 'cache for compactions', all: scaled(16, 2) },
    writeBuffers: { what: 'write buffers of the store', all: Math.min(32 * MiB, scaled(64, 16)) },
    valueCache: { what: 'value cache, by default', all: Math.min(limitBytes / 4, 2_048 * MiB) },
  } as const satisfies Record<string, MemoryBound>;
}

export const memoryBounds = boundsFor(memoryLimitBytes());

/**
 * Items of all lists in a client's request, and values in its JSON. Two bytes can stand for an item that takes 200 when it is decoded, so
 * the size of a request does not bound its memory.
 */
export const requestItemsMax = Math.min(1 << 20, Math.floor(memoryLimitBytes() / 2_048));

/**
 * Watches of one node, or of one proxy. In a server each takes about 3 KiB of the heap, which has half of the memory. More of them would
 * fill the heap so far that the head refuses writes.
 */
export const watchesMax = Math.min(
  250_000,
  Math.max(8_192, Math.floor((memoryLimitBytes() - 192 * MiB) / 7_168)),
);
