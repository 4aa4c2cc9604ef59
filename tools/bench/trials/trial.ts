import { usage } from '../../lab/processes/usage.js';
import type { Generated, Latency } from '../generators/generator.js';
import type { Counts, Door, ServerProcess } from '../systems/system.js';

/** One run of a load against one door. */
export interface Trial {
  /** Answers per second that the server itself counted as OK. */
  readonly perSecond: number;
  /** Microseconds of CPU for each OK answer, over all processes of the system. */
  readonly cpuMicros: number;
  readonly cpuByRole: Readonly<Record<string, number>>;
  /** Microseconds of CPU of the generator, for each OK answer. */
  readonly generatorMicros: number;
  /** Answers other than OK by code, as the server counts them. */
  readonly refused: Counts;
  readonly latency?: Latency;
  readonly readLatency?: Latency;
  readonly writeLatency?: Latency;
  readonly readsPerSecond?: number;
  readonly writesPerSecond?: number;
}

/** Runs a load once. Counts only answers that the server itself counts as OK (of operations with several
 * answers: those that the generator got whole), since the last `begin` if the load calls it. */
export async function trial(
  door: Door,
  run: (begin: () => Promise<void>) => Promise<Generated>,
): Promise<Trial> {
  let [countsBefore, cpuBefore] = [await door.counts(), cpuByRole(door.processes)];
  const generated = await run(async () => {
    [countsBefore, cpuBefore] = [await door.counts(), cpuByRole(door.processes)];
  });
  const [countsAfter, cpuAfter] = [await door.counts(), cpuByRole(door.processes)];
  const counts = difference(countsAfter, countsBefore);
  const { OK: answers = 0, ...rest } = counts;
  const ok = generated.operations ?? answers;
  const refused = Object.fromEntries(Object.entries(rest).filter(([code]) => !isCutOff(code)));
  if (ok === 0) throw new Error(`${door.name} answered nothing: ${JSON.stringify(refused)}`);
  const cpu = difference(cpuAfter, cpuBefore);
  const micros = Object.fromEntries(
    Object.entries(cpu).map(([role, ms]) => [role, (ms * 1_000) / ok]),
  );
  const { seconds, cpuMs, latency, readLatency, writeLatency, reads, writes } = generated;
  return {
    perSecond: ok / seconds,
    cpuMicros: Object.values(micros).reduce((sum, each) => sum + each, 0),
    cpuByRole: micros,
    generatorMicros: (cpuMs * 1_000) / ok,
    refused,
    ...(latency === undefined ? {} : { latency }),
    ...(readLatency === undefined ? {} : { readLatency }),
    ...(writeLatency === undefined ? {} : { writeLatency }),
    ...(reads === undefined ? {} : { readsPerSecond: reads / seconds }),
    ...(writes === undefined ? {} : { writesPerSecond: writes / seconds }),
  };
}

/** When a generator ends, it cancels the calls in flight. */
export function isCutOff(code: string): boolean {
  return /^cancell?ed$/i.test(code);
}

/** Milliseconds of CPU of the processes of each role. */
export function cpuByRole(processes: readonly ServerProcess[]): Readonly<Record<string, number>> {
  const sums: Record<string, number> = {};
  for (const { role, pid } of processes) sums[role] = (sums[role] ?? 0) + usage(pid).cpuMs;
  return sums;
}

/** The increase of each number; those that did not rise are left out. */
export function difference(
  after: Readonly<Record<string, number>>,
  before: Readonly<Record<string, number>>,
): Readonly<Record<string, number>> {
  return Object.fromEntries(
    Object.entries(after)
      .map(([name, value]) => [name, value - (before[name] ?? 0)] as const)
      .filter(([, value]) => value > 0),
  );
}
