import { setV8Flags, sizeHeapByWork } from './heap.js';
import { tuneMalloc } from './malloc.js';

/* All tuning of V8 and malloc at run time. KEYCHAINDB_V8_TUNING=off leaves it out, as for a Node on which it does harm. */

/**
 * V8 optimizes a function after some hundred calls, instead of some thousand. A lone write passes through hundreds of functions once, so
 * a cluster with few writes would run unoptimized code for hours, at twice the CPU.
 *
 * Only the cheap compiler, Maglev, starts early. The costly one starts late, since code that runs a few times a second never repays it.
 */
const earlyOptimization = [
  '--invocation-count-for-maglev=100',
  '--invocation-count-for-turbofan=12000',
  '--minimum-invocations-after-ic-update=100',
];

/** A server looks at its CPU time at this interval. Below this share of a core it has time to spare. */
const lookMs = 1_000;
const calmShare = 0.1;
/** A server without a pause gives its free memory back once in so many looks. */
const busyLooks = 30;

let collectGarbage: (() => void) | undefined;

/** Each process begins as a command. One that goes on to serve calls this again. */
export function tuneV8(kind: 'command' | 'server'): void {
  if (process.env['KEYCHAINDB_V8_TUNING'] === 'off') return;
  collectGarbage ??= sizeHeapByWork();
  if (kind === 'command') return;
  setV8Flags(earlyOptimization);
  freeMemoryInPauses(collectGarbage, tuneMalloc());
}

/** Under load the process would only take the same memory again, page by page. */
function freeMemoryInPauses(collect: () => void, trim: () => void): void {
  let [looks, usedMs] = [0, 0];
  setInterval(() => {
    const { user, system } = process.cpuUsage();
    const isCalm = (user + system) / 1_000 - usedMs < calmShare * lookMs;
    [looks, usedMs] = [looks + 1, (user + system) / 1_000];
    if (isCalm) collect();
    if (isCalm || looks % busyLooks === 0) trim();
  }, lookMs).unref();
}
