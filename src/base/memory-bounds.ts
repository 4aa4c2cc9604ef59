/*
 * The buffers of a server that grow with its load, and their bounds in bytes. docs/limits.md shows this table and its sum
 * (`npm run docs`). The index and the queues that count items are not in it: they grow with the data, and with the number of clients.
 */

export interface MemoryBound {
  readonly what: string;
  /** For a process. Absent: only `each` bounds it. */
  readonly all?: number;
  /** For one connection or stream. */
  readonly each?: number;
}

const MiB = 1 << 20;
/** The proxy and the node of a server each have send windows of their own. */
const windowsBytes = 64 * MiB;

/** The open streams of HTTP/2 share a quarter of the heap, and at most 1 GiB: about 250,000 streams. */
export function streamPoolBytes(heapBytes: number): number {
  return Math.min(heapBytes / 4, 1_024 * MiB);
}

export const memoryBounds = {
  streams: { what: 'open streams (with a 512 MiB heap)', all: streamPoolBytes(512 * MiB) },
  requests: { what: 'requests still being received', all: 64 * MiB },
  operations: { what: 'requests queued to run', all: 128 * MiB },
  responses: { what: 'large responses', all: 128 * MiB, each: 16 * MiB },
  streamedPages: { what: '`RangeStream` responses (counted as large responses)', each: 64 * MiB },
  overdraft: {
    what: 'responses to writes, once large responses use their limit',
    all: 128 * MiB,
    each: 64 * MiB,
  },
  unsentFrames: { what: 'unsent HTTP/2 frames', each: MiB },
  nodeResults: { what: 'responses that a node has yet to send to a proxy', each: 16 * MiB },
  watchWindows: { what: 'watch events queued for slow clients', all: windowsBytes, each: MiB },
  watchReserve: { what: "more such events, on etcd's API only", all: 128 * MiB },
  watchReplays: { what: 'past events for watches that catch up', all: 16 * MiB, each: 4 * MiB },
  nodeWindows: { what: 'watch events queued for slow proxies', all: windowsBytes },
  staged: { what: 'uncommitted writes', all: 64 * MiB },
  link: { what: 'writes on their way to the next member', each: 16 * MiB },
  raftUncommitted: { what: 'uncommitted Raft entries', all: 4 * MiB },
  raftLink: { what: 'Raft entries on their way to a follower', each: 4 * MiB },
  backupChanges: { what: 'writes made during a backup', each: 16 * MiB },
  logLines: { what: 'unwritten log lines', all: MiB },
  recentBlocks: { what: 'cache of the newest writes', all: 4 * MiB },
  writeBuffers: { what: 'write buffers of the store', all: 32 * MiB },
  valueCache: { what: 'value cache (if `--object-cache-bytes` is 64MiB)', all: 64 * MiB },
} as const satisfies Record<string, MemoryBound>;

/** No load fills all buffers at once, but their sum must stay below the memory that docs/deploy.md asks for. */
export const memoryBoundsSum: number = Object.values<MemoryBound>(memoryBounds).reduce(
  (sum, { all = 0 }) => sum + all,
  0,
);
