import type { WatchLine } from '../model/changes.js';
import { noAnswer, Refusal } from '../model/refusal.js';
import type { KeyRange } from '../model/rights.js';
import { askLines, query } from './request.js';
import { rangeQuery } from './stored.js';

export interface WatchOrder {
  readonly range: KeyRange;
  /** The first revision. */
  readonly from: number;
  /** The newest revision that is known to exist: up to there, a silent watch fails. */
  readonly known: number;
  readonly puts?: boolean;
  readonly deletions?: boolean;
}

/** Longer than a failover. Without this limit a watch waits through any outage. */
const silenceMs = 6_000;

/** The lines of a watch, without an end. A line of `known` or a later revision follows the last change up to there. */
export async function* watchLines(
  { range, from, known, ...kinds }: WatchOrder,
  signal: AbortSignal,
): AsyncIterable<WatchLine> {
  const fields = { ...rangeQuery(range), revision: from, withAuthor: true, progress: true };
  const end = new AbortController();
  const wait = () => setTimeout(() => end.abort(), silenceMs);
  let timer = wait();
  try {
    const path = `/v1/watch?${query({ ...fields, ...kinds })}`;
    for await (const line of askLines<WatchLine>(path, AbortSignal.any([signal, end.signal]))) {
      clearTimeout(timer);
      yield line;
      if (Number(line.revision) < known) timer = wait();
    }
    throw new Refusal(0, noAnswer, 'the server has ended the stream of changes');
  } catch (error) {
    if (!end.signal.aborted) throw error;
    const message = `no node has sent changes for ${silenceMs / 1_000} s: a watch needs a quorum. Keys shows the versions in this server's own store`;
    throw new Refusal(504, 'DEADLINE', message);
  } finally {
    clearTimeout(timer);
    end.abort();
  }
}
