import type { RecentReport } from '../../api/status/recent.js';
import { type Rates, slotMs } from '../../telemetry/traffic.js';
import type { Happening, Sample } from './time-line.js';

/* The servers remember the last hour coarsely. The page adds what it has seen itself, which is finer. */

export interface RatesAt extends Partial<Rates> {
  readonly at: number;
}

export interface LagAt {
  readonly at: number;
  readonly entries: number | undefined;
}

/** All times are by the clock of the browser. */
export interface Past {
  readonly samples: readonly Sample[];
  readonly elections: readonly Happening[];
  readonly rates: readonly RatesAt[];
  readonly lags: readonly LagAt[];
}

export const noPast: Past = { samples: [], elections: [], rates: [], lags: [] };

/** @param now when the report came */
export function pastOf(report: RecentReport, now: number): Past {
  // In whole seconds, so that the delay of a response does not move the past.
  const aheadMs = 1_000 * Math.round((now - report.now) / 1_000);
  const local = <Item extends { readonly at: number }>(items: readonly Item[]): Item[] =>
    items.map((item) => ({ ...item, at: item.at + aheadMs }));
  const unheard = { silentMs: null, activeEpoch: '' };
  return {
    samples: local(report.views).map(({ at, nodes }) => ({
      at,
      isPast: true,
      report: { epoch: '', nodes: nodes.map((node) => ({ ...node, ...unheard })) },
    })),
    elections: local(report.elections).map(({ at, leader: id, term }) => {
      return {
        at,
        id,
        text: `${id} was elected leader of the coordinators (term ${term})`,
        tone: 'plain',
      };
    }),
    rates: local(report.rates),
    lags: local(report.lags),
  };
}

/** The items of the servers until the first one that the page has seen, then those. */
export function joined<Item extends { readonly at: number }>(
  past: readonly Item[],
  seen: readonly Item[],
): readonly Item[] {
  const from = seen[0]?.at ?? Number.POSITIVE_INFINITY;
  return [...past.filter(({ at }) => at < from), ...seen];
}

/** How long the page keeps its own observations. */
const seenMs = 5 * 60_000;

/** Adds an observation. After a pause, as in a hidden tab, the older ones give way to those of the servers. */
export function withNewest<Item extends { readonly at: number }>(
  seen: readonly Item[],
  item: Item,
): readonly Item[] {
  const isResumed = item.at - (seen.at(-1)?.at ?? 0) > 2 * slotMs;
  return isResumed ? [item] : [...seen.filter(({ at }) => at > item.at - seenMs), item];
}
