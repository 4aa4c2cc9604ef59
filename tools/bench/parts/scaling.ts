import { writeFile } from 'node:fs/promises';
import { etcdVersion } from '../systems/etcd.js';
import { chartOf } from '../trials/chart.js';
import type { Found } from '../trials/report.js';
import type { Settings } from '../trials/settings.js';
import * as capped from './capped-loads.js';
import { stopAll } from './contenders.js';
import { faultWritesPerSecond, standbySeconds, writesAmidFaults } from './replica-faults.js';
import { type Figures, goalRows, ratioOf, seriesOf } from './scaling-goals.js';

type Name = keyof Figures;
type Measurements = { readonly [N in Name]-?: (settings: Settings) => Promise<Figures[N]> };

const measurements: Measurements = {
  'members-1': (settings) => capped.ownReads({ members: 1, replicas: 0 }, settings),
  'members-3': (settings) => capped.ownReads({ members: 3, replicas: 0 }, settings),
  'members-5': (settings) => capped.ownReads({ members: 5, replicas: 0 }, settings),
  'members-7': (settings) => capped.ownReads({ members: 7, replicas: 0 }, settings),
  replicas: (settings) => capped.ownReads({ members: 3, replicas: 4 }, settings),
  unrelated: (settings) => capped.unrelatedReads(7, settings),
  'etcd-1': (settings) => capped.etcdReads(1, settings),
  'etcd-3': (settings) => capped.etcdReads(3, settings),
  'etcd-5': (settings) => capped.etcdReads(5, settings),
  'etcd-7': (settings) => capped.etcdReads(7, settings),
  writes: (settings) => capped.ownWrites(0, settings),
  'writes-replicas': (settings) => capped.ownWrites(4, settings),
  faults: writesAmidFaults,
  standby: standbySeconds,
};

/** The measurements that `--only` names. `etcd` stands for `etcd-1` to `etcd-7`, and so on. */
export function measurementsIn(only: readonly string[] | undefined): readonly Name[] {
  const all = Object.keys(measurements) as readonly Name[];
  const fits = (name: Name, word: string): boolean => name === word || name.startsWith(`${word}-`);
  const unknown = only?.find((word) => !all.some((name) => fits(name, word)));
  if (unknown !== undefined) {
    throw new Error(`there is no measurement "${unknown}": there are ${all.join(', ')}`);
  }
  return all.filter((name) => only?.some((word) => fits(name, word)) ?? true);
}

/** What further members and replicas add to reads, and what they cost writes. A failed measurement doesn't stop the others. */
export async function* scaling(settings: Settings): AsyncGenerator<Found> {
  const { say, share, chart, signal } = settings;
  let figures: Figures = {};
  const failed: Name[] = [];
  for (const name of measurementsIn(settings.only)) {
    say(`measuring ${name}`);
    try {
      figures = { ...figures, [name]: await measurements[name](settings) };
    } catch (error) {
      failed.push(name);
      say(`${name} failed: ${error instanceof Error ? error.message : String(error)}`);
      await stopAll();
    }
    if (signal.aborted) return;
  }
  const rates = ratesOf(figures, settings);
  if (rates.rows.length > 0) yield rates;
  yield {
    title: 'Scaling',
    header: ['', 'figure', 'goal', 'met'],
    rows: goalRows(figures, settings.dataMb),
    notes: [
      `The last three rows have no cap. During the faults of replicas one writer sends ${faultWritesPerSecond} puts a second.`,
    ],
    data: figures,
  };
  const title = `Strong reads a second, each server capped at ${share} of a CPU`;
  if (chart !== undefined) await writeFile(chart, chartOf(title, seriesOf(figures)));
  if (failed.length > 0) throw new Error(`no figures for ${failed.join(', ')}`);
}

function ratesOf(figures: Figures, { share, valueBytes }: Settings): Found {
  const { faults, standby, ...rates } = figures;
  const rows = Object.entries(rates).map(([name, rate]) => {
    const one = figures[name.startsWith('etcd') ? 'etcd-1' : 'members-1'];
    const times = name.startsWith('writes') ? Number.NaN : ratioOf(rate, one);
    return [
      name,
      `${Math.round(rate.perSecond)}`,
      Number.isNaN(times) ? '' : times.toFixed(2),
      rate.usedShares.map((part) => Math.round(100 * part)).join(' '),
      rate.generatorCpus.toFixed(2),
    ];
  });
  return {
    title: `Each server capped at ${share} of a CPU, beside etcd ${etcdVersion() ?? '(absent)'}`,
    header: ['', 'a second', 'to one server', '% of each cap used', 'CPUs of h2load'],
    rows,
    notes: [
      `Reads: ${capped.readsInFlight} strong Range calls in flight at each server, for one of ${capped.keys.length} keys of ${valueBytes} bytes. One writer puts these keys in turn, ${capped.writesPerSecond} puts a second.`,
      `Writes: ${capped.writesInFlight} puts in flight at the head. \`unrelated\`: seven clusters of one server, which share only the machine.`,
    ],
    data: rates,
  };
}
