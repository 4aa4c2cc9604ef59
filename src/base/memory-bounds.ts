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
  streams: { what: 'open streams, with a heap of 512 MiB', all: streamPoolBytes(512 * MiB) },
  requests: { what: 'unfinished requests', all: 64 * MiB },
  operations: { what: 'waiting operations', all: 128 * MiB },
  responses: { what: 'large responses', all: 128 * MiB, each: 16 * MiB },
  streamedPages: { what: 'of these, `RangeStream` pages', each: 64 * MiB },
  overdraft: { what: 'extra for responses to writes', all: 128 * MiB, each: 64 * MiB },
  unsentFrames: { what: 'unsent frames of HTTP/2', each: MiB },
  nodeResults: { what: "a node's results for a proxy", each: 16 * MiB },
  watchWindows: { what: 'changes for slow watchers', all: windowsBytes, each: MiB },
  watchReserve: { what: "extra for watchers of etcd's API", all: 128 * MiB },
  watchReplays: { what: 'replayed changes', all: 16 * MiB, each: 4 * MiB },
  nodeWindows: { what: 'changes for slow proxies', all: windowsBytes },
  staged: { what: 'uncommitted writes', all: 64 * MiB },
  link: { what: 'writes on their way to the next member', each: 16 * MiB },
  raftUncommitted: { what: 'uncommitted Raft entries', all: 4 * MiB },
  raftLink: { what: 'Raft entries on their way to a follower', each: 4 * MiB },
  backupChanges: { what: 'changes during a backup', each: 16 * MiB },
  logLines: { what: 'unwritten log lines', all: MiB },
  recentBlocks: { what: 'cache of the newest writes', all: 4 * MiB },
  writeBuffers: { what: 'write buffers of the store', all: 32 * MiB },
  valueCache: { what: 'values, with `--object-cache-bytes 64MiB`', all: 64 * MiB },
} as const satisfies Record<string, MemoryBound>;

/** No load fills all buffers at once, but their sum must stay below the memory that docs/deploy.md asks for. */
export const memoryBoundsSum: number = Object.values<MemoryBound>(memoryBounds).reduce(
  (sum, { all = 0 }) => sum + all,
  0,
);
