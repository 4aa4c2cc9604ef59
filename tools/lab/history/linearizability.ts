import { malformed } from './malformed.js';
import { type HistoryOperation, inOrderOfStart } from './operation.js';
import { Search } from './order-search.js';
import type { Verdict } from './verdict.js';

export interface Bounds {
  /** Steps of the search, over all keys. */
  readonly stepsMax?: number;
}

/** Each step may add a state to remember: this many fit into the memory that Node has by default. */
const stepsMaxDefault = 5_000_000;
/** Operations shown of a prefix that can't be ordered. */
const shownMax = 24;
/** Older writes of the value that was read, shown beside these operations. */
const writersShownMax = 4;

/**
 * Decides whether one order of the operations explains every answer; see tools/lab/README.md. Herlihy & Wing 1990 call such a history
 * linearizable, and show why each key can be checked alone.
 */
export function checkHistory(
  operations: readonly HistoryOperation[],
  { stepsMax = stepsMaxDefault }: Bounds = {},
): Verdict {
  const wrong = malformed(operations);
  if (wrong !== undefined) return wrong;
  let steps = 0;
  for (const [key, sorted] of byKey(operations)) {
    const invention = firstInvention(sorted);
    const until = invention === undefined ? undefined : lastEndBefore(sorted, invention);
    const search = new Search(sorted, stepsMax - steps, until);
    const outcome = search.run();
    steps += search.steps;
    if (outcome === 'bound') return beyondBound(key, sorted, search.reached, stepsMax);
    if (outcome === 'violation') return violation(key, sorted, stepsMax);
    if (invention !== undefined) return explainedUntil(key, sorted, invention);
  }
  return { ok: true, operations: operations.length, steps };
}

/**
 * The end of the first read that shows a value which no client wrote. No order explains such a read, so the search need
 * not look at later answers: otherwise it might spend all of its steps on this read.
 */
function firstInvention(sorted: readonly HistoryOperation[]): number | undefined {
  const written = new Set(sorted.flatMap(({ input }) => input ?? []));
  const ends = sorted.flatMap(({ operation, end, output }) => {
    const isInvented =
      operation === 'get' && typeof output?.value === 'string' && !written.has(output.value);
    return isInvented && end !== undefined ? end : [];
  });
  return ends.length === 0 ? undefined : Math.min(...ends);
}

function lastEndBefore(sorted: readonly HistoryOperation[], moment: number): number {
  let last = Number.NEGATIVE_INFINITY;
  for (const { end = moment } of sorted) if (end < moment && end > last) last = end;
  return last;
}

/** The operations of each key, in order of start. */
function byKey(operations: readonly HistoryOperation[]): ReadonlyMap<string, HistoryOperation[]> {
  const keys = new Map<string, HistoryOperation[]>();
  for (const operation of operations.toSorted(inOrderOfStart)) {
    const found = keys.get(operation.key);
    if (found === undefined) keys.set(operation.key, [operation]);
    else found.push(operation);
  }
  return keys;
}

function beyondBound(
  key: string,
  sorted: readonly HistoryOperation[],
  reached: number,
  stepsMax: number,
): Verdict {
  return {
    ok: false,
    kind: 'bound',
    key,
    message: `no verdict within ${stepsMax} steps: this counts as failed`,
    operations: sorted.filter(({ start }) => start <= reached).slice(-shownMax),
  };
}

function violation(key: string, sorted: readonly HistoryOperation[], stepsMax: number): Verdict {
  return explainedUntil(key, sorted, shortestPrefix(sorted, stepsMax));
}

/** The violation that shows in the answers of one moment, when all earlier answers are explained. */
function explainedUntil(key: string, sorted: readonly HistoryOperation[], until: number): Verdict {
  const prefix = sorted.filter(({ start }) => start <= until);
  const extent = `the first ${prefix.length} of ${sorted.length} operations`;
  const answers = Number.isFinite(until) ? `what was answered until ${until} ms` : 'all answers';
  return {
    ok: false,
    kind: 'violation',
    key,
    message: `no order of ${extent} on this key explains ${answers}`,
    operations: shownOf(prefix, until),
  };
}

/** The time of the first answer that no order explains. If a prefix can't be ordered, no longer one can: so halving finds the shortest. */
function shortestPrefix(sorted: readonly HistoryOperation[], stepsMax: number): number {
  const ends = sorted.flatMap(({ end }) => end ?? []).sort((a, b) => a - b);
  let ordered = -1;
  // If all answers can be ordered, the violation is an unknown write with a revision that the log knows.
  let wrong = ends.length;
  while (wrong - ordered > 1) {
    const middle = Math.floor((ordered + wrong) / 2);
    const search = new Search(sorted, stepsMax, ends[middle]);
    if (search.run() === 'violation') wrong = middle;
    else ordered = middle;
  }
  return ends[wrong] ?? Number.POSITIVE_INFINITY;
}

/** The end of the prefix, and the writes of the value that its last answer shows: they may be much older. */
function shownOf(prefix: readonly HistoryOperation[], until: number): readonly HistoryOperation[] {
  const last = prefix.slice(-shownMax);
  const answers = prefix.filter(({ end }) => end === until);
  const values = new Set(answers.flatMap(({ output }) => output?.value ?? []));
  const writers = prefix
    .slice(0, -shownMax)
    .filter(({ operation, input }) => operation === 'put' && values.has(input ?? ''));
  const missing = answers.filter((answer) => !last.includes(answer) && !writers.includes(answer));
  return [...writers.slice(-writersShownMax), ...missing, ...last].sort(inOrderOfStart);
}
