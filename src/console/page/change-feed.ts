import { useEffect, useState } from 'preact/hooks';
import { type ChangeRow, ChangeRows, type Filter } from '../model/changes.js';
import { type Asked, unanswered } from '../model/panel-state.js';
import { refusalOf } from '../model/refusal.js';
import type { KeyRange } from '../model/rights.js';
import { pause } from './asked.js';
import { user } from './request.js';
import { extentOfHistory, rangeQuery } from './stored.js';
import { watchLines } from './watch.js';

export interface Wanted extends Filter {
  readonly ranges: readonly KeyRange[];
  /** How many revisions are searched. */
  readonly span: number;
  /** The newest revision to show; undefined: the feed is live. */
  readonly until: number | undefined;
}

export interface Feed {
  readonly rows: readonly ChangeRow[];
  readonly isCut: boolean;
  /** The first revision that is searched. */
  readonly from: number;
  /** Earlier revisions are kept. */
  readonly canGoBack: boolean;
  /** All revisions up to the newest one were searched. */
  readonly isComplete: boolean;
}

/** A browser opens six connections to a server, and each watch takes one. */
export const rangesMax = 3;
const drawMs = 200;
/** The search begins with the oldest rows, and drawing them delays the newest ones. */
const drawMsInSearch = 1_500;
const retryMs = 2_000;

const noFeed: Feed = { rows: [], isCut: false, from: 1, canGoBack: false, isComplete: true };

/** Follows the changes while the page is visible. After an interruption it reads them again. */
export function useFeed(wanted: Wanted): Asked<Feed> {
  const [asked, setAsked] = useState<Asked<Feed>>(unanswered);
  const [isHidden, setHidden] = useState(document.hidden);
  useEffect(() => {
    const note = (): void => setHidden(document.hidden);
    document.addEventListener('visibilitychange', note);
    return () => document.removeEventListener('visibilitychange', note);
  }, []);
  const { ranges, ...rest } = wanted;
  const name = JSON.stringify([ranges.map(rangeQuery), rest, user.value]);
  useEffect(() => {
    const end = new AbortController();
    const update: Update = (change) => end.signal.aborted || setAsked(change);
    if (!isHidden) void keepFollowing(wanted, update, end.signal);
    return () => end.abort();
  }, [name, isHidden]);
  return asked;
}

type Update = (change: (known: Asked<Feed>) => Asked<Feed>) => void;

async function keepFollowing(wanted: Wanted, update: Update, signal: AbortSignal): Promise<void> {
  // A part of the rows replaces neither a whole list nor the error that has interrupted it.
  const show = (answer: Feed): void =>
    update((known) => {
      const answered = { answer, answeredAt: Date.now() };
      if (answer.isComplete) return { ...answered, error: undefined, isWaiting: false };
      return known.answer?.isComplete || answer.rows.length === 0
        ? known
        : { ...known, ...answered };
    });
  while (!signal.aborted) {
    const attempt = new AbortController();
    const error = await follow(wanted, show, AbortSignal.any([signal, attempt.signal])).catch(
      refusalOf,
    );
    attempt.abort();
    if (error === undefined) return;
    update((known) => ({ ...known, error, isWaiting: false }));
    if (!error.isPassing && error.reason !== 'COMPACTED') return;
    await pause(retryMs);
  }
}

/** Resolves when a feed that is not live is complete. */
async function follow(
  wanted: Wanted,
  show: (feed: Feed) => void,
  signal: AbortSignal,
): Promise<undefined> {
  const { ranges, span, until = Number.POSITIVE_INFINITY, kind } = wanted;
  if (ranges.length === 0 || kind === 'eviction') return void show(noFeed);
  const { historyFrom, revision } = await extentOfHistory(ranges, signal);
  const oldest = historyFrom <= 1 ? 1 : historyFrom + 1;
  const known = Math.min(until, revision);
  const from = Math.max(oldest, known - span + 1);
  const rows = new ChangeRows(wanted);
  const watched = ranges.slice(0, rangesMax);
  const behind = new Set(watched);
  let timer: ReturnType<typeof setTimeout> | undefined;
  const draw = (): void => {
    clearTimeout(timer);
    timer = undefined;
    const { newestFirst, isCut } = rows;
    show({
      rows: newestFirst,
      isCut,
      from,
      canGoBack: from > oldest,
      isComplete: behind.size === 0,
    });
  };
  const read = async (range: KeyRange): Promise<void> => {
    const only = { puts: kind === '' || kind === 'put', deletions: kind !== 'put' };
    for await (const line of watchLines({ range, from, known, ...only }, signal)) {
      const reached = Number(line.revision);
      if (reached <= until) rows.add(line);
      if (reached >= known && behind.delete(range)) draw();
      else timer ??= setTimeout(draw, behind.size > 0 ? drawMsInSearch : drawMs);
      if (reached >= until) return;
    }
  };
  await Promise.all(watched.map(read)).finally(() => clearTimeout(timer));
  draw();
}
