import { returnFreeMemory } from '../host/malloc.js';
import { setV8Flags, sizeHeapByWork } from './heap.js';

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

let isHeapTuned = false;

/** Each process begins as a command. One that goes on to serve calls this again. */
export function tuneV8(kind: 'command' | 'server'): void {
  if (process.env['KEYCHAINDB_V8_TUNING'] === 'off') return;
  if (kind === 'server') {
    setV8Flags(earlyOptimization);
    returnFreeMemory();
  }
  if (isHeapTuned) return;
  isHeapTuned = true;
  sizeHeapByWork();
}
