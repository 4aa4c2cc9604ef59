import { readFileSync } from 'node:fs';
import { totalmem } from 'node:os';
import { cgroupLimitBytes } from './cgroup-memory.js';
import { systemClock } from './clock.js';

/** The resources that a process uses, as a port. */
export interface ProcessUsage {
  /** Processor time of all threads since the start, in milliseconds. */
  cpuMs(): number;
  uptimeMs(): number;
  /** 0: not known. */
  residentBytes(): number;
  /** The resident bytes that the kernel can't take back: it can drop the pages of files. 0: not known. */
  heldBytes(): number;
  /** As in `memoryLimitBytes`. */
  readonly limitBytes: number;
}

export type MemoryUsage = Pick<ProcessUsage, 'heldBytes' | 'limitBytes'>;

/** What the process may still take before the kernel kills it. */
export function freeMemoryBytes(usage: MemoryUsage): number {
  return usage.limitBytes - usage.heldBytes();
}

export const systemUsage: ProcessUsage = {
  cpuMs() {
    const { user, system } = process.cpuUsage();
    return (user + system) / 1_000;
  },
  get limitBytes(): number {
    return memoryLimitBytes();
  },
  uptimeMs: () => process.uptime() * 1_000,
  residentBytes() {
    try {
      return process.memoryUsage.rss();
    } catch {
      // Linux reads a file for it, and the process may be out of descriptors.
      return 0;
    }
  },
  heldBytes() {
    const now = systemClock.monotonic();
    if (now < held.until) return held.bytes;
    const resident = this.residentBytes();
    const bytes = resident - Math.max(0, resident * shareOfFiles() - hotCodeBytes);
    const validMs = (this.limitBytes - bytes) / growthBytesPerMs;
    held = { bytes, until: now + Math.min(heldMsMax, Math.max(heldMsMin, validMs)) };
    return bytes;
  },
};

/** A reading costs two files of /proc. So it is reused for as long as the process could hardly fill the free memory. */
let held = { bytes: 0, until: 0 };
const growthBytesPerMs = 4 << 20;
const heldMsMin = 10;
const heldMsMax = 1_000;
/** Bytes of Node's program file that stay in use. */
const hotCodeBytes = 32 << 20;

function shareOfFiles(): number {
  try {
    const [, resident, ofFiles] = readFileSync('/proc/self/statm', 'latin1').split(' ');
    return Number(ofFiles) / Number(resident) || 0;
  } catch {
    // This is not Linux, or the process is out of descriptors.
    return 0;
  }
}

let limit = { bytes: Number.POSITIVE_INFINITY, until: Number.NEGATIVE_INFINITY };
const limitValidMs = 2_000;
/** Read once: a machine with many containers has thousands of mounts. */
let mountinfo: string | undefined;

/** The memory of the container or unit, or else of the machine. An operator may change it while the process runs. */
export function memoryLimitBytes(): number {
  const now = systemClock.monotonic();
  if (now < limit.until) return limit.bytes;
  let { bytes } = limit;
  try {
    mountinfo ??= readIfThere('/proc/self/mountinfo') ?? '';
    bytes = cgroupLimitBytes(mountinfo, readIfThere);
  } catch {
    // The process is out of descriptors or memory, so the last reading stays.
  }
  limit = { bytes: Math.min(totalmem(), bytes), until: now + limitValidMs };
  return limit.bytes;
}

function readIfThere(path: string): string | undefined {
  try {
    return readFileSync(path, 'utf8');
  } catch (error) {
    const { code = '' } = error as NodeJS.ErrnoException;
    if (['EMFILE', 'ENFILE', 'ENOMEM'].includes(code)) throw error;
    return undefined;
  }
}

/** The share of its limit from which on the heap counts as full. Near the limit V8 does little but collect, and then aborts. */
export const heapFullShare = 0.75;

/** The soft limit of open files; infinite on a system without /proc. */
export function descriptorsMax(): number {
  try {
    const found = /^Max open files +(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1];
    return found === undefined ? Number.POSITIVE_INFINITY : Number(found);
  } catch {
    return Number.POSITIVE_INFINITY;
  }
}

/** Descriptors that clients can't take. Half of them are for other processes of the cluster, and half for files. */
export function descriptorReserve(descriptors: number): number {
  return Math.min(4_096, descriptors / 2);
}
