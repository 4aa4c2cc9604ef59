import { setTimeout as sleep } from 'node:timers/promises';
import { ChannelCredentials, Client } from '@grpc/grpc-js';
import type { LabProcess } from '../lab/processes/cluster.js';
import { etcdPut, grpcCall } from './h2load.js';
import { median } from './report.js';

export const valueBytes = 500;

export interface WriterPlan {
  /** Written in turn. */
  readonly keys: readonly string[];
  readonly value: Uint8Array;
  readonly perSecond: number;
  readonly seconds: number;
}

/** Milliseconds. */
export interface Latency {
  readonly p50: number;
  readonly max: number;
}

/**
 * Puts through etcd's API at a fixed rate, whether answers are fast or slow: so a pause of the store shows in every write that
 * meets it. Rejects if a put fails.
 */
export async function pacedWrites({ grpc }: LabProcess, plan: WriterPlan): Promise<Latency> {
  const { keys, value, perSecond, seconds } = plan;
  const client = new Client(grpc, ChannelCredentials.createInsecure());
  const asIs = (bytes: Uint8Array): Buffer => Buffer.from(bytes);
  const began = performance.now();
  const write = async (number: number): Promise<number> => {
    await sleep(Math.max(0, began + (1_000 * number) / perSecond - performance.now()));
    const { body } = grpcCall(etcdPut, keys[number % keys.length] ?? '', value);
    const sent = performance.now();
    return new Promise((resolve, reject) => {
      client.makeUnaryRequest(etcdPut, asIs, asIs, body, (error) => {
        if (error === null) resolve(performance.now() - sent);
        else reject(error);
      });
    });
  };
  const writes = Array.from({ length: Math.ceil(perSecond * seconds) }, (_, i) => write(i));
  // A write that is due after a failure must not meet a closed client.
  await Promise.allSettled(writes);
  client.close();
  const times = await Promise.all(writes);
  return { p50: median(times), max: Math.max(...times) };
}
