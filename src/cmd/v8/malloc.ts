import type { WrappedFunctionsFromDefinitions } from 'node:ffi';
import { openLibc } from '../terminal/libc.js';

/*
 * glibc's malloc keeps the memory of the greatest burst: it raises its thresholds whenever a large buffer is freed, and never returns
 * free pages that lie between used ones. Other C libraries need none of this.
 */

/** The parameters of `mallopt`, by the variables with which an operator sets them. */
const thresholds = {
  MALLOC_MMAP_THRESHOLD_: { parameter: -3, bytes: 2 << 20 },
  MALLOC_TRIM_THRESHOLD_: { parameter: -1, bytes: 4 << 20 },
} as const;

const signatures = {
  malloc_trim: { arguments: ['u64'], return: 'i32' },
  mallopt: { arguments: ['i32', 'i32'], return: 'i32' },
} as const;

/** Fixes the thresholds. Returns a function that gives all free memory back to the kernel. */
export function tuneMalloc(): () => void {
  const glibc = openGlibc();
  for (const [variable, { parameter, bytes }] of Object.entries(thresholds))
    if (process.env[variable] === undefined) glibc?.mallopt(parameter, bytes);
  return () => void glibc?.malloc_trim(0n);
}

/** Undefined: there is another C library, or Node may not call it. */
function openGlibc(): WrappedFunctionsFromDefinitions<typeof signatures> | undefined {
  try {
    return openLibc(signatures);
  } catch {
    return undefined;
  }
}
