/* The CPU of a get and a put on each API, in pairs beside the servers of another checkout. */
import { randomBytes } from 'node:crypto';
import { resolve } from 'node:path';
import type { Lab } from '../lab/processes/cluster.js';
import { mustHold } from '../lab/processes/members.js';
import { cpuMsOf } from '../lab/processes/usage.js';
import { startCluster } from './cluster.js';
import { allOk, etcdPut, etcdRange, grpcCall, h2load, type Request } from './h2load.js';
import { alternate, attempt, compare, printRow, printTable } from './report.js';
import { chosen, type Settings } from './settings.js';

const key = 'key';
const value = randomBytes(500);
const inFlightAtEach = 32;

const requests: Readonly<Record<string, Request>> = {
  'grpc-get': grpcCall('/keychaindb.v1.KV/Get', key),
  'grpc-put': grpcCall('/keychaindb.v1.KV/Put', key, value),
  'http-get': { protocol: 'http', path: `/v1/keys/${key}` },
  'http-put': {
    protocol: 'http',
    path: '/v1/keys',
    body: Buffer.from(JSON.stringify({ key, value: value.toString('base64') })),
  },
  'etcd-get': grpcCall(etcdRange, key),
  'etcd-put': grpcCall(etcdPut, key, value),
};

export const apiRows = Object.keys(requests);

export async function apis({ beside, rows, rounds, seconds, warmUp }: Settings): Promise<void> {
  if (beside === undefined) throw new Error('name another built checkout with --beside DIR');
  // npm runs a script in the root of the package.
  const checkout = resolve(process.env['INIT_CWD'] ?? '.', beside);
  const clusters = await Promise.all([startCluster(), startCluster({ checkout })]);
  for (const cluster of clusters) await cluster.client().put(key, value);
  printTable(
    `One key of ${value.length} bytes, ${inFlightAtEach} requests in flight at each of three servers, beside ${beside}`,
    ['request', 'CPU µs', 'beside', 'ratio (range)', 'a second', 'beside', 'ratio (range)'],
  );
  for (const row of chosen(apiRows, rows)) {
    const request = requests[row] as Request;
    await attempt(row, async () => {
      if (warmUp > 0) for (const cluster of clusters) await measure(cluster, request, warmUp);
      const pairs = await alternate(clusters, rounds, (each) => measure(each, request, seconds));
      for (const cluster of clusters) await mustHold(cluster.named('s1'), key, value);
      const both = [compare(pairs, 'cpuMicros'), compare(pairs, 'perSecond')];
      printRow([row, ...both.flatMap(({ medians, spread }) => [...medians, spread])]);
    });
  }
}

async function measure(
  cluster: Lab,
  request: Request,
  seconds: number,
): Promise<{ readonly cpuMicros: number; readonly perSecond: number }> {
  const connections = request.protocol === 'grpc' ? 2 : inFlightAtEach;
  const plan = { request, seconds, connections, streams: inFlightAtEach / connections };
  let cpuMs = 0;
  const answers = await allOk([cluster], async () => {
    const before = cpuMsOf(cluster);
    const counts = await Promise.all(cluster.processes.map((server) => h2load(server, plan)));
    cpuMs = cpuMsOf(cluster) - before;
    return counts.reduce((sum, count) => sum + count);
  });
  return { cpuMicros: (cpuMs * 1_000) / answers, perSecond: answers / seconds };
}
