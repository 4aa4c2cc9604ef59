/* Where the CPU of our servers goes, by Linux's perf. Unlike V8's profiles it sees the compiler, RocksDB and the kernel. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Lab } from '../lab/processes/cluster.js';
import { membersOf, replaceMember } from '../lab/processes/members.js';
import { startCluster } from './cluster.js';
import { fill, goClient, warmUp } from './go-client.js';
import { planeOn, workload } from './kubernetes.js';
import { cleanUp, run, tempDir, tied } from './programs.js';
import { attempt, printRow, printTable } from './report.js';
import { chosen, type Settings } from './settings.js';
import { defaultKeys, loadOf } from './speed.js';

const loads = ['get:128', 'page:4', 'put:128', 'update:64', 'watched:64', 'put:1'];
const joinKeys = 100_000;

export const perfRows = [...loads, 'cold-put:1', 'idle', 'kubernetes', 'join'];

/** The first pattern that fits the thread, the file and the function of a sample names its kind. */
const kinds = {
  kernel: /\[kernel/,
  RocksDB: /^rocksdb|\.node\t/,
  JavaScript: /\[JIT\]|perf-\d+\.map|\tBuiltins_/,
  'garbage collection':
    /v8::internal::(?!compiler|maglev).*(Scaveng|Marking|MarkCompact|Sweep|Evacuat|Heap::)/,
  "V8's compilers": /^V8Worker|::(compiler|maglev|baseline|interpreter|Parser|Scanner)/,
  'C++ of Node and V8, libc': /./,
} as const;

/** @param report lines of `perf report`, with tabs between the samples, the thread, the file and the function. Returns per cents. */
export function sharesIn(report: string): readonly number[] {
  const patterns = Object.values(kinds);
  const samples = patterns.map(() => 0);
  for (const line of report.split('\n')) {
    const [count = '', ...place] = line
      .split('\t')
      .map((cell) => cell.replace(/^\[.\]/, '').trim());
    const at = patterns.findIndex((pattern) => pattern.test(place.join('\t')));
    if (/^\d+$/.test(count)) samples[at] = (samples[at] ?? 0) + Number(count);
  }
  const all = samples.reduce((sum, count) => sum + count);
  if (all === 0)
    throw new Error('perf has taken no sample: it needs root, or kernel.perf_event_paranoid=1');
  return samples.map((count) => Math.round((100 * count) / all));
}

export async function perf(settings: Settings): Promise<void> {
  const rows = chosen(perfRows, settings.rows);
  printTable('Per cent of the CPU of all three servers', ['', ...Object.keys(kinds)]);
  await ofLoads(rows, settings);
  await cleanUp();
  if (rows.includes('kubernetes')) {
    const [cluster, plane] = await planeOn('keychaindb');
    await sample('kubernetes', cluster, () => workload(plane, 'perf', settings.pods));
    await cleanUp();
  }
  if (rows.includes('join')) {
    const cluster = await startCluster();
    await fill(cluster, { keys: joinKeys, bytes: settings.bytes }, settings);
    const [tail = cluster.named('s3')] = (await membersOf(cluster)).slice(-1);
    await replaceMember(cluster, tail);
    cluster.start(tail.id);
    await sample('join', cluster, () => cluster.ready(tail.id));
  }
}

async function ofLoads(rows: readonly string[], settings: Settings): Promise<void> {
  if (rows.every((row) => row === 'kubernetes' || row === 'join')) return;
  const keys = settings.keys?.[0] ?? defaultKeys[0];
  const { bytes } = settings;
  const seconds = settings.rounds * settings.seconds;
  const cluster = await startCluster();
  await fill(cluster, { keys, bytes }, settings);
  if (rows.includes('idle')) {
    await sleep(1_000 * settings.warmUp);
    await sample('idle', cluster, () => sleep(2_000 * seconds));
  }
  for (const row of loads.filter((each) => rows.includes(each))) {
    const load = loadOf(row, settings);
    await warmUp(cluster, { load, keys, bytes, seconds: settings.warmUp });
    await sample(load, cluster, () => goClient(cluster, { load, keys, bytes, seconds }));
  }
  if (rows.includes('cold-put:1')) {
    await cluster.killAll();
    await cluster.launch();
    const load = { load: 'put:1', keys, bytes, seconds: settings.seconds };
    await sample('cold-put:1', cluster, () => goClient(cluster, load));
  }
}

async function sample(row: string, cluster: Lab, work: () => Promise<unknown>): Promise<void> {
  await attempt(row, async () => {
    const file = join(await tempDir(), 'perf.data');
    const pids = cluster.processes.map(({ pid }) => pid).join();
    const record = ['perf', 'record', '-q', '-e', 'cpu-clock', '-F', '999', '-o', file, '-p', pids];
    // perf runs a command once it records, and records until the command ends.
    const recorder = spawn('setpriv', tied([...record, '--', 'sh', '-c', 'echo; cat']));
    const ended = once(recorder, 'close');
    recorder.stderr.pipe(process.stderr);
    await Promise.race([once(recorder.stdout, 'data'), ended]);
    await work().finally(() => recorder.stdin.end());
    await ended;
    const report = ['perf', 'report', '-q', '-i', file, '-t', '\t', '-F', 'sample,comm,dso,sym'];
    printRow([row, ...sharesIn(await run(report)).map(String)]);
  });
}
