import { setTimeout as sleep } from 'node:timers/promises';
import { protocols } from '../protocols/protocols.js';
import type { Latency } from './generator.js';
import { GrpcStreams } from './grpc-streams.js';
import { Latencies } from './latencies.js';
import { Schedule } from './schedule.js';

export interface WriterPlan {
  readonly address: string;
  /** Written in turn. */
  readonly keys: readonly string[];
  readonly value: Uint8Array;
  readonly perSecond: number;
  readonly seconds: number;
}

/**
 * Puts through etcd's API at a fixed rate, whether answers are fast or slow: so a pause of the store shows in every write that
 * meets it. Rejects if a put fails.
 */
export async function pacedWrites(plan: WriterPlan): Promise<Latency> {
  const { putPath, put } = protocols.etcd;
  const connection = new GrpcStreams(plan.address);
  const schedule = new Schedule(performance.now(), plan.perSecond, plan.seconds);
  const latencies = new Latencies();
  const failures: unknown[] = [];
  const write = async (key: string): Promise<void> => {
    const sent = performance.now();
    await connection.call(putPath, put(key, plan.value)).catch((error) => failures.push(error));
    latencies.add(performance.now() - sent);
  };
  const writes: Promise<void>[] = [];
  for (let due = schedule.next; due !== undefined; due = schedule.next) {
    await sleep(Math.max(0, due - performance.now()));
    schedule.take(due);
    writes.push(write(plan.keys[writes.length % plan.keys.length] ?? ''));
  }
  await Promise.all(writes);
  connection.close();
  if (failures.length > 0) throw new Error(`${failures.length} puts failed: ${failures[0]}`);
  return latencies.latency;
}
