import { statfsSync } from 'node:fs';
import type { DiskSpace } from './engine.js';

/** The kernel answers from counters in memory. Undefined: it can't tell, e.g. because the directory is gone. */
export function spaceOf(dir: string): DiskSpace | undefined {
  try {
    const { bavail, blocks, bsize } = statfsSync(dir);
    // Some network file systems report no size, and others one that no number can hold.
    const totalBytes = blocks * bsize;
    if (totalBytes === 0 || !Number.isSafeInteger(totalBytes)) return undefined;
    return { freeBytes: Math.min(bavail * bsize, totalBytes), totalBytes };
  } catch {
    return undefined;
  }
}
