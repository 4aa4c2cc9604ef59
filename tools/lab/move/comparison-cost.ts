/* Prints etcd's processor time for `move status`, and for one read of all keys: node dist/tools/lab/move/comparison-cost.js [KEYS] */
import { execFile } from 'node:child_process';
import { createHash, randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { promisify } from 'node:util';
import { succeed } from '../etcd-api/snapshots.js';
import { Pair } from './pair.js';

const keys = Number(process.argv[2] ?? 1_000_000);
const value = randomBytes(256);
const pair = await Pair.start({ count: 1, etcdFlags: ['--max-txn-ops=2000'] });
const { pid, grpc } = pair.etcd.named('s1');

function cpuSeconds(): number {
  const [user, system] = readFileSync(`/proc/${pid}/stat`, 'utf8').split(' ').slice(13, 15);
  return (Number(user) + Number(system)) / 100;
}

async function costOf(work: () => Promise<unknown>): Promise<string> {
  const before = cpuSeconds();
  await work();
  return `${(cpuSeconds() - before).toFixed(1)} s`;
}

function putOf(n: number): object {
  const suffix = createHash('md5').update(`${n}`).digest('hex').slice(0, 10);
  return { request_put: { key: Buffer.from(`/registry/pods/ns${n % 50}/pod-${suffix}`), value } };
}

try {
  const etcd = await pair.client(pair.etcd);
  for (let first = 0; first < keys; first += 2_000) {
    const length = Math.min(2_000, keys - first);
    await succeed(etcd, 'Txn', { success: Array.from({ length }, (_, at) => putOf(first + at)) });
  }
  await pair.restore();
  const get = `etcdctl --endpoints=${grpc} --command-timeout=300s get --prefix / -w protobuf >/dev/null`;
  console.log(`comparison: ${await costOf(() => pair.move('status').exitsWith(0))}`);
  console.log(`one read:   ${await costOf(() => promisify(execFile)('sh', ['-c', get]))}`);
} finally {
  await pair.stop();
}
