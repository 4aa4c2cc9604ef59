import type { RecentReport } from '../../api/status/recent.js';
import { type Rates, slotMs } from '../../telemetry/traffic.js';
import type { Happening } from './time-line.js';

/* The servers remember the last hour coarsely. To their graphs the page adds the rates that it has read itself, which are finer. */

export interface RatesAt extends Partial<Rates> {
  readonly at: number;
}

export interface LagAt {
  readonly at: number;
  readonly entries: number | undefined;
}

/** All times are by the clock of the browser. */
export interface Past extends Pick<RecentReport, 'views' | 'pauses' | 'knownSince'> {
  readonly elections: readonly Happening[];
  readonly rates: readonly RatesAt[];
  readonly lags: readonly LagAt[];
}

/** The server has read its clock between these two times. Only a difference beyond them is one of the clocks. */
export function pastOf(
  report: RecentReport,
  { sentAt, cameAt }: Readonly<Record<'sentAt' | 'cameAt', number>>,
): Past {
  const aheadMs = Math.max(sentAt, Math.min(cameAt, report.now)) - report.now;
  const local = <Item extends { readonly at: number }>(items: readonly Item[]): Item[] =>
    items.map((item) => ({ ...item, at: item.at + aheadMs }));
  return {
    views: local(report.views),
    pauses: report.pauses.map((pause) => ({
      ...pause,
      from: pause.from + aheadMs,
      lostAt: pause.lostAt.map((at) => at + aheadMs),
      to: pause.to === null ? null : pause.to + aheadMs,
    })),
    knownSince: report.knownSince === null ? null : report.knownSince + aheadMs,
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

/** The points of a graph. A long one takes those of the servers as far as they go: finer ones would look like noise beside them. */
export function pointsOf<Item extends { readonly at: number }>(
  past: readonly Item[],
  seen: readonly Item[],
  shownMs: number,
): readonly Item[] {
  const from = shownMs > seenMs ? (past.at(-1)?.at ?? 0) + slotMs : 0;
  return joined(
    past,
    seen.filter(({ at }) => at > from),
  );
}

/** Adds an observation. After a pause, as in a hidden tab, the older ones give way to those of the servers. */
export function withNewest<Item extends { readonly at: number }>(
  seen: readonly Item[],
  item: Item,
): readonly Item[] {
  const isResumed = item.at - (seen.at(-1)?.at ?? 0) > 2 * slotMs;
  return isResumed ? [item] : [...seen.filter(({ at }) => at > item.at - seenMs), item];
}
