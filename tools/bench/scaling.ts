import * as capped from './capped-loads.js';
import { cleanUp, etcdVersion } from './programs.js';
import { attempt, printRow, printTable, shown } from './report.js';
import { chosen, type Settings } from './settings.js';

type Rates = ReadonlyMap<string, capped.Rate | undefined>;

const measurements: Readonly<Record<string, (settings: Settings) => Promise<capped.Rate>>> = {
  'members-1': (settings) => capped.ownReads({ members: 1, replicas: 0 }, settings),
  'members-3': (settings) => capped.ownReads({ members: 3, replicas: 0 }, settings),
  'members-5': (settings) => capped.ownReads({ members: 5, replicas: 0 }, settings),
  'members-7': (settings) => capped.ownReads({ members: 7, replicas: 0 }, settings),
  replicas: (settings) => capped.ownReads({ members: 3, replicas: 4 }, settings),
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
};

export const scalingRows = Object.keys(measurements);

/** What further members and replicas add to reads, and what they cost writes. */
export async function scaling(settings: Settings): Promise<void> {
  const { share, stretch } = settings;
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
  const rates = new Map<string, capped.Rate | undefined>();
  const wanted = chosen(scalingRows, settings.rows);
  for (const [name, measure] of Object.entries(measurements)) {
    if (!wanted.includes(name)) continue;
    const rate = await attempt(name, () => measure(settings));
    await cleanUp();
    rates.set(name, rate);
    if (rate !== undefined) printRow(rowOf(name, rate, rates));
  }
}

function rowOf(name: string, rate: capped.Rate, rates: Rates): readonly string[] {
  const one = name.startsWith('etcd') ? 'etcd-1' : 'members-1';
  const lone = rates.get(name.startsWith('workers') ? 'workers-0' : one);
  const times = rate.toLone ?? rate.perSecond / (lone?.perSecond ?? Number.NaN);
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
