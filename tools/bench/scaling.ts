import { writeFile } from 'node:fs/promises';
import * as capped from './capped-loads.js';
import { chartOf } from './chart.js';
import { cleanUp, etcdVersion } from './programs.js';
import { standbySeconds, writesAmidFaults } from './replica-faults.js';
import { attempt, printRow, printTable, shown } from './report.js';
import { type Figures, goalRows, ratioOf, seriesOf } from './scaling-goals.js';
import { chosen, type Settings } from './settings.js';

type Name = keyof Figures;
type Measurements = { readonly [N in Name]-?: (settings: Settings) => Promise<Figures[N]> };

const measurements: Measurements = {
  'members-1': (settings) => capped.ownReads({ members: 1, replicas: 0 }, settings),
  'members-3': (settings) => capped.ownReads({ members: 3, replicas: 0 }, settings),
  'members-5': (settings) => capped.ownReads({ members: 5, replicas: 0 }, settings),
  'members-7': (settings) => capped.ownReads({ members: 7, replicas: 0 }, settings),
  replicas: (settings) => capped.ownReads({ members: 3, replicas: 4 }, settings),
  'whole-core': (settings) => capped.wholeCoreReads(5, settings),
  'etcd-1': (settings) => capped.etcdReads(1, settings),
  'etcd-3': (settings) => capped.etcdReads(3, settings),
  'etcd-5': (settings) => capped.etcdReads(5, settings),
  'etcd-7': (settings) => capped.etcdReads(7, settings),
  'workers-0': (settings) => capped.workerReads('keychaindb', 0, settings),
  'workers-2': (settings) => capped.workerReads('keychaindb', 2, settings),
  'workers-8': (settings) => capped.workerReads('keychaindb', 8, settings),
  'workers-etcd': (settings) => capped.workerReads('etcd', 8, settings),
  writes: (settings) => capped.ownWrites(0, settings),
  'writes-replicas': (settings) => capped.ownWrites(4, settings),
  faults: writesAmidFaults,
  standby: standbySeconds,
};

export const scalingRows = Object.keys(measurements) as readonly Name[];

/** What further members and replicas add to reads, and what they cost writes. */
export async function scaling(settings: Settings): Promise<void> {
  const { share, stretch, chart } = settings;
  const header = [
    '',
    'a second',
    'to one server',
    '% of each cap used',
    'main thread, µs',
    '% in other threads',
  ];
  const caps = `Each server capped at ${share} of a CPU, with ${shown(stretch)} times its intervals`;
  printTable(`${caps}, beside etcd ${etcdVersion()}`, header);
  let figures: Figures = {};
  for (const name of chosen(scalingRows, settings.rows)) {
    const figure = await attempt<Figures[Name]>(name, () => measurements[name](settings));
    await cleanUp();
    figures = { ...figures, [name]: figure };
    if (typeof figure === 'object' && 'perSecond' in figure) printRow(rowOf(name, figure, figures));
  }
  printTable('Scaling', ['', 'figure', 'goal', 'met']);
  for (const row of goalRows(figures, settings.dataMb)) printRow(row);
  const title = `Strong reads a second, each server capped at ${share} of a CPU`;
  if (chart !== undefined) await writeFile(chart, chartOf(title, seriesOf(figures)));
}

function rowOf(name: Name, rate: capped.Rate, figures: Figures): readonly string[] {
  const one = name.startsWith('etcd') ? 'etcd-1' : 'members-1';
  const times =
    rate.toLone ?? ratioOf(rate, figures[name.startsWith('workers') ? 'workers-0' : one]);
  return [
    name,
    shown(rate.perSecond),
    name.startsWith('writes') || Number.isNaN(times) ? '' : times.toFixed(2),
    rate.usedShares.map((part) => Math.round(100 * part)).join(' '),
    ...[rate.mainMicros, 100 * rate.helperShare].map((figure) =>
      name.includes('etcd') ? '' : shown(figure),
    ),
  ];
}
