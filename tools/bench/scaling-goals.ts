import type { Rate } from './capped-loads.js';
import type { Series } from './chart.js';
import type { Latency } from './paced-writer.js';
import { farMs, type WriteLatencies } from './replica-faults.js';
import { type Comparison, shown } from './report.js';

export const lengths = [1, 3, 5, 7] as const;
export type Length = (typeof lengths)[number];

type WorkersRow = `workers-${0 | 2 | 8}` | 'workers-etcd';

/** The results of a run, by the name of each measurement. Absent: it was not asked for, or failed. */
export interface Figures
  extends Partial<Record<`members-${Length}` | `etcd-${Length}` | WorkersRow, Rate>> {
  readonly replicas?: Rate;
  readonly 'whole-core'?: Comparison;
  readonly writes?: Rate;
  readonly 'writes-replicas'?: Rate;
  readonly faults?: WriteLatencies;
  /** Seconds. */
  readonly standby?: number;
}

interface Judged {
  readonly figure: string;
  readonly isMet: boolean;
}

/** Cells: what is measured, the figure, the goal, and whether it is met. A row without its figures is left out. */
export function goalRows(figures: Figures, dataMb: number): readonly (readonly string[])[] {
  const { replicas, faults, standby, 'whole-core': whole } = figures;
  const ofLinear = lengths.slice(1).map((n) => (figures[`members-${n}`]?.toLone ?? Number.NaN) / n);
  const rows: readonly (readonly [what: string, goal: string, Judged | undefined])[] = [
    ['reads of 3, 5 and 7 members, to one', '≥ 0.85 of linear', atLeast(0.85, ofLinear)],
    [
      'reads of the slowest of 5 members without a cap, to a lone server',
      '≥ 0.85',
      whole && { figure: whole.spread, isMet: whole.ratio >= 0.85 },
    ],
    [
      'reads of 3 members and 4 replicas, to one server',
      '≥ 0.85 of linear',
      atLeast(0.85, [(replicas?.toLone ?? Number.NaN) / 7]),
    ],
    ['the same, to etcd with 7 members', '≥ 3', atLeast(3, [ratioOf(replicas, figures['etcd-7'])])],
    [
      'writes with 4 replicas, to writes without',
      '≥ 0.85',
      atLeast(0.85, [ratioOf(figures['writes-replicas'], figures.writes)]),
    ],
    [
      `a replica is killed, paused, or ${farMs} ms away`,
      'no write is delayed',
      faults && undelayed(faults),
    ],
    [
      'a replica and a member are dead',
      'writes go on',
      // A failed write fails the measurement.
      faults && {
        figure: `no write fails; the longest takes ${ms(faults.memberKilled.max)}`,
        isMet: true,
      },
    ],
    [
      `a member with ${dataMb / 1_000} GB of data is killed`,
      'three members serve again within 5 s',
      standby === undefined
        ? undefined
        : { figure: `${standby.toFixed(1)} s`, isMet: standby <= 5 },
    ],
  ];
  return rows.flatMap(([what, goal, judged]) =>
    judged === undefined ? [] : [[what, judged.figure, goal, judged.isMet ? 'yes' : 'no']],
  );
}

/** NaN if a rate is absent. */
export function ratioOf(rate: Rate | undefined, to: Rate | undefined): number {
  return (rate?.perSecond ?? Number.NaN) / (to?.perSecond ?? Number.NaN);
}

function atLeast(goal: number, ratios: readonly number[]): Judged | undefined {
  if (ratios.every(Number.isNaN)) return undefined;
  const figure = ratios.map((each) => (Number.isNaN(each) ? '?' : each.toFixed(2))).join(', ');
  return { figure, isMet: ratios.every((each) => each >= goal) };
}

/** A write that waits for a replica takes at least the round trip to the far one. */
function undelayed({ undisturbed, killed, paused, far }: WriteLatencies): Judged {
  const all: readonly Latency[] = [killed, paused, far];
  const listed = (of: 'p50' | 'max'): string =>
    `${all.map((each) => ms(each[of])).join(', ')} (no fault: ${ms(undisturbed[of])})`;
  return {
    figure: `p50 ${listed('p50')}; longest ${listed('max')}`,
    isMet: all.every(({ max }) => max < farMs),
  };
}

function ms(value: number): string {
  return `${shown(value)} ms`;
}

export function seriesOf(figures: Figures): readonly Series[] {
  const at = (servers: number, rate: Rate | undefined, times = 1): Series['points'] =>
    rate === undefined ? [] : [{ servers, perSecond: times * rate.perSecond }];
  const { replicas, 'members-1': one } = figures;
  return [
    { name: 'linear', color: '#6a737d', isDashed: true, points: [...at(1, one), ...at(7, one, 7)] },
    { name: 'etcd', color: '#b35900', points: lengths.flatMap((n) => at(n, figures[`etcd-${n}`])) },
    {
      name: 'KeychainDB, 3 members + replicas',
      color: '#1a7f37',
      points: replicas === undefined ? [] : [...at(3, figures['members-3']), ...at(7, replicas)],
    },
    {
      name: 'KeychainDB, members only',
      color: '#0b5cad',
      points: lengths.flatMap((n) => at(n, figures[`members-${n}`])),
    },
  ];
}
