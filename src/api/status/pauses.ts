import type { PastPauses } from '../../gen/keychaindb/v1/server.js';

/** A time in which no write could be committed. Times are milliseconds since 1970. */
export interface WritePause {
  readonly from: number;
  /** `null`: it lasts. */
  readonly to: number | null;
  /** The members that the chain has waited for. */
  readonly lost: readonly string[];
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
      ({ fromAgoMs, toAgoMs, lost, wasShort }): WritePause => ({
        from: Math.round(arrivedAt - fromAgoMs),
        to: toAgoMs === undefined ? null : Math.round(arrivedAt - toAgoMs),
        lost,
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
  for (const { pauses } of all) {
    const isNew = (pause: WritePause): boolean => !agreed.some((other) => covers(other, pause));
    agreed.push(...pauses.filter((pause) => isUndisputed(pause) && isNew(pause)));
  }
  return {
    knownSince: all.length === 0 ? null : Math.min(...all.map(({ since }) => since)),
    pauses: agreed.sort((a, b) => a.from - b.from),
  };
}

function endOf({ to }: WritePause): number {
  return to ?? Number.POSITIVE_INFINITY;
}

function covers(outer: WritePause, inner: WritePause): boolean {
  return outer.from <= inner.from + toleranceMs && endOf(outer) >= endOf(inner) - toleranceMs;
}
