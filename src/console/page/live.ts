import { computed, signal } from '@preact/signals';
import type { StatusReport } from '../../api/status/report.js';
import { recentMs } from '../../telemetry/traffic.js';
import { type Asked, unanswered } from '../model/panel-state.js';
import { type LagAt, type RatesAt, withNewest } from '../model/past.js';
import { refusalOf } from '../model/refusal.js';
import { type Counts, countsIn, ratesBetween } from '../model/request-rates.js';
import { ask, askText } from './request.js';

/** Between two questions. Changes of the chain take less than a second. */
const statusMs = 500;
const metricsMs = 2_000;

/** How far back the time line and the graphs go at most. */
export const spanMs = signal(recentMs);

export const status = signal<Asked<StatusReport>>(unanswered);
/** The newest answer, also while the server is silent. */
export const report = computed(() => status.value.answer);
/** Why there is no newer answer. */
export const trouble = computed(() => status.value.error);

/** Changes when an outage begins or ends. Lists that otherwise wait for a new revision are then read again. */
export const condition = computed(
  () => `${trouble.value === undefined} ${!report.value?.availability.strongReads}`,
);

export const revision = computed(() => newestRevision(report.value));
/** The last two answers had different revisions. */
export const isBusy = signal(false);

/** The newest revision of every other second: busy clusters are not asked for long lists more often. */
export const calmRevision = signal(0);

/** Grows every other second while the page is visible: for lists that change without a new revision. */
export const tick = signal(0);

function newestRevision(status: StatusReport | undefined): number {
  return Math.max(0, ...(status?.nodes ?? []).map((node) => Number(node.revision ?? 0)));
}

export const lags = signal<readonly LagAt[]>([]);
export const rates = signal<readonly RatesAt[]>([]);
let counts: Counts | undefined;

/** While coordinators elect a leader they say nothing for a moment. */
const graceMs = 2_000;

async function lookAtChain(): Promise<void> {
  const known = status.value;
  try {
    const answer = await ask<StatusReport>('/v1/status', { timeoutMs: 2_000 });
    isBusy.value = known.answer !== undefined && newestRevision(answer) > revision.value;
    status.value = { answer, answeredAt: Date.now(), error: undefined, isWaiting: false };
  } catch (thrown) {
    isBusy.value = false;
    const error = refusalOf(thrown);
    const isLate = Date.now() - (known.answeredAt ?? 0) > graceMs;
    if (isLate && error.message !== known.error?.message)
      status.value = { ...known, error, isWaiting: false };
  }
}

async function lookAtTraffic(): Promise<void> {
  calmRevision.value = revision.value;
  tick.value += 1;
  const text = await askText('/metrics').catch(() => undefined);
  const now = text === undefined ? undefined : countsIn(text, Date.now());
  const before = counts;
  counts = now;
  const at = now?.at ?? Date.now();
  const found = now && before && ratesBetween(before, now);
  // The first counts give no rate, and are no gap in the graph.
  if (now === undefined || before !== undefined)
    rates.value = withNewest(rates.value, { at, ...found });
  if (report.value === undefined) return;
  const known = trouble.value ? [] : report.value.nodes.flatMap(({ lag }) => lag ?? []);
  const entries = known.length === 0 ? undefined : Math.max(...known);
  lags.value = withNewest(lags.value, { at, entries });
}

/** Asks again and again, and never while an answer is missing or nobody sees the page. */
function repeat(look: () => Promise<void>, pauseMs: number): void {
  const next = async (): Promise<void> => {
    if (!document.hidden) await look();
    setTimeout(next, pauseMs);
  };
  void next();
}

export function begin(): void {
  repeat(lookAtChain, statusMs);
  repeat(lookAtTraffic, metricsMs);
}
