/*
 * The mutants that one run of CI tries. Those of changed files get the first two thirds of the time, and then all others take turns.
 * The time limits only when a mutant may begin: one that nothing catches takes longest, and must not be left out for that.
 */
import type { Mutant } from './defects/mutant.js';

export interface Verdict {
  readonly isCaught: boolean;
  /** The check that noticed the defect, or what went wrong. */
  readonly how: string;
}

/** Rejects soon after the signal aborts. */
type Judge = (mutant: Mutant, signal: AbortSignal) => Promise<Verdict>;

export interface SliceOptions {
  /** Paths from the root of the repository. */
  readonly changed: readonly string[];
  /** By the name of a mutant: the test that caught it last. */
  readonly catchers: ReadonlyMap<string, string>;
  /** Selects the turn. */
  readonly day: number;
  readonly sliceMs: number;
  /** A mutant that is not caught within this time fails. */
  readonly limitMs: number;
  /** Milliseconds since 1970. A mutant without a verdict by then is left out. */
  readonly deadline: number;
  readonly jobs: number;
  print(line: string): unknown;
}

const changedShare = 2 / 3;

/** Steps of the golden ratio spread the beginnings evenly over the list, so slices of any length reach all of it soon. */
export function rotated<T>(items: readonly T[], day: number): T[] {
  const first = Math.floor((((day * (Math.sqrt(5) - 1)) / 2) % 1) * items.length);
  return [...items.slice(first), ...items.slice(0, first)];
}

/** Its source or the test that catches it has changed, or it is new. */
function isTouched({ name, edits }: Mutant, { changed, catchers }: SliceOptions): boolean {
  const catcher = catchers.get(name);
  if (catcher === undefined) return true;
  const paths = [
    ...edits.map(({ file }) => `src/${file}`),
    `test/${catcher.replace(/\.js$/, '.ts')}`,
  ];
  return paths.some((path) => changed.includes(path));
}

/** Undefined: the deadline came first. */
async function verdictOf(
  mutant: Mutant,
  judge: Judge,
  { limitMs, deadline }: SliceOptions,
): Promise<Verdict | undefined> {
  const leftMs = deadline - Date.now();
  const over = new AbortController();
  const timer = setTimeout(() => over.abort(), Math.min(limitMs, leftMs));
  try {
    return await judge(mutant, over.signal);
  } catch (error) {
    if (!over.signal.aborted) return { isCaught: false, how: String(error) };
    if (leftMs < limitMs) return undefined;
    return { isCaught: false, how: `not caught within ${limitMs / 1_000} s` };
  } finally {
    clearTimeout(timer);
  }
}

/** Prints each verdict, the mutants that it has left out, and the count. False: a mutant was not caught. */
export async function runSlice(
  mutants: readonly Mutant[],
  judge: Judge,
  options: SliceOptions,
): Promise<boolean> {
  const { day, sliceMs, deadline, print } = options;
  const began = Date.now();
  const touched = rotated(
    mutants.filter((mutant) => isTouched(mutant, options)),
    day,
  );
  const waiting = new Set(rotated(mutants, day));
  const verdicts = new Map<Mutant, Verdict>();
  let failed = 0;
  const next = (): Mutant | undefined => {
    const usedMs = Date.now() - began;
    if (usedMs >= sliceMs || Date.now() >= deadline || failed > 0) return undefined;
    return (usedMs < changedShare * sliceMs ? touched.shift() : undefined) ?? [...waiting][0];
  };
  const work = async (): Promise<void> => {
    for (let mutant = next(); mutant !== undefined; mutant = next()) {
      waiting.delete(mutant);
      const verdict = await verdictOf(mutant, judge, options);
      if (verdict === undefined) continue;
      verdicts.set(mutant, verdict);
      if (!verdict.isCaught) failed += 1;
      print(`${verdict.isCaught ? 'caught' : 'not ok'}: ${mutant.name}: ${verdict.how}`);
    }
  };
  await Promise.all(Array.from({ length: options.jobs }, work));
  const left = mutants.filter((mutant) => !verdicts.has(mutant));
  if (left.length > 0) {
    const changed = left.filter((mutant) => isTouched(mutant, options)).length;
    print(`not tried: ${left.map(({ name }) => name).join(' | ')}`);
    print(
      `left out for lack of time: ${left.length} of ${mutants.length} mutants, ${changed} of them in changed files`,
    );
  }
  print(`${verdicts.size - failed} passed, ${failed} failed`);
  return failed === 0;
}
