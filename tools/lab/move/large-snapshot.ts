/*
 * Restores the same keys from etcd's snapshot and from our backup, and prints time and peak memory of each:
 * node dist/tools/lab/move/large-snapshot.js [KEYS] [VALUE BYTES]. By default 2 GB, in values as large as a pod.
 */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { statSync } from 'node:fs';
import { join } from 'node:path';
import { succeed } from '../etcd-api/snapshots.js';
import { main } from '../processes/cluster.js';
import { Pair } from './pair.js';

const [keys = 250_000, valueBytes = 8_000] = process.argv.slice(2).map(Number);
const pair = await Pair.start({ count: 1 });
const [ofEtcd, own] = [join(pair.ours.dir, 'etcd.db'), join(pair.ours.dir, 'own.db')];

function run(program: string, ...args: readonly string[]): string {
  const { status, stdout, stderr } = spawnSync(program, args, { encoding: 'utf8' });
  assert.equal(status, 0, stderr);
  return stdout;
}

try {
  const etcd = await pair.client(pair.etcd);
  for (let count = 0; count < keys; count += 125) {
    const success = Array.from({ length: 125 }, () => ({
      request_put: {
        key: Buffer.from(`/registry/pods/${randomBytes(12).toString('hex')}`),
        value: randomBytes(valueBytes),
      },
    }));
    await succeed(etcd, 'Txn', { success });
  }
  run('etcdctl', `--endpoints=${pair.etcd.named('s1').grpc}`, 'snapshot', 'save', ofEtcd);
  await pair.etcd.wipe('s1');
  const printsUsage =
    '--import=data:text/javascript,process.on("exit",()=>console.log(JSON.stringify(process.resourceUsage())))';
  const place = [
    '--id=s1',
    `--peer-listen=${pair.ours.peer('s1')}`,
    `--data-dir=${pair.ours.named('s1').dataDir}`,
  ];
  for (const file of [ofEtcd, own]) {
    const began = performance.now();
    const usage = run(process.execPath, printsUsage, main, 'snapshot', 'restore', file, ...place);
    const seconds = ((performance.now() - began) / 1_000).toFixed(1);
    const { maxRSS, userCPUTime, systemCPUTime }: NodeJS.ResourceUsage = JSON.parse(usage);
    const cpuSeconds = ((userCPUTime + systemCPUTime) / 1e6).toFixed(1);
    process.stdout.write(
      `${file}: ${statSync(file).size} bytes, ${seconds} s, ${cpuSeconds} s of CPU, ${maxRSS >> 10} MiB\n`,
    );
    if (file === own) break;
    await pair.ours.launch();
    run(
      process.execPath,
      main,
      'snapshot',
      'save',
      own,
      `--endpoints=${pair.ours.named('s1').grpc}`,
    );
    await pair.ours.wipe('s1');
  }
} finally {
  await pair.stop();
}
