import { computed, signal } from '@preact/signals';
import type { StatusReport } from '../../api/status/report.js';
import { type Counts, countsIn, type Rates, ratesBetween } from '../model/request-rates.js';
import { type Sample, turningPoints } from '../model/time-line.js';
import { ask, askText } from './request.js';

/** Time that the console remembers. */
const keptMs = 5 * 60_000;
/** Between two questions. Changes of the chain take less than a second. */
const statusMs = 500;
const metricsMs = 2_000;

const savedAs = 'keychaindb-samples';
const savedMax = 100;

/** The answers of the last minutes. */
export const samples = signal<readonly Sample[]>(
  JSON.parse(sessionStorage.getItem(savedAs) ?? '[]'),
);

/** The samples outlive a reload. The time in between is a sample without an answer. */
addEventListener('pagehide', () => {
  const kept = turningPoints(samples.value).slice(-savedMax);
  sessionStorage.setItem(savedAs, JSON.stringify([...kept, { at: Date.now() }]));
});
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

export interface RatesAt extends Partial<Rates> {
  readonly at: number;
}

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
  samples.value = [...samples.value.filter((each) => each.at > at - keptMs), sample];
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
  rates.value = [...rates.value.filter((each) => each.at > at - keptMs), { at, ...found }];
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
