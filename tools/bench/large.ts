/* One server with a large store: beside etcd, and through all its background jobs under a memory limit. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { readdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { storeBytes } from '../../src/log/engine/disk-space.js';
import { until } from '../lab/base/until.js';
import { type Lab, type LabProcess, main } from '../lab/processes/cluster.js';
import { call } from '../lab/processes/members.js';
import { procField, residentMb } from '../lab/processes/usage.js';
import { withMemoryCap } from './cgroups.js';
import { baselineOf, type ClusterOptions, startCluster } from './cluster.js';
import { goClient } from './go-client.js';
import { cleanUp, flagsOf, run } from './programs.js';
import {
  alternate,
  attempt,
  compare,
  printNote,
  printRow,
  printTable,
  say,
  shown,
} from './report.js';
import { chosen, type Settings } from './settings.js';

const rows = { 'beside-etcd': besideBaseline, life, level, scrub, comparison } as const;
export const largeRows = Object.keys(rows) as (keyof typeof rows)[];

interface Size {
  readonly keys: number;
  readonly bytes: number;
}

const stepMsMax = 3_600_000;
/** Write-ahead logs, and garbage that is not worth a rewrite. */
const unfreedBytesMax = 128 << 20;
export const largeValueBytes = 10_000;
const probed = { key: btoa('probe') };
/** At the default share, one pass over a large store takes hours. */
const fastestChecks = ['--compare-share=1', '--compare-interval=1s'];

export async function large(settings: Settings): Promise<void> {
  for (const row of chosen(largeRows, settings.rows)) {
    for (const keys of settings.keys ?? [1_000_000]) {
      await attempt(row, () =>
        rows[row]({ keys, bytes: settings.bytes ?? largeValueBytes }, settings),
      );
      await cleanUp();
    }
  }
}

interface Figures {
  readonly 'fill, puts a second': number;
  readonly 'gets a second': number;
  readonly 'pages of 500 keys a second': number;
  readonly 'puts a second after the fill': number;
  readonly 'written to the disk, GB': number;
  readonly 'peak memory, MiB': number;
  readonly 'start after a kill, s': number;
  readonly 'join of an empty server, s': number;
}

/** Each round fills a new server of each side. */
export async function besideBaseline(size: Size, settings: Settings): Promise<void> {
  const { name, options } = baselineOf(settings);
  const rounds = await alternate<ClusterOptions, Figures>([{}, options], settings.rounds, (side) =>
    figuresOf(side, size, 4 * settings.seconds).finally(cleanUp),
  );
  printTable(titleOf(size), ['', 'KeychainDB', name, 'ratio']);
  for (const figure of Object.keys(rounds[0]?.[0] ?? {}) as (keyof Figures)[]) {
    const { medians, spread } = compare(rounds, figure);
    printRow([figure, ...medians, spread]);
  }
}

async function figuresOf(side: ClusterOptions, size: Size, seconds: number): Promise<Figures> {
  const lab = await startCluster({ ...side, count: 1, withoutIpc: true });
  const first = lab.named('s1');
  const rateOf = async (load: string): Promise<number> =>
    (await goClient(lab, { load, seconds, ...size })).perSecond;
  const figures = {
    'fill, puts a second': await rateOf('fill:128'),
    'gets a second': await rateOf('get:64'),
    'pages of 500 keys a second': await rateOf('page:2'),
    'puts a second after the fill': await rateOf('put:64'),
    'written to the disk, GB': procField(first.pid, 'io', 'write_bytes') / 1e9,
    'peak memory, MiB': residentMb(lab, 'VmHWM'),
    'start after a kill, s': await lab.kill('s1').then(() => secondsOf(() => start(lab, 's1'))),
    'join of an empty server, s': await secondsOf(() =>
      besideWrites(first, 10, () => joinSecond(lab)),
    ),
  };
  say(`${side.checkout ?? lab.product}: ${JSON.stringify(figures)}`);
  return figures;
}

interface FilledStore {
  readonly lab: Lab;
  readonly first: LabProcess;
  /** Makes the memory limit of one further process. */
  capped(): { readonly wrapper: readonly string[] };
  load(name: string, pass: number, at?: LabProcess): Promise<unknown>;
  /** Makes a step that runs beside 100 puts a second. */
  busy(work: () => Promise<unknown>): () => Promise<number>;
}

/** Starts one server under the memory limit, and begins the table of steps with its fill. */
async function filledStore(size: Size, { batch, memoryMib }: Settings): Promise<FilledStore> {
  const capped = () => ({ wrapper: withMemoryCap(memoryMib * 2 ** 20) });
  const lab = await startCluster({ count: 1, withoutIpc: true, placeOf: capped });
  const first = lab.named('s1');
  const load = (name: string, pass: number, at = first) =>
    goClient(lab, { load: name, seconds: 0, ...size }, { batch, pass, endpoints: at.grpc });
  const busy = (work: () => Promise<unknown>) => () => besideWrites(first, 100, work);
  printTable(`${titleOf(size)}, with ${memoryMib} MiB of memory`, [
    'step',
    's',
    'peak MiB',
    'disk GB',
    'p99 of 100 puts a second, ms',
  ]);
  await step('fill', first, () => load('fill:16', 0));
  return { lab, first, capped, load, busy };
}

/** A step that `--rounds` repeats overwrites all keys, and compacts. Each check reads all values of the last one. */
async function life(size: Size, settings: Settings): Promise<void> {
  const { rounds } = settings;
  const { lab, first, capped, load, busy } = await filledStore(size, settings);
  const file = join(lab.dir, 'backup');
  const filledBytes = diskBytesOf(first);
  const isFreed = async () => diskBytesOf(first) <= 1.5 * filledBytes + unfreedBytesMax;
  const freed = () => until('the disk has the space back', isFreed, stepMsMax, 200);
  for (let pass = 1; pass <= rounds; pass += 1) {
    await step('overwrite', first, () => load('fill:16', pass));
    await step(
      'compaction',
      first,
      busy(() => compact(first).then(freed)),
    );
  }
  await lab.kill('s1');
  await step('start after a kill', first, () => start(lab, 's1'));
  await withArchive(lab, (saved) => step('snapshot in an archive', first, busy(saved)));
  await step(
    'backup',
    first,
    busy(() => snapshot('save', file, { endpoints: first.grpc })),
  );
  await lab.wipe('s1');
  const restored = { 'data-dir': first.dataDir, id: 's1', 'peer-listen': lab.peer('s1') };
  await step('restore and start', first, async () => {
    await snapshot('restore', file, restored, capped().wrapper);
    await start(lab, 's1');
  });
  await rm(file);
  const second = await lab.addServer('s2', capped());
  await step(
    'join',
    second,
    busy(() => start(lab, 's2')),
  );
  await step('check of all values', second, () => load('check:4', rounds, second));
}

/** Overwrites all keys and compacts, again and again. Nothing waits for the server to free its disk. */
async function level(size: Size, settings: Settings): Promise<void> {
  const { first, load } = await filledStore(size, settings);
  const peaks: number[] = [];
  for (let pass = 1; pass <= settings.rounds; pass += 1) {
    let peak = 0;
    const timer = setInterval(() => (peak = Math.max(peak, diskBytesOf(first))), 200);
    const overwrite = () => load('fill:16', pass).then(() => compact(first));
    await step('overwrite and compact', first, overwrite).finally(() => clearInterval(timer));
    peaks.push(peak / (size.keys * size.bytes));
  }
  await step('check of all values', first, () => load('check:4', settings.rounds));
  printNote(`The disk at the peak of each round, to the values: ${peaks.map(shown).join(', ')}.`);
}

function diskBytesOf({ dataDir }: LabProcess): number {
  return storeBytes(join(dataDir, 'node'));
}

async function scrub(size: Size, settings: Settings): Promise<void> {
  const { lab, first, busy } = await filledStore(size, settings);
  await restart(lab, fastestChecks);
  const passed = () => metricRises(lab, 's1', 'keychaindb_store_checked_timestamp_seconds');
  await step('scrub', first, busy(passed));
}

/** The second server compares its whole state with the first one's, and scrubs its own store meanwhile. */
async function comparison(size: Size, settings: Settings): Promise<void> {
  const { lab, capped, busy } = await filledStore(size, settings);
  const second = await lab.addServer('s2', { ...capped(), flags: fastestChecks });
  const joined = () => start(lab, 's2');
  const passed = () => metricRises(lab, 's2', 'keychaindb_state_compared_index');
  await step('join', second, busy(joined));
  await step('comparison', second, busy(passed));
}

async function metricRises(lab: Lab, id: string, name: string): Promise<void> {
  const read = async (): Promise<number> => {
    const sample = new RegExp(`^${name}\\b.* (\\S+)$`, 'm').exec(await lab.metrics(id));
    assert(sample !== null, `${id} has no metric ${name}`);
    return Number(sample[1]);
  };
  const before = await read();
  await until(`${name} rises at ${id}`, async () => (await read()) > before, stepMsMax, 2_000);
}

async function restart(lab: Lab, flags: readonly string[]): Promise<void> {
  await lab.kill('s1');
  lab.named('s1').flags = flags;
  await start(lab, 's1');
}

/** Runs the first server with a new archive. `work` gets a function that waits for the first snapshot. */
async function withArchive(
  lab: Lab,
  work: (saved: () => Promise<unknown>) => Promise<void>,
): Promise<void> {
  const archive = join(lab.dir, 'archive');
  const isSaved = async (): Promise<boolean> =>
    (await readdir(archive, { recursive: true })).some((name) => /\/end-\d+$/.test(name));
  await writeFile(`${archive}.key`, randomBytes(32).toString('hex'), { mode: 0o600 });
  await restart(lab, [`--archive=${archive}`, `--archive-key-file=${archive}.key`]);
  await work(() => until('the archive has a snapshot', isSaved, stepMsMax, 2_000));
  await restart(lab, []);
  await rm(archive, { recursive: true });
}

async function step(name: string, server: LabProcess, work: () => Promise<unknown>): Promise<void> {
  const began = performance.now();
  const p99 = await work();
  const figures = [
    (performance.now() - began) / 1_000,
    procField(server.pid, 'status', 'VmHWM') / 1_024,
    diskBytesOf(server) / 1e9,
  ];
  printRow([name, ...figures.map(shown), typeof p99 === 'number' ? shown(p99) : '']);
}

function titleOf({ keys, bytes }: Size): string {
  return `One server with ${shown(keys)} values of ${shown(bytes)} bytes`;
}

async function secondsOf(work: () => Promise<unknown>): Promise<number> {
  const began = performance.now();
  await work();
  return (performance.now() - began) / 1_000;
}

/** Resolves with the p99 of the puts in milliseconds. Rejects if one has failed. */
async function besideWrites(
  server: LabProcess,
  perSecond: number,
  work: () => Promise<unknown>,
): Promise<number> {
  const puts: Promise<number | Error>[] = [];
  const put = (): unknown =>
    puts.push(secondsOf(() => call(server, 'kv/put', probed)).catch((error: Error) => error));
  const timer = setInterval(put, 1_000 / perSecond);
  await work().finally(() => clearInterval(timer));
  const results = await Promise.all(puts);
  assert.ifError(results.find((result) => typeof result !== 'number'));
  const seconds = results.map(Number).sort((a, b) => a - b);
  return 1_000 * (seconds[Math.floor(0.99 * seconds.length)] ?? Number.NaN);
}

/** A large store may take longer than `Lab.launch` waits. */
async function start(lab: Lab, id: string, isReady = () => answersProbe(lab, id)): Promise<void> {
  lab.start(id);
  await until(`${id} is ready`, async () => !lab.isRunning(id) || isReady(), stepMsMax, 100);
  assert(lab.isRunning(id), `${id} has exited: ${lab.log(id).slice(-1_000)}`);
}

async function answersProbe(lab: Lab, id: string): Promise<boolean> {
  return (await lab.fetch(id, lab.product === 'etcd' ? '/health' : '/readyz?node')).ok;
}

/** etcd's member joins as a learner: a second voter would stop all writes until it has the data. */
async function joinSecond(lab: Lab): Promise<void> {
  const second = await lab.addServer('s2');
  if (lab.product !== 'etcd') return start(lab, 's2');
  const learner = { peerURLs: [lab.urlOf(lab.peer('s2'))], isLearner: true };
  await call(lab.named('s1'), 'cluster/member/add', learner);
  lab.list();
  second.flags = ['--initial-cluster-state=existing'];
  return start(
    lab,
    's2',
    async () =>
      'kvs' in (await call<object>(second, 'kv/range', { ...probed, serializable: true })),
  );
}

async function compact(server: LabProcess): Promise<void> {
  const { header } = await call<{ header: { revision: string } }>(server, 'kv/put', probed);
  await call(server, 'kv/compaction', { revision: header.revision });
}

function snapshot(
  verb: 'save' | 'restore',
  file: string,
  flags: Readonly<Record<string, string>>,
  wrapper: readonly string[] = [],
): Promise<unknown> {
  return run([...wrapper, process.execPath, main, 'snapshot', verb, file, ...flagsOf(flags)]);
}
