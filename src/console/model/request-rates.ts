import { secondsBounds } from '../../telemetry/histogram.js';
import { keyReads, keyWrites, type Rates, ratesOf } from '../../telemetry/traffic.js';

/* Requests a second and their latency, from two answers to GET /metrics. */

/** What a server has counted since its start. */
export interface Counts {
  /** Milliseconds. */
  readonly at: number;
  readonly reads: Tally;
  readonly writes: Tally;
}

interface Tally {
  readonly count: number;
  /** By upper bound in seconds: the requests that took no longer. */
  readonly within: ReadonlyMap<number, number>;
}

/** The requests of clients: a server counts the requests of its node and its coordinator besides. */
export function countsIn(metrics: string, at: number): Counts {
  const seen = { read: emptyTally(), write: emptyTally() };
  for (const line of metrics.split('\n')) {
    const parts = /^keychaindb_(\w+)\{(.*)\} (\S+)$/.exec(line);
    if (parts === null) continue;
    const [, name = '', labels = '', number = ''] = parts;
    if (labelOf(labels, 'role') !== 'proxy') continue;
    const value = Number(number);
    const verb = labelOf(labels, 'verb');
    const tally = keyReads.includes(verb)
      ? seen.read
      : keyWrites.includes(verb)
        ? seen.write
        : undefined;
    if (tally === undefined) continue;
    if (name === 'requests_total') tally.count += value;
    else if (name === 'request_duration_seconds_bucket') {
      const bound = labelOf(labels, 'le');
      const seconds = bound === '+Inf' ? Number.POSITIVE_INFINITY : Number(bound);
      tally.within.set(seconds, (tally.within.get(seconds) ?? 0) + value);
    }
  }
  return { at, reads: seen.read, writes: seen.write };
}

function emptyTally() {
  return { count: 0, within: new Map<number, number>() };
}

function labelOf(labels: string, name: string): string {
  return new RegExp(`(?:^|,)${name}="([^"]*)"`).exec(labels)?.[1] ?? '';
}

/** Undefined: the server has started anew in between. */
export function ratesBetween(before: Counts, now: Counts): Rates | undefined {
  const reads = now.reads.count - before.reads.count;
  if (now.at <= before.at || reads < 0 || now.writes.count < before.writes.count) return undefined;
  const within = [...secondsBounds, Number.POSITIVE_INFINITY].map(
    (bound) => (now.writes.within.get(bound) ?? 0) - (before.writes.within.get(bound) ?? 0),
  );
  const writes = within.map((count, bucket) => count - (within[bucket - 1] ?? 0));
  return ratesOf({ reads, writes }, now.at - before.at);
}
