import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import type { ProtocolName } from '../protocols/protocols.js';
import type { Generated } from './generator.js';
import type { KeyChoice } from './keys.js';

/** The work of our own generator. It runs in a process of its own, so that its CPU can be told apart. */
export interface DriverPlan {
  /** `client`: through src/client; otherwise unary calls of grpc-js. */
  readonly through: ProtocolName | 'client';
  readonly addresses: readonly string[];
  readonly connections: number;
  readonly seconds: number;
  /** Seconds of a closed loop that runs first and is not measured, so that the generator's code is compiled. */
  readonly warmUpSeconds?: number;
  readonly loop: { readonly inFlight: number };
  /** Part of the operations that reads, 0 to 1. */
  readonly readPart: number;
  readonly keys: { readonly choice: KeyChoice; readonly count: number };
  readonly valueBytes: number;
  /** The byte that fills values: readers tell rounds apart by it. */
  readonly fill?: string;
  /** Writes every key once, before anything else. */
  readonly fills?: boolean;
}

export type DriverReport =
  | { readonly warm: true }
  | { readonly done: Generated & { readonly codes: Readonly<Record<string, number>> } }
  | { readonly error: string };

const worker = fileURLToPath(new URL('driver-worker.js', import.meta.url));
const running = new Set<ChildProcess>();

export function endDrivers(): void {
  for (const child of running) child.kill('SIGKILL');
}

/** @param begin called when the generator is warm; the measurement starts once `begin` is done */
export async function drive(
  plan: DriverPlan,
  execPath: string,
  begin: () => Promise<void> = async () => undefined,
): Promise<Generated & { readonly codes: Readonly<Record<string, number>> }> {
  const child = fork(worker, [], { execPath });
  running.add(child);
  try {
    const exited = once(child, 'exit').then((): DriverReport => ({ error: 'the generator ended' }));
    const report = async (message: DriverPlan | 'go'): Promise<DriverReport> => {
      const answer = once(child, 'message').then(([first]) => first as DriverReport);
      child.send(message);
      return Promise.race([answer, exited]);
    };
    let last = await report(plan);
    if ('warm' in last) {
      await begin();
      last = await report('go');
    }
    if ('done' in last) return last.done;
    throw new Error('error' in last ? last.error : 'the generator was warm twice');
  } finally {
    running.delete(child);
    child.kill('SIGKILL');
  }
}
