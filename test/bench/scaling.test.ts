import t from 'tap';
import type { Rate } from '../../tools/bench/capped-loads.js';
import { chartOf } from '../../tools/bench/chart.js';
import type { Latency } from '../../tools/bench/paced-writer.js';
import { type Figures, goalRows, seriesOf } from '../../tools/bench/scaling-goals.js';

function rate(perSecond: number, lone = 1_000): Rate {
  return { perSecond, usedShares: [1], mainMicros: 20, helperShare: 0.1, toLone: perSecond / lone };
}

function longest(max: number): Latency {
  return { p50: 2, max };
}

const faults = {
  undisturbed: longest(10),
  far: longest(11),
  paused: longest(12),
  killed: longest(13),
  memberKilled: longest(430),
};

const figures: Figures = {
  'members-1': rate(1_000),
  'members-3': rate(2_850),
  'members-5': rate(4_500),
  'members-7': rate(5_600),
  replicas: rate(6_300),
  'etcd-7': rate(1_800),
  writes: rate(500),
  'writes-replicas': rate(400),
  faults,
  standby: 1.5,
};

t.test('each of the seven rows has its figure, and says whether the goal is met', async (t) => {
  t.same(
    goalRows(figures, 1_000).map(([, figure, , met]) => [figure?.split(';').at(-1), met]),
    [
      ['0.95, 0.90, 0.80', 'no'],
      ['0.90', 'yes'],
      ['3.50', 'yes'],
      ['0.80', 'no'],
      [' longest 13 ms, 12 ms, 11 ms (no fault: 10 ms)', 'yes'],
      [' the longest takes 430 ms', 'yes'],
      ['1.5 s', 'yes'],
    ],
  );
});

t.test('one write that takes the round trip to the far replica misses the goal', async (t) => {
  t.equal(goalRows({ faults: { ...faults, far: longest(104) } }, 1_000)[0]?.[3], 'no');
});

t.test('a row without figures is left out, and one with some of them is not met', async (t) => {
  t.same(goalRows({ writes: rate(1) }, 1_000), []);
  // The lone server of the same minute counts, not that of another row.
  const rows = goalRows({ 'members-1': rate(2), 'members-3': rate(3, 1) }, 1_000);
  t.same(
    rows.map(([, figure, , met]) => [figure, met]),
    [['1.00, ?, ?', 'no']],
  );
});

t.test(
  'the chart has a dot for each figure, and an axis that reaches the line of linear growth',
  async (t) => {
    const chart = chartOf('Reads', seriesOf(figures));
    t.equal(chart.match(/<circle/g)?.length, 7);
    t.match(chart, '>8,000<');
    t.notMatch(chartOf('Reads', seriesOf({})), /NaN|Infinity|<polyline/);
  },
);
