import type { PastPauses } from '../../gen/keychaindb/v1/server.js';

/** A time in which no write could be committed. Times are milliseconds since 1970. */
export interface WritePause {
  readonly from: number;
  /** `null`: it lasts. */
  readonly to: number | null;
  /** The members that the chain has waited for. */
  readonly lost: readonly string[];
  /** For each of them, when it was last heard. */
  readonly lostAt: readonly number[];
  /** It began at `from` or before: no running coordinator has heard its beginning. */
  readonly beganEarlier: boolean;
  /** The chain had fewer copies than its minimum. */
  readonly wasShort: boolean;
}

export interface PausesReport {
  /** No coordinator that has answered knows of the time before; `null`: none knows of any time. */
  readonly knownSince: number | null;
  readonly pauses: readonly WritePause[];
}

export interface HeardPauses extends PastPauses {
  /** When this answer arrived. Coordinators state ages, so their clocks may differ. */
  readonly arrivedAt: number;
}

/** Two coordinators hear of one event within this time, and their answers take no longer. */
const toleranceMs = 500;

/** A coordinator may have been cut off itself. So a pause counts only if no other one has heard the chain work during it. */
export function pausesReport(answers: readonly HeardPauses[]): PausesReport {
  const all = answers.map(({ arrivedAt, watchedMs, pauses }) => ({
    since: Math.round(arrivedAt - watchedMs),
    pauses: pauses.map(
      ({ fromAgoMs, toAgoMs, lost, lostAgoMs, beganEarlier, wasShort }): WritePause => ({
        from: Math.round(arrivedAt - fromAgoMs),
        to: toAgoMs === undefined ? null : Math.round(arrivedAt - toAgoMs),
        lost,
        lostAt: lostAgoMs.map((ago) => Math.round(arrivedAt - ago)),
        beganEarlier,
        wasShort,
      }),
    ),
  }));
  const isUndisputed = (pause: WritePause): boolean =>
    all.every(
      ({ since, pauses }) =>
        endOf(pause) <= since + toleranceMs || pauses.some((other) => covers(other, pause)),
    );
  const agreed: WritePause[] = [];
  for (const pause of all.flatMap(({ pauses }) => pauses).sort((a, b) => a.from - b.from))
    if (isUndisputed(pause) && !agreed.some((other) => covers(other, pause))) agreed.push(pause);
  return {
    knownSince: all.length === 0 ? null : Math.min(...all.map(({ since }) => since)),
    pauses: agreed,
  };
}

function endOf({ to }: WritePause): number {
  return to ?? Number.POSITIVE_INFINITY;
}

function covers(outer: WritePause, inner: WritePause): boolean {
  const hasBegun = outer.from <= (outer.beganEarlier ? endOf(inner) : inner.from + toleranceMs);
  return hasBegun && endOf(outer) >= endOf(inner) - toleranceMs;
}
