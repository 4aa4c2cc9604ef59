import { computed, signal } from '@preact/signals';
import type { RecentReport } from '../../api/status/recent.js';
import type { StatusReport } from '../../api/status/report.js';
import { recentMs, slotMs } from '../../telemetry/traffic.js';
import { type LagAt, noPast, pastOf, type RatesAt, withNewest } from '../model/past.js';
import { type Counts, countsIn, ratesBetween } from '../model/request-rates.js';
import { turningPoints } from '../model/time-line.js';
import { place } from './place.js';
import { ask, askText } from './request.js';

/** Between two questions. Changes of the chain take less than a second. */
const statusMs = 500;
const metricsMs = 2_000;

const savedAs = 'keychaindb-samples';
const savedMax = 100;

/** The responses of the last minutes. */
export const samples = signal<
  readonly { readonly at: number; readonly report: StatusReport | undefined }[]
>(JSON.parse(sessionStorage.getItem(savedAs) ?? '[]'));

/** The samples outlive a reload, because only they tell how long writes paused. The time in between is a sample without a response. */
addEventListener('pagehide', () => {
  const kept = turningPoints(samples.value).slice(-savedMax);
  sessionStorage.setItem(savedAs, JSON.stringify([...kept, { at: Date.now() }]));
});

/** The last hour, as the servers remember it. */
export const past = signal(noPast);
/** How far back the time line and the graphs go at most. */
export const spanMs = signal(recentMs);

/** The newest answer, also while the server is silent. */
export const report = signal<StatusReport | undefined>(undefined);
/** Why there is no newer answer; '' if there is one. */
export const trouble = signal('');

export const revision = computed(() => newestRevision(report.value));

/** The newest revision of every other second: busy clusters are not asked for long lists more often. */
export const calmRevision = signal(0);

/** Grows every other second while the page is visible: for lists that change without a new revision. */
export const tick = signal(0);

export function newestRevision(status: StatusReport | undefined): number {
  return Math.max(0, ...(status?.nodes ?? []).map((node) => Number(node.revision ?? 0)));
}

export const lags = signal<readonly LagAt[]>([]);
export const rates = signal<readonly RatesAt[]>([]);
export const counts = signal<Counts | undefined>(undefined);

/** While coordinators elect a leader they say nothing for a moment. */
const graceMs = 2_000;
let answeredAt = 0;

async function lookAtChain(): Promise<void> {
  const headers = { 'x-keychaindb-timeout': '2s' };
  const answer = await ask<StatusReport>('/v1/status', { headers }).catch((error: Error) => error);
  const at = Date.now();
  const isReport = !(answer instanceof Error);
  if (isReport) {
    answeredAt = at;
    report.value = answer;
    trouble.value = '';
  } else if (at - answeredAt > graceMs) trouble.value = answer.message;
  const sample = { at, report: isReport ? answer : undefined };
  samples.value = withNewest(samples.value, sample);
}

async function lookAtTraffic(): Promise<void> {
  calmRevision.value = revision.value;
  tick.value += 1;
  const text = await askText('/metrics').catch(() => undefined);
  const now = text === undefined ? undefined : countsIn(text, Date.now());
  const before = counts.value;
  counts.value = now;
  const at = now?.at ?? Date.now();
  const found = now && before && ratesBetween(before, now);
  // The first counts give no rate, and are no gap in the graph.
  if (now === undefined || before !== undefined)
    rates.value = withNewest(rates.value, { at, ...found });
  const known = samples.value.at(-1)?.report?.nodes.flatMap(({ lag }) => lag ?? []) ?? [];
  const entries = known.length === 0 ? undefined : Math.max(...known);
  if (samples.value.length > 0) lags.value = withNewest(lags.value, { at, entries });
}

let pastAt = 0;

async function lookAtPast(): Promise<void> {
  if (place.value.view !== 'chain' || Math.abs(Date.now() - pastAt) < slotMs) return;
  pastAt = Date.now();
  const recent = await ask<RecentReport>('/v1/recent').catch(() => undefined);
  if (recent !== undefined) past.value = pastOf(recent, { sentAt: pastAt, cameAt: Date.now() });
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
  repeat(lookAtPast, statusMs);
  repeat(lookAtTraffic, metricsMs);
}
