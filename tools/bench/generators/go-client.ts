import { execFile, execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { cpuOf } from '../../lab/processes/usage.js';
import { cacheDir } from '../systems/etcd-program.js';
import type { Door } from '../systems/system.js';

const source = fileURLToPath(new URL('../../../../tools/bench/load', import.meta.url));
let program: string | undefined;

export interface GoLoad {
  /** `work:requests in flight`, e.g. `put:128`; load/main.go has the kinds of work. */
  readonly load: string;
  readonly keys: number;
  readonly seconds: number;
}

export interface GoResult {
  readonly perSecond: number;
  readonly seconds: number;
  /** Of all servers, for one request. */
  readonly cpuMicros: number;
  /** Milliseconds. */
  readonly p50: number;
  readonly p99: number;
  readonly max: number;
}

/** Sends values of 2 KB through etcd's Go client. Rejects if an answer is wrong. The first call builds the client, and needs Go. */
export async function goClient(door: Door, { load, keys, seconds }: GoLoad): Promise<GoResult> {
  if (program === undefined) {
    program = join(cacheDir, 'load');
    execFileSync('go', ['build', '-o', program, '.'], { cwd: source, stdio: 'inherit' });
  }
  const [work, inFlight = '1'] = load.split(':');
  const flags = { endpoints: door.grpc.join(), work, 'in-flight': inFlight, keys, seconds };
  const args = Object.entries(flags).map(([name, value]) => `-${name}=${value}`);
  const pids = door.processes.map(({ pid }) => pid);
  const before = cpuOf(pids);
  const { stdout } = await promisify(execFile)(program, args);
  const { count, ...times } = JSON.parse(stdout) as Omit<GoResult, 'perSecond' | 'cpuMicros'> & {
    readonly count: number;
  };
  const cpuMicros = ((cpuOf(pids) - before) * 1_000) / count;
  return { ...times, perSecond: count / times.seconds, cpuMicros };
}
