/* Loads through etcd's Go client (load/main.go). A wrong answer fails the load. */
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import type { Lab } from '../lab/processes/cluster.js';
import { filesOf } from '../lab/processes/command-lines.js';
import { cpuMsOf, threadsCpuOf } from '../lab/processes/usage.js';
import { flagsOf, loadProgram, tied } from './programs.js';
import type { Settings } from './settings.js';

export const defaultBytes = 2_000;

export interface GoLoad {
  /** `work:requests in flight`, such as `put:128`. */
  readonly load: string;
  readonly keys: number;
  /** Of a value; 2 KB by default. */
  readonly bytes?: number | undefined;
  readonly seconds: number;
}

export interface GoResult {
  readonly perSecond: number;
  readonly seconds: number;
  /** Of all servers, for one request. */
  readonly cpuMicros: number;
  /** Of the main thread of the busiest server, for one request. */
  readonly mainMicros: number;
  /** Milliseconds. */
  readonly p50: number;
  readonly p99: number;
  readonly max: number;
}

export async function goClient(
  cluster: Lab,
  { load, keys, bytes = defaultBytes, seconds }: GoLoad,
  moreFlags: Readonly<Record<string, number | string>> = {},
): Promise<GoResult> {
  const [work = '', inFlight = '1'] = load.split(':');
  const endpoints = cluster.processes.map(({ grpc }) => cluster.urlOf(grpc)).join();
  const flags = { endpoints, work, 'in-flight': inFlight, keys, bytes, seconds, ...moreFlags };
  const command = [
    loadProgram(),
    ...flagsOf({ ...flags, ...(cluster.tls && filesOf(cluster, 'admin')) }),
  ];
  const child = spawn('setpriv', tied(command), { stdio: ['ignore', 'pipe', 'inherit'] });
  const mainMs = (): readonly number[] =>
    cluster.processes.map(({ pid }) => threadsCpuOf(pid).main);
  let [cpuBefore, mainBefore] = [0, mainMs()];
  for await (const line of createInterface(child.stdout)) {
    // Connections and handshakes are not counted.
    if (line === 'ready') [cpuBefore, mainBefore] = [cpuMsOf(cluster), mainMs()];
    else {
      const { count, ...times } = JSON.parse(line);
      const cpuMicros = ((cpuMsOf(cluster) - cpuBefore) * 1_000) / count;
      const busiestMs = Math.max(...mainMs().map((ms, at) => ms - (mainBefore[at] ?? 0)));
      const mainMicros = (busiestMs * 1_000) / count;
      return { ...times, perSecond: count / times.seconds, cpuMicros, mainMicros };
    }
  }
  throw new Error(`the Go client gave up on ${load} at ${cluster.product}`);
}

/** Writes the keys from number `first` on, until there are `keys`. */
export function fill(
  cluster: Lab,
  { keys, bytes, first = 0 }: Pick<GoLoad, 'keys' | 'bytes'> & { readonly first?: number },
  { batch }: Settings,
): Promise<GoResult> {
  const load = `fill:${Math.max(16, Math.ceil(128 / batch))}`;
  return goClient(cluster, { load, keys, bytes, seconds: 0 }, { first, batch });
}

/** V8 compiles a path only when it is hot. Lone requests are too few for that, so many at a time go first. */
export async function warmUp(cluster: Lab, { load, keys, bytes, seconds }: GoLoad): Promise<void> {
  if (seconds === 0) return;
  if (cluster.product === 'etcd') {
    await goClient(cluster, { load, keys, bytes, seconds: Math.min(seconds, 0.3) });
  } else if (/^(get|put|update):1$/.test(load)) {
    await goClient(cluster, {
      load: load.replace(':1', ':16'),
      keys,
      bytes,
      seconds: (seconds * 2) / 3,
    });
    await goClient(cluster, { load, keys, bytes, seconds: seconds / 3 });
  } else await goClient(cluster, { load, keys, bytes, seconds });
}
