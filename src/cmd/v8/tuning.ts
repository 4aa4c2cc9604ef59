import { setV8Flags, sizeHeapByWork } from './heap.js';

/* All tuning of V8 at run time. KEYCHAINDB_V8_TUNING=off leaves it out, as for a Node on which it does harm. */

/**
 * V8 optimizes a function after some hundred calls, instead of some thousand. A lone write passes through hundreds of functions once, so
 * a cluster with few writes would run unoptimized code for hours, at twice the CPU.
 *
 * By major version of Node. From 24 on there is a cheap compiler, Maglev: only that one starts early. The costly one starts late, since
 * code that runs a few times a second never repays it.
 */
const earlyOptimization: Readonly<Record<number, readonly string[]>> = {
  20: ['--interrupt-budget=6000'],
  22: ['--invocation-count-for-turbofan=300', '--minimum-invocations-after-ic-update=100'],
  24: [
    '--invocation-count-for-maglev=100',
    '--invocation-count-for-turbofan=12000',
    '--minimum-invocations-after-ic-update=100',
  ],
};

let isHeapTuned = false;

/** Each process begins as a command. One that goes on to serve calls this again. */
export function tuneV8(kind: 'command' | 'server'): void {
  if (process.env['KEYCHAINDB_V8_TUNING'] === 'off') return;
  if (kind === 'server')
    setV8Flags(earlyOptimization[Number.parseInt(process.versions.node, 10)] ?? []);
  if (isHeapTuned) return;
  isHeapTuned = true;
  sizeHeapByWork();
}
