/* The modest client of greedy.ts. It runs in a thread of its own, so that the greedy clients add nothing to its delays. */
import { setTimeout } from 'node:timers/promises';
import { parentPort, workerData } from 'node:worker_threads';
import { EtcdClient, type Fields } from '../../etcd-api/client.js';

export interface NeighbourReport {
  readonly p99Ms: number;
  readonly errors: readonly string[];
  readonly hasLease: boolean;
}

const { address, token } = workerData as Readonly<Record<'address' | 'token', string>>;
const client = new EtcdClient(address);
client.token = token;
const key = Buffer.from('modest/key');
const lease = { ID: 5, TTL: 5 };
const requests: readonly (readonly [string, Fields])[] = [
  ['Put', { key, value: key }],
  ['Range', { key }],
  ['Range', { key, range_end: Buffer.from('modest0') }],
];
const delays: number[] = [];
const errors: string[] = [];
let isOver = false;

await client.call('LeaseGrant', lease);
const keepAlives = client.open('LeaseKeepAlive');
const renewals = setInterval(() => keepAlives.send({ ID: lease.ID }), 1_000);
parentPort?.once('message', () => {
  isOver = true;
});
parentPort?.postMessage('ready');
while (!isOver) {
  for (const [name, request] of requests) {
    const began = performance.now();
    const { error } = await client.call(name, request);
    delays.push(performance.now() - began);
    if (error !== undefined) errors.push(`${name}: ${error}`);
    await setTimeout(20);
  }
}
const { TTL } = await client.call('LeaseTimeToLive', lease);
clearInterval(renewals);
delays.sort((a, b) => a - b);
const p99Ms = delays[Math.floor(0.99 * delays.length)] ?? 0;
parentPort?.postMessage({ p99Ms, errors, hasLease: Number(TTL) >= 0 } satisfies NeighbourReport);
