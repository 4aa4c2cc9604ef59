/* Rounds of two sides, their medians, and tables in Markdown whose rows are printed as soon as they are known. */

/** What is measured, and what it is compared with. */
export type Pair<Each> = readonly [Each, Each];

/** The two sides take turns to begin a round, so that a drift of the machine favours neither. */
export async function alternate<Side, Result>(
  [one, other]: Pair<Side>,
  rounds: number,
  run: (side: Side, round: number) => Promise<Result>,
): Promise<readonly Pair<Result>[]> {
  const pairs: Pair<Result>[] = [];
  for (let round = 0; round < rounds; round += 1) {
    const isSwapped = round % 2 === 1;
    const first = await run(isSwapped ? other : one, round);
    const second = await run(isSwapped ? one : other, round);
    pairs.push(isSwapped ? [second, first] : [first, second]);
  }
  return pairs;
}

/** In each round both sides get ready, and then run at the same time. They share the cores, and every change of the machine's speed. */
export async function together<Side, Result>(
  [one, other]: Pair<Side>,
  rounds: number,
  prepare: (side: Side) => Promise<unknown>,
  run: (side: Side) => Promise<Result>,
): Promise<readonly Pair<Result>[]> {
  const pairs: Pair<Result>[] = [];
  for (let round = 0; round < rounds; round += 1) {
    const isSwapped = round % 2 === 1;
    const sides: Pair<Side> = isSwapped ? [other, one] : [one, other];
    await onBoth(sides, prepare);
    const [first, second] = await onBoth(sides, run);
    pairs.push(isSwapped ? [second, first] : [first, second]);
  }
  return pairs;
}

/** Rejects only when both sides have ended, so that no work reaches into the next row. */
async function onBoth<Side, Result>(
  [one, other]: Pair<Side>,
  work: (side: Side) => Promise<Result>,
): Promise<Pair<Result>> {
  const both = [work(one), work(other)] as const;
  await Promise.allSettled(both);
  return Promise.all(both);
}

export function median(numbers: readonly number[]): number {
  const sorted = [...numbers].sort((a, b) => a - b);
  const middle = Math.floor(sorted.length / 2);
  const high = sorted[middle] ?? Number.NaN;
  return sorted.length % 2 === 1 ? high : ((sorted[middle - 1] ?? high) + high) / 2;
}

export interface Comparison {
  /** The medians of both sides. */
  readonly medians: Pair<string>;
  /** The median of the ratios of the rounds: a round that was slow for both sides counts as any other. */
  readonly ratio: number;
  /** That median, with the least and the greatest ratio. */
  readonly spread: string;
}

export function compare<Figure extends string>(
  rounds: readonly Pair<Readonly<Record<Figure, number>>>[],
  figure: Figure,
): Comparison {
  const medianOf = (side: 0 | 1): string => shown(median(rounds.map((pair) => pair[side][figure])));
  const ratios = rounds.map(([one, other]) => one[figure] / other[figure]);
  const [ratio, least, most] = [median(ratios), Math.min(...ratios), Math.max(...ratios)];
  const text = (each: number): string => each.toFixed(ratio < 0.02 ? 3 : 2);
  return {
    medians: [medianOf(0), medianOf(1)],
    ratio,
    spread: `${text(ratio)} (${text(least)} to ${text(most)})`,
  };
}

export function shown(value: number): string {
  return value.toLocaleString('en-US', { maximumFractionDigits: value < 100 ? 1 : 0 });
}

export function printTable(title: string, header: readonly string[]): void {
  process.stdout.write(`\n### ${title}\n\n`);
  printRow(header);
  printRow(header.map(() => '-'));
}

export function printRow(cells: readonly string[]): void {
  process.stdout.write(`| ${cells.join(' | ')} |\n`);
}

export function printNote(text: string): void {
  process.stdout.write(`\n${text}\n`);
}

export function say(text: string): void {
  process.stderr.write(`${text}\n`);
}

/** A failed measurement doesn't stop the others: its error is printed, and the run exits with 1. */
export async function attempt<Result>(
  name: string,
  measure: () => Promise<Result>,
): Promise<Result | undefined> {
  try {
    return await measure();
  } catch (error) {
    say(`${name} failed: ${error instanceof Error ? error.message : String(error)}`);
    process.exitCode = 1;
    return undefined;
  }
}
