/* The tables of docs/performance.md: this build beside etcd or another checkout, and beside itself to show the noise. */
import { availableParallelism, cpus, totalmem } from 'node:os';
import { version } from '../../src/base/version.js';
import type { Lab } from '../lab/processes/cluster.js';
import { residentMb } from '../lab/processes/usage.js';
import { baselineOf, startPair } from './cluster.js';
import { defaultBytes, type GoResult } from './go-client.js';
import { besideBaseline, largeValueBytes } from './large.js';
import { network } from './network.js';
import { cleanUp } from './programs.js';
import { attempt, compare, type Pair, printNote, printRow, printTable, shown } from './report.js';
import { chosen, type Settings } from './settings.js';
import { roundsOf, sizesOf } from './speed.js';

const tables = { throughput, network, large, control } as const;
export const comparisonRows = Object.keys(tables) as (keyof typeof tables)[];

/** In the order in which they run. The cold load restarts our servers, so it goes first. */
const requests = {
  'cold-put:1': 'put, just after a start',
  'get:128': 'get',
  'mixed:128': 'gets, with 5 % puts',
  'page:4': 'page of 500 keys',
  'put:128': 'put',
  'put:1': 'put',
  'update:64': 'update',
  'watched:64': 'update, with three watchers',
} as const;
type Load = keyof typeof requests;

const controlLoads: readonly Load[] = ['get:128', 'put:128', 'put:1'];

export async function comparison(settings: Settings): Promise<void> {
  printNote(methodOf(settings));
  for (const name of chosen(comparisonRows, settings.rows)) {
    await attempt(name, () => tables[name]({ ...settings, rows: undefined }));
    await cleanUp();
  }
}

function methodOf(settings: Settings): string {
  const { rounds, seconds, warmUp, bytes = defaultBytes } = settings;
  const machine = `${availableParallelism()} cores (${cpus()[0]?.model.trim()}) and ${Math.round(totalmem() / 2 ** 30)} GiB of memory`;
  return [
    `KeychainDB ${version()} on Node ${process.versions.node}, beside ${baselineOf(settings).title}, on ${machine}.`,
    `Values have ${shown(bytes)} bytes. Each load runs for ${rounds} rounds of ${seconds} s, after a warm-up of ${warmUp} s.`,
  ].join('\n');
}

/** Also prints the memory that these loads leave the servers with. */
async function throughput(settings: Settings): Promise<void> {
  const { name, options } = baselineOf(settings);
  const clusters = await startPair(options);
  const memory = [memoryRow('empty', clusters)];
  printTable('Throughput', headerOf(name));
  for await (const { keys, isFirst, warmUpSeconds } of sizesOf(clusters, settings)) {
    for (const load of Object.keys(requests) as Load[]) {
      // Lone requests run at the smallest size only.
      if (!isFirst && load.endsWith(':1')) continue;
      await printLoad(clusters, load, keys, { ...settings, warmUp: warmUpSeconds });
    }
    memory.push(memoryRow(`${shown(keys)} keys, after the loads`, clusters));
  }
  printTable('Memory', ['largest server', 'KeychainDB, MiB', `${name}, MiB`, 'ratio']);
  for (const row of memory) printRow(row);
}

/** A round takes over a minute, so there are a third as many. */
function large(settings: Settings): Promise<void> {
  const keys = Math.ceil((settings.dataMb * 1e6) / largeValueBytes);
  const rounds = Math.ceil(settings.rounds / 3);
  return besideBaseline({ keys, bytes: largeValueBytes }, { ...settings, rounds });
}

/** Two clusters of this build, at the smallest size. Each ratio would be 1 without noise. */
async function control(settings: Settings): Promise<void> {
  const clusters = await startPair({});
  printTable('Control', headerOf('the same build'));
  for await (const { keys } of sizesOf(clusters, settings)) {
    for (const load of controlLoads) await printLoad(clusters, load, keys, settings);
    return;
  }
}

function headerOf(other: string): readonly string[] {
  return [
    'keys',
    'request',
    'in flight',
    'KeychainDB /s',
    `${other} /s`,
    'ratio',
    'CPU µs',
    'p99 ms',
  ];
}

async function printLoad(
  clusters: Pair<Lab>,
  load: Load,
  keys: number,
  settings: Settings,
): Promise<void> {
  await attempt(load, async () => {
    const rounds = await roundsOf(clusters, load, keys, settings);
    const both = (figure: keyof GoResult): string => compare(rounds, figure).medians.join(' / ');
    const { medians, spread } = compare(rounds, 'perSecond');
    const inFlight = `${settings.inFlight ?? load.split(':')[1]}`;
    printRow([
      shown(keys),
      requests[load],
      inFlight,
      ...medians,
      spread,
      both('cpuMicros'),
      both('p99'),
    ]);
  });
}

function memoryRow(when: string, [ours, theirs]: Pair<Lab>): readonly string[] {
  const [own, other] = [residentMb(ours, 'VmRSS'), residentMb(theirs, 'VmRSS')];
  return [when, shown(own), shown(other), (own / other).toFixed(2)];
}
