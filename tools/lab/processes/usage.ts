import { readFileSync } from 'node:fs';

/** CPU time and memory of a process and its children. /proc counts in ticks of 10 ms and resident pages of 4 KiB. */
export function usage(pid: number): { readonly cpuMs: number; readonly memoryMb: number } {
  const all = [pid, ...childrenOf(pid)].map(fieldsOf);
  const sum = (of: readonly number[]): number =>
    all
      .flatMap((fields) => of.map((field) => Number(fields?.[field] ?? 0)))
      .reduce((a, b) => a + b);
  // Includes the CPU time of children that have ended.
  return { cpuMs: sum([11, 12, 13, 14]) * 10, memoryMb: (sum([21]) * 4_096) / (1 << 20) };
}

/** Pids of the workers of a proxy; other processes have none. */
export function childrenOf(pid: number): readonly number[] {
  const text = readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8');
  return text.split(' ').filter(Boolean).map(Number);
}

/** Fields of the process from its state on; undefined if a child has ended. */
function fieldsOf(pid: number, index: number): readonly string[] | undefined {
  try {
    return readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ')[1]?.split(' ');
  } catch (error) {
    // Only a child may end meanwhile.
    if (index === 0) throw error;
    return undefined;
  }
}

/** CPU time of several processes together, milliseconds. */
export function cpuOf(pids: readonly number[]): number {
  return pids.reduce((all, pid) => all + usage(pid).cpuMs, 0);
}

/** CPU milliseconds of a process without its children: of all its threads, and of the main one. */
export function threadsCpuOf(pid: number): { readonly all: number; readonly main: number } {
  const msOf = (task: string): number => {
    const fields = readFileSync(`/proc/${task}/stat`, 'utf8').split(') ')[1]?.split(' ') ?? [];
    return 10 * (Number(fields[11]) + Number(fields[12]));
  };
  return { all: msOf(`${pid}`), main: msOf(`${pid}/task/${pid}`) };
}

interface Processes {
  readonly processes: readonly { readonly pid: number }[];
}

/** Milliseconds of CPU that all processes of a cluster have used. */
export function cpuMsOf({ processes }: Processes): number {
  return cpuOf(processes.map(({ pid }) => pid));
}

/** The largest resident memory of a process in MiB: now (VmRSS), or since its start (VmHWM). */
export function residentMb({ processes }: Processes, field: 'VmRSS' | 'VmHWM'): number {
  return Math.max(...processes.map(({ pid }) => procField(pid, 'status', field))) / 1_024;
}

export function procField(pid: number, file: string, field: string): number {
  const text = readFileSync(`/proc/${pid}/${file}`, 'utf8');
  return Number(new RegExp(`^${field}:\\s*(\\d+)`, 'm').exec(text)?.[1]);
}
