/* Requests a second and their latency, from two answers to GET /metrics. */

/** What a server has counted since its start. */
export interface Counts {
  /** Milliseconds. */
  readonly at: number;
  readonly reads: Tally;
  readonly writes: Tally;
  readonly watches: number;
  readonly watchesBehind: number;
  readonly watchEvents: number;
}

interface Tally {
  readonly count: number;
  readonly failed: number;
  /** By upper bound in seconds: the requests that took no longer. */
  readonly within: ReadonlyMap<number, number>;
}

export interface Rates {
  readonly readsPerSecond: number;
  readonly writesPerSecond: number;
  /** Milliseconds; undefined: there was no request. */
  readonly writeP50: number | undefined;
  readonly writeP99: number | undefined;
}

const reads: ReadonlySet<string> = new Set(['get', 'range', 'history']);
const writes: ReadonlySet<string> = new Set(['put', 'delete', 'txn']);

/** The requests of clients: a server counts the requests of its node and its coordinator besides. */
export function countsIn(metrics: string, at: number): Counts {
  const seen = { read: emptyTally(), write: emptyTally() };
  const totals = { watches: 0, watchesBehind: 0, watchEvents: 0 };
  for (const line of metrics.split('\n')) {
    const parts = /^keychaindb_(\w+)\{(.*)\} (\S+)$/.exec(line);
    if (parts === null) continue;
    const [, name = '', labels = '', number = ''] = parts;
    if (labelOf(labels, 'role') !== 'proxy') continue;
    const value = Number(number);
    if (name === 'watches') totals.watches += value;
    if (name === 'watches_behind') totals.watchesBehind += value;
    if (name === 'watch_events_total') totals.watchEvents += value;
    const verb = labelOf(labels, 'verb');
    const tally = reads.has(verb) ? seen.read : writes.has(verb) ? seen.write : undefined;
    if (tally === undefined) continue;
    if (name === 'requests_total') {
      tally.count += value;
      if (!isFine(labelOf(labels, 'code'))) tally.failed += value;
    } else if (name === 'request_duration_seconds_bucket') {
      const bound = labelOf(labels, 'le');
      const seconds = bound === '+Inf' ? Number.POSITIVE_INFINITY : Number(bound);
      tally.within.set(seconds, (tally.within.get(seconds) ?? 0) + value);
    }
  }
  return { at, reads: seen.read, writes: seen.write, ...totals };
}

function emptyTally() {
  return { count: 0, failed: 0, within: new Map<number, number>() };
}

function labelOf(labels: string, name: string): string {
  return new RegExp(`(?:^|,)${name}="([^"]*)"`).exec(labels)?.[1] ?? '';
}

/** An absent key, and a comparison that does not hold, are answers like others. */
function isFine(code: string): boolean {
  return code === 'OK' || code === 'NOT_FOUND' || code === 'FAILED_PRECONDITION';
}

/** Undefined: the server has started anew in between. */
export function ratesBetween(before: Counts, now: Counts): Rates | undefined {
  const seconds = (now.at - before.at) / 1_000;
  const readCount = now.reads.count - before.reads.count;
  const writeCount = now.writes.count - before.writes.count;
  if (seconds <= 0 || readCount < 0 || writeCount < 0) return undefined;
  return {
    readsPerSecond: readCount / seconds,
    writesPerSecond: writeCount / seconds,
    writeP50: quantile(0.5, before.writes, now.writes),
    writeP99: quantile(0.99, before.writes, now.writes),
  };
}

/** Requests that failed or took longer than the usual `--slow`. */
export function notableIn({ reads, writes }: Counts): number {
  const slow = (tally: Tally): number => tally.count - (tally.within.get(0.5) ?? tally.count);
  return reads.failed + writes.failed + slow(reads) + slow(writes);
}

/** Milliseconds within which this part of the requests was answered, as exact as the buckets are. */
function quantile(part: number, before: Tally, now: Tally): number | undefined {
  const bounds = [...now.within.keys()].sort((a, b) => a - b);
  const countWithin = (bound: number): number =>
    (now.within.get(bound) ?? 0) - (before.within.get(bound) ?? 0);
  const wanted = part * countWithin(bounds.at(-1) ?? 0);
  if (!(wanted > 0)) return undefined;
  let [low, below] = [0, 0];
  for (const bound of bounds) {
    const count = countWithin(bound);
    if (count >= wanted) {
      const share = (wanted - below) / (count - below);
      return 1_000 * (Number.isFinite(bound) ? low + (bound - low) * share : low);
    }
    [low, below] = [bound, count];
  }
  return undefined;
}
