import { once } from 'node:events';
import t, { type Test } from 'tap';
import { type Mutant, one } from '../../tools/lab/mutants/defects/mutant.js';
import { rotated, runSlice, type SliceOptions } from '../../tools/lab/mutants/slice.js';

const mutants = [...'abcdefghij'].map((name) => one(name, '', `${name}.ts`, '', ''));
const catchers = new Map(mutants.map(({ name }) => [name, `${name}.test.js`]));

/** Each mutant takes one second of a clock of its own. `hung` is never caught, and ends only by its signal. */
async function slice(t: Test, options: Partial<SliceOptions>, { survivor = '', hung = '' } = {}) {
  const [tried, lines]: [string[], string[]] = [[], []];
  t.capture(Date, 'now', () => 1_000 * tried.length);
  const judge = async ({ name }: Mutant, signal: AbortSignal) => {
    tried.push(name);
    if (name === hung) await once(signal, 'abort');
    signal.throwIfAborted();
    return { isCaught: name !== survivor, how: 'a test' };
  };
  const usual = { changed: [], catchers, day: 0, sliceMs: 6_000, limitMs: 60_000, jobs: 1 };
  const print = (line: string): number => lines.push(line);
  const isGreen = await runSlice(mutants, judge, {
    ...usual,
    deadline: Infinity,
    print,
    ...options,
  });
  return { isGreen, tried: tried.join(''), lines };
}

t.test('mutants of changed sources and tests come first, and the rest is named', async (t) => {
  const { isGreen, tried, lines } = await slice(t, { changed: ['src/h.ts', 'test/j.test.ts'] });
  t.same([isGreen, tried], [true, 'hjabcd']);
  t.same(lines.slice(-3), [
    'not tried: e | f | g | i',
    'left out for lack of time: 4 of 10 mutants, 0 of them in changed files',
    '6 passed, 0 failed',
  ]);
});

t.test('a mutant without a catcher counts as changed', async (t) => {
  const known = new Map([...catchers].filter(([name]) => name !== 'i'));
  t.equal((await slice(t, { catchers: known })).tried, 'iabcde');
});

t.test('many changes leave a third of the time to the rotation', async (t) => {
  const changed = [...'cdefghij'].map((name) => `src/${name}.ts`);
  t.equal((await slice(t, { changed })).tried, 'cdefab');
});

t.test('slices of 20 reach each of 600 mutants within 60 days', async (t) => {
  const all = Array.from({ length: 600 }, (_, at) => at);
  for (const first of [0, 20_000, 31_234]) {
    const slices = Array.from({ length: 60 }, (_, day) => rotated(all, first + day).slice(0, 20));
    t.equal(new Set(slices.flat()).size, all.length);
  }
});

t.test('a mutant that nothing catches fails the slice, also as its last one', async (t) => {
  const { isGreen, lines } = await slice(t, {}, { survivor: 'f' });
  t.same([isGreen, lines.at(-1)], [false, '5 passed, 1 failed']);
});

t.test('a mutant that is not caught within its limit fails the slice', async (t) => {
  const { isGreen, lines } = await slice(t, { limitMs: 1 }, { hung: 'b' });
  t.same([isGreen, lines[1]], [false, 'not ok: b: not caught within 0.001 s']);
});

t.test('a mutant that meets the deadline is left out, and is no pass', async (t) => {
  const { isGreen, lines } = await slice(t, { deadline: 1_001 }, { hung: 'b' });
  t.same([isGreen, lines.at(-1)], [true, '1 passed, 0 failed']);
  t.match(lines.at(-3), /^not tried: b \|/);
});
