import { totalmem } from 'node:os';

/** The resources that a process uses, as a port. */
export interface ProcessUsage {
  /** Processor time of all threads since the start, in milliseconds. */
  cpuMs(): number;
  uptimeMs(): number;
  /** 0: not known. */
  residentBytes(): number;
  /** As in `memoryLimitBytes`. */
  readonly limitBytes: number;
}

/** The part of its memory limit that a process uses; 0: not known. */
export function residentShare(usage: ProcessUsage | undefined): number {
  return usage === undefined ? 0 : usage.residentBytes() / usage.limitBytes;
}

export const systemUsage: ProcessUsage = {
  cpuMs() {
    const { user, system } = process.cpuUsage();
    return (user + system) / 1_000;
  },
  limitBytes: memoryLimitBytes(),
  uptimeMs: () => process.uptime() * 1_000,
  residentBytes() {
    try {
      return process.memoryUsage.rss();
    } catch {
      // Linux reads a file for it, and the process may be out of descriptors.
      return 0;
    }
  },
};

/** The memory of the container, or else of the machine. */
export function memoryLimitBytes(): number {
  // Without a limit of its container, the process reports 0 or a huge number.
  return Math.min(totalmem(), process.constrainedMemory() || Number.POSITIVE_INFINITY);
}

/** The share of its limit from which on the heap counts as full. Near the limit V8 does little but collect, and then aborts. */
export const heapFullShare = 0.75;
