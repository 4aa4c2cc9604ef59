/*
 * Compares the CPU that a unary call costs a proxy of two builds: this one, and another one by its main.js. Both proxies belong to one
 * cluster and get the same load of h2load in turns. Prints the medians and the median of the ratios this / other.
 * node dist/tools/bench/edge-cost.js /path/to/other/dist/src/cmd/main.js [--pairs 7] [--seconds 3] [--connections 8] [--streams 16]
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { parseArgs } from 'node:util';
import type { ReadyNotice } from '../../src/cmd/terminal/process.js';
import { KVService } from '../../src/gen/keychaindb/v1/kv.js';
import { Lab, main } from '../lab/processes/cluster.js';
import { cpuOf } from '../lab/processes/usage.js';
import { h2load } from './generators/h2load.js';
import { median } from './trials/median.js';

const { values: flags, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    pairs: { type: 'string', default: '7' },
    seconds: { type: 'string', default: '3' },
    connections: { type: 'string', default: '8' },
    streams: { type: 'string', default: '16' },
  },
});
const [other] = positionals;
if (other === undefined) throw new Error('name the main.js of the other build');
const [pairs, seconds] = [Number(flags.pairs), Number(flags.seconds)];
const [connections, streams] = [Number(flags.connections), Number(flags.streams)];

const key = Buffer.from('edge');
const value = Buffer.alloc(500, 'v');
const { put, get } = KVService;
/** A message with the key as its first field. */
const keyField = Buffer.concat([Buffer.of(10, key.byteLength), key]);
const calls = {
  write: [put.path, put.requestSerialize({ key, value, request: undefined })],
  read: [get.path, get.requestSerialize({ key, node: '' })],
  'read over etcd’s API': ['/etcdserverpb.KV/Range', keyField],
} as const;

interface Proxy {
  readonly child: ChildProcess;
  readonly address: string;
}

/** A further proxy of the cluster. */
async function start(lab: Lab, program: string, id: string): Promise<Proxy> {
  const argv = lab.of('proxy')[0]?.argv ?? [];
  const args = argv.slice(argv.indexOf('proxy'));
  const own = { '--id': id, '--listen': '127.0.0.1:0', '--http': '127.0.0.1:0' };
  for (const [flag, given] of Object.entries(own)) {
    const at = args.indexOf(flag);
    if (at >= 0) args[at + 1] = given;
  }
  const child = spawn(process.execPath, [program, ...args], {
    stdio: ['ignore', 'ignore', 'ignore', 'ipc'],
  });
  const address = await new Promise<string>((resolve, reject) => {
    child.once('exit', (code) => reject(new Error(`${id} has ended with code ${code}`)));
    child.once('message', (notice) => resolve((notice as ReadyNotice).grpc));
  });
  return { child, address };
}

/** Microseconds of the proxy's CPU for a call. */
async function cost({ child, address }: Proxy, call: keyof typeof calls): Promise<number> {
  const [path, message] = calls[call];
  const pids = [child.pid ?? 0];
  const before = cpuOf(pids);
  const { answered } = await h2load({
    ...{ addresses: [address], path, message, connections, streams, seconds },
  });
  return ((cpuOf(pids) - before) * 1_000) / answered;
}

const print = (line: string): boolean => process.stdout.write(`${line}\n`);
const lab = await Lab.start({ proxies: 1 });
const started: Proxy[] = [];
try {
  const ours = await start(lab, main, 'proxy-ours');
  started.push(ours);
  const theirs = await start(lab, other, 'proxy-theirs');
  started.push(theirs);
  print('| call | this build | the other | ratio |');
  print('| ---- | ---------- | --------- | ----- |');
  for (const call of Object.keys(calls) as (keyof typeof calls)[]) {
    const found: (readonly [number, number])[] = [];
    // The first pair warms both up.
    for (let pair = 0; pair <= pairs; pair += 1) {
      const isFirst = pair % 2 === 0;
      const a = await cost(isFirst ? ours : theirs, call);
      const b = await cost(isFirst ? theirs : ours, call);
      if (pair > 0) found.push(isFirst ? [a, b] : [b, a]);
    }
    const micros = [0, 1].map((i) => `${median(found.map((each) => each[i] ?? 0)).toFixed(1)} µs`);
    const ratio = median(found.map(([a, b]) => a / b)).toFixed(2);
    print(`| ${call} | ${micros.join(' | ')} | ${ratio} |`);
  }
} finally {
  for (const { child } of started) child.kill();
  await lab.stop();
}
process.exit(0);
