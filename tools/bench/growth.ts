/* The operations that take longer with more data, at each size, beside etcd. One cluster runs at a time. */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Lab, type LabProcess, main } from '../lab/processes/cluster.js';
import type { Product } from '../lab/processes/command-lines.js';
import { call, membersOf, replaceMember } from '../lab/processes/members.js';
import { cpuMsOf, procField, residentMb } from '../lab/processes/usage.js';
import { withMemoryCap } from './cgroups.js';
import { startCluster } from './cluster.js';
import { fill, goClient } from './go-client.js';
import { cleanUp, etcdVersion, flagsOf, run } from './programs.js';
import { attempt, printNote, printRow, printTable, say, shown } from './report.js';
import { chosen, type Settings } from './settings.js';

const columns = [
  'fill, s',
  'its CPU, s',
  'MB written',
  'resident MB',
  'start, s',
  'resident MB after it',
  'join, s',
  'join after a compaction, s',
  'backup, s',
  'restore, s',
  'deletion of all, ms',
  'slowest put meanwhile, ms',
] as const;

/** A figure is undefined if its step has failed, and absent if the product lacks it. */
type Costs = Partial<Record<(typeof columns)[number], number | undefined>>;

export const growthRows: readonly Product[] = ['keychaindb', 'etcd'];

const cacheFlag = '--object-cache-bytes=64MiB';
const memoryCapBytes = 2 ** 30;
/** A cluster that writes less than this in a second has finished its flushes and compactions. */
const quietMb = 2;
/** Milliseconds between two puts during a backup or a join. */
const trickleMs = 100;
const trickled = { key: btoa('trickle') };
const maintenanceMs = 300_000;

export async function growth(settings: Settings): Promise<void> {
  const sizes = settings.keys ?? [100_000, 1_000_000];
  const [smallest = 0, largest = 0] = [sizes[0], sizes.at(-1)];
  const title = `Growth with keys of 2 KB, ${settings.batch} in a request, beside etcd ${etcdVersion()}`;
  printTable(title, ['', ...columns]);
  const all = new Map<string, Costs | undefined>();
  const notes: string[] = [];
  for (const product of chosen(growthRows, settings.rows)) {
    for (const keys of sizes) {
      const name = `${product}, ${shown(keys)} keys`;
      const costs = await attempt(name, async () => {
        const cluster = await startCluster({ product });
        const costs = {
          ...(await fillCosts(cluster, keys, settings)),
          ...(await timesOf(cluster)),
        };
        if (product === 'keychaindb' && keys === largest) {
          notes.push(await underMemoryCap(cluster, keys, settings));
        }
        return { ...costs, ...(await deletionCosts(cluster, keys)) };
      });
      await cleanUp();
      all.set(`${product} ${keys}`, costs);
      printRow([name, ...columns.map((column) => cellOf(costs, column))]);
    }
    printRatios(
      `${product}, growth`,
      all.get(`${product} ${largest}`),
      all.get(`${product} ${smallest}`),
    );
  }
  for (const keys of sizes) {
    printRatios(
      `to etcd, ${shown(keys)} keys`,
      all.get(`keychaindb ${keys}`),
      all.get(`etcd ${keys}`),
    );
  }
  for (const note of notes) printNote(note);
}

export function cellOf(costs: Costs | undefined, column: keyof Costs): string {
  const figure = costs?.[column];
  if (figure !== undefined) return shown(figure);
  return costs === undefined || column in costs ? 'failed' : '';
}

function printRatios(name: string, costs: Costs | undefined, to: Costs | undefined): void {
  if (costs === undefined || to === undefined || costs === to) return;
  const ratios = columns.map((column) => Number(costs[column]) / Number(to[column]));
  printRow([name, ...ratios.map((ratio) => (Number.isFinite(ratio) ? ratio.toFixed(2) : ''))]);
}

/** CPU and bytes include the flushes and compactions that the fill leaves behind. */
async function fillCosts(cluster: Lab, keys: number, settings: Settings): Promise<Costs> {
  const writtenMb = (): number =>
    cluster.processes.reduce((sum, each) => sum + procField(each.pid, 'io', 'write_bytes'), 0) /
    2 ** 20;
  const [cpuBefore, writtenBefore] = [cpuMsOf(cluster), writtenMb()];
  const { seconds } = await fill(cluster, { keys }, settings);
  for (let last = 0; writtenMb() - last > quietMb; await sleep(1_000)) last = writtenMb();
  const costs = {
    'fill, s': seconds,
    'its CPU, s': (cpuMsOf(cluster) - cpuBefore) / 1_000,
    'MB written': writtenMb() - writtenBefore,
    'resident MB': residentMb(cluster, 'VmRSS'),
  };
  say(`${cluster.product}, ${keys} keys: ${JSON.stringify(costs)}`);
  return costs;
}

/** The server that starts and joins is our tail, or a follower of etcd. */
async function timesOf(cluster: Lab): Promise<Costs> {
  const [first, middle, last] = (await membersOf(cluster)) as readonly [
    LabProcess,
    LabProcess,
    LabProcess,
  ];
  const file = join(cluster.dir, 'backup');
  const save = ['etcdctl', `--endpoints=${first.grpc}`, 'snapshot', 'save', file];
  const costs: Costs = {
    'backup, s': await secondsOf('backup', () => besidePuts(first, run(save))),
  };
  if (cluster.product === 'keychaindb') {
    const flags = { 'data-dir': `${file}-restored`, id: 'r', 'peer-listen': cluster.peer(last.id) };
    const restore = [process.execPath, main, 'snapshot', 'restore', file, ...flagsOf(flags)];
    costs['restore, s'] = await secondsOf('restore', () => run(restore));
  }
  await cluster.kill(last.id);
  costs['start, s'] = await secondsOf('start', () => cluster.launch(last.id));
  // A mapped file counts only after it was read, and a start reads all of it.
  costs['resident MB after it'] = procField(last.pid, 'status', 'VmRSS') / 1_024;
  const rejoin = async (): Promise<number | undefined> => {
    await replaceMember(cluster, last);
    return secondsOf('join', () => besidePuts(first, cluster.launch(last.id)));
  };
  costs['join, s'] = await attempt('join', rejoin);
  costs['join after a compaction, s'] = await attempt('join after a compaction', async () => {
    const { header } = await call<{ header: { revision: string } }>(first, 'kv/put', trickled);
    await call(
      first,
      'kv/compaction',
      { revision: header.revision, physical: true },
      maintenanceMs,
    );
    // Our members drop their log at leisure, and this call waits for that.
    for (const server of cluster.product === 'keychaindb' ? [first, middle] : []) {
      await call(server, 'maintenance/defragment', {}, maintenanceMs);
    }
    return rejoin();
  });
  return costs;
}

/** No real cluster is idle. In an idle one, a new member of etcd can refuse its own first request for ever ("too many requests"). */
async function besidePuts(server: LabProcess, work: Promise<unknown>): Promise<void> {
  const put = (): unknown =>
    call(server, 'kv/put', trickled).catch((error) => say(`  put: ${error}`));
  const timer = setInterval(put, trickleMs);
  await work.finally(() => clearInterval(timer));
}

function secondsOf(name: string, work: () => Promise<unknown>): Promise<number | undefined> {
  return attempt(name, async () => {
    const began = performance.now();
    await work();
    const seconds = (performance.now() - began) / 1_000;
    say(`  ${name}: ${shown(seconds)} s`);
    return seconds;
  });
}

/** Restarts all servers with a small cache under a cap, reads, and restarts them as they were. */
async function underMemoryCap(cluster: Lab, keys: number, settings: Settings): Promise<string> {
  const restart = async (change: () => Pick<LabProcess, 'flags' | 'wrapper'>): Promise<void> => {
    await cluster.killAll();
    for (const server of cluster.processes) Object.assign(server, change());
    await cluster.launch();
  };
  const figures = await attempt('the run under a memory cap', async () => {
    await restart(() => ({ flags: [cacheFlag], wrapper: withMemoryCap(memoryCapBytes) }));
    const { seconds } = settings;
    const gets = await goClient(cluster, { load: 'get:128', keys, seconds });
    const pages = await goClient(cluster, { load: 'page:4', keys, seconds });
    const list = await goClient(cluster, { load: 'list:1', keys, seconds: 0 });
    return (
      `${shown(gets.perSecond)} gets and ${shown(pages.perSecond)} pages a second; ` +
      `a whole list takes ${shown(list.seconds)} s; peak resident memory ${shown(residentMb(cluster, 'VmHWM'))} MB`
    );
  });
  await restart(() => ({ flags: [], wrapper: [] }));
  const note = `${shown(keys)} keys with \`${cacheFlag}\` and 1 GiB of memory for each server: ${figures ?? 'failed'}.`;
  say(`  ${note}`);
  return note;
}

async function deletionCosts(cluster: Lab, keys: number): Promise<Costs> {
  const load = { load: 'delete:4', keys, seconds: 0 };
  const deletion = await attempt('deletion', () => goClient(cluster, load));
  return {
    'deletion of all, ms': deletion && deletion.seconds * 1_000,
    'slowest put meanwhile, ms': deletion?.max,
  };
}
