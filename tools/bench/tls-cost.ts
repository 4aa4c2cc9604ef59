/*
 * Compares the CPU of three servers for a request with TLS and without, everywhere: between client and server, and between the servers. Two clusters get the same
 * load of h2load in turns. Prints the medians, and the median of the ratios TLS / plain.
 * node dist/tools/bench/tls-cost.js [--pairs 7] [--seconds 3] [--connections 8] [--streams 16,1] [--calls write,read]
 */
import { openSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { KVService } from '../../src/gen/keychaindb/v1/kv.js';
import { Lab } from '../lab/processes/cluster.js';
import { cpuOf } from '../lab/processes/usage.js';
import { h2load } from './generators/h2load.js';
import { median } from './trials/median.js';

const { values: flags } = parseArgs({
  options: {
    pairs: { type: 'string', default: '7' },
    seconds: { type: 'string', default: '3' },
    connections: { type: 'string', default: '8' },
    streams: { type: 'string', default: '16,1' },
    calls: { type: 'string', default: 'write,read' },
  },
});
const [pairs, seconds] = [Number(flags.pairs), Number(flags.seconds)];
const connections = Number(flags.connections);
const key = Buffer.from('cost');
const value = Buffer.alloc(500, 'v');
const { put, get } = KVService;
const calls = {
  write: [put.path, put.requestSerialize({ key, value, request: undefined })],
  read: [get.path, get.requestSerialize({ key, node: '' })],
} as const;

/** h2load has no certificate, so the servers must not ask for one. */
async function takeAll(lab: Lab): Promise<void> {
  const ids = lab.processes.map(({ id }) => id);
  for (const id of ids) {
    lab.signal(id, 'SIGTERM');
    await lab.gone(id);
    const server = lab.named(id);
    server.argv = server.argv.filter((word) => word !== '--client-cert-auth');
    lab.start(id, openSync(join(lab.dir, `${id}.log`), 'a'));
    await lab.serving(ids);
  }
}

/** Milliseconds of CPU that all servers take in a second without requests. */
async function idleCost(lab: Lab): Promise<number> {
  const pids = lab.processes.map(({ pid }) => pid);
  const [before, from] = [cpuOf(pids), performance.now()];
  await new Promise((resolve) => setTimeout(resolve, seconds * 1_000));
  return ((cpuOf(pids) - before) * 1_000) / (performance.now() - from);
}

/** Microseconds of CPU of all servers for a call, beyond those that they take without any. */
async function cost(lab: Lab, call: keyof typeof calls, streams: number): Promise<number> {
  const [path, message] = calls[call];
  const pids = lab.processes.map(({ pid }) => pid);
  const addresses = lab.of('proxy').map(({ grpc }) => grpc);
  const isSecure = lab.tls !== undefined;
  const [before, from] = [cpuOf(pids), performance.now()];
  const { answered } = await h2load({
    ...{ addresses, path, message, connections, streams, seconds, isSecure },
  });
  const idleMs = ((idle.get(lab) ?? 0) * (performance.now() - from)) / 1_000;
  return ((cpuOf(pids) - before - idleMs) * 1_000) / answered;
}

const idle = new Map<Lab, number>();
const print = (line: string): boolean => process.stdout.write(`${line}\n`);
/** The machine is busy, and no process dies here. */
const calm = [
  '--start-timeout',
  '300s',
  '--detection-ms',
  '5000',
  '--read-lease-ms',
  '2000',
  '--election-ms',
  '2000',
];
const plain = await Lab.start({ servers: 3, args: calm });
const secure = await Lab.start({ servers: 3, args: [...calm, '--secure', '--no-users'] });
try {
  const certs = `${secure.dir}/certs`;
  secure.tls = { ca: `${certs}/ca.crt`, cert: `${certs}/admin.crt`, key: `${certs}/admin.key` };
  await takeAll(secure);
  // A read of an absent key costs more, and would hide the cost of TLS.
  for (const lab of [plain, secure]) await lab.client().put(key, value);
  for (const lab of [plain, secure]) idle.set(lab, await idleCost(lab));
  print('| call | in flight on each connection | plain | TLS | ratio |');
  print('| ---- | ---------------------------: | ----: | --: | ----: |');
  for (const streams of flags.streams.split(',').map(Number)) {
    for (const call of flags.calls.split(',') as (keyof typeof calls)[]) {
      const found: (readonly [number, number])[] = [];
      // The first pair warms both up.
      for (let pair = 0; pair <= pairs; pair += 1) {
        const isFirst = pair % 2 === 0;
        const a = await cost(isFirst ? plain : secure, call, streams);
        const b = await cost(isFirst ? secure : plain, call, streams);
        if (pair > 0) found.push(isFirst ? [a, b] : [b, a]);
      }
      const micros = [0, 1].map(
        (i) => `${median(found.map((each) => each[i] ?? 0)).toFixed(1)} µs`,
      );
      const ratio = median(found.map(([a, b]) => b / a)).toFixed(2);
      print(`| ${call} | ${streams} | ${micros.join(' | ')} | ${ratio} |`);
    }
  }
} finally {
  await plain.stop();
  await secure.stop();
}
process.exit(0);
