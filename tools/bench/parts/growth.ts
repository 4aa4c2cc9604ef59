import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { main } from '../../lab/processes/cluster.js';
import { goClient } from '../generators/go-client.js';
import { Etcd, etcdVersion } from '../systems/etcd.js';
import { Keychaindb } from '../systems/keychaindb.js';
import type { Door } from '../systems/system.js';
import type { Found } from '../trials/report.js';
import type { Settings } from '../trials/settings.js';
import { residentMb, rounded } from './beside-etcd.js';
import { kept, released } from './contenders.js';

const run = promisify(execFile);

/** Figures by their names. */
type Costs = Readonly<Record<string, number>>;

/** The operations that take longer with more data. */
interface Cluster {
  door(): Door;
  /** Kills a member, and resolves when it serves again. */
  restart(options: { readonly isEmpty: boolean }): Promise<void>;
  /** Absent: the tool is not installed with the system. */
  restore?(file: string, dir: string): Promise<unknown>;
}

/** What a tenth of `--growth-keys` and all of them cost in three servers, and in three members of etcd. One cluster runs at a time. */
export async function growth(settings: Settings): Promise<Found> {
  const sizes = [Math.round(settings.growthKeys / 10), settings.growthKeys];
  const all: Costs[] = [];
  for (const costsAt of [ownCosts, etcdCosts]) {
    for (const keys of sizes) {
      all.push(await costsAt(keys, settings));
      settings.say(`${keys} keys: ${JSON.stringify(all.at(-1))}`);
    }
  }
  const [small = {}, large = {}] = all;
  return {
    title: `Growth with keys of 2 KB, beside etcd ${etcdVersion()}`,
    header: [
      '',
      ...['ours', 'etcd'].flatMap((of) => sizes.map((keys) => `${of}, ${keys}`)),
      'our growth',
    ],
    rows: Object.entries(large).map(([name, figure]) => [
      name,
      ...all.map(({ [name]: each }) => (each === undefined ? '' : rounded(each))),
      (figure / (small[name] ?? Number.NaN)).toFixed(1),
    ]),
    data: { sizes, all },
  };
}

async function ownCosts(keys: number, { node }: Settings): Promise<Costs> {
  const own = await kept(Keychaindb.start({ execPath: node, servers: 3 }));
  const costs = await costsOf(keys, {
    door: () => own.proxy,
    restart: (options) => own.restart(options),
    restore: (file, dir) => {
      const flags = ['--data-dir', dir, '--id', 'restored', '--peer-listen', '127.0.0.1:1'];
      return run(node, [main, 'snapshot', 'restore', file, ...flags]);
    },
  });
  await released(own);
  return costs;
}

async function etcdCosts(keys: number): Promise<Costs> {
  const etcd = await kept(Etcd.start());
  const costs = await costsOf(keys, {
    door: () => etcd.all,
    restart: (options) => etcd.restart(options),
  });
  await released(etcd);
  return costs;
}

async function costsOf(keys: number, { door, restart, restore }: Cluster): Promise<Costs> {
  const dir = await mkdtemp(join(tmpdir(), 'keychaindb-growth-'));
  const file = join(dir, 'backup');
  try {
    const fill = await goClient(door(), { load: 'fill:128', keys, seconds: 0 });
    const save = ['--endpoints', door().grpc[0] ?? '', 'snapshot', 'save', file];
    const costs = {
      'fill, s': fill.seconds,
      'CPU of the fill, s': (fill.cpuMicros * keys) / 1e6,
      'MB written by the fill': writtenMb(door()),
      'resident MB': residentMb(door()),
      'start, s': await secondsOf(() => restart({ isEmpty: false })),
      'join, s': await secondsOf(() => restart({ isEmpty: true })),
      'backup, s': await secondsOf(() => run('etcdctl', save)),
      ...(restore && { 'restore, s': await secondsOf(() => restore(file, join(dir, 'data'))) }),
    };
    const deletion = await goClient(door(), { load: 'delete:4', keys, seconds: 0 });
    return {
      ...costs,
      'one call deletes all keys, ms': deletion.seconds * 1_000,
      'slowest put meanwhile, ms': deletion.max,
    };
  } finally {
    await rm(dir, { recursive: true, force: true });
  }
}

async function secondsOf(work: () => Promise<unknown>): Promise<number> {
  const began = performance.now();
  await work();
  return (performance.now() - began) / 1_000;
}

function writtenMb({ processes }: Door): number {
  const bytesOf = (pid: number): number =>
    Number(/^write_bytes: (\d+)/m.exec(readFileSync(`/proc/${pid}/io`, 'utf8'))?.[1]);
  return processes.reduce((sum, { pid }) => sum + bytesOf(pid), 0) / 2 ** 20;
}
