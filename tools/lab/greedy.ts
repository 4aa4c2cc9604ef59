/* Random mixes of greedy clients at servers with a memory limit. It needs cgroups: node dist/tools/lab/greedy.js --help */
import { SeededRandom } from './base/seeded-random.js';
import { commandOf, count, type Flags, products } from './runner/flags.js';
import { drawMix } from './runner/loads/greedy.js';
import { runSelection, seedsOf } from './runner/selection.js';

const flags = commandOf('greedy', 'Runs greedy clients beside a modest one.', { products })
  .option('--mixes <n>', 'each has the next seed', count, 40)
  .option('--mebibytes <n>', 'the memory of each server, in place of what the seed draws', count)
  .parse()
  .opts<Flags & { mixes: number; mebibytes?: number }>();

await runSelection(flags, {
  plans: () =>
    seedsOf(flags, flags.mixes).map((seed) => ({
      seed,
      cluster: { memoryMiB: flags.mebibytes ?? drawMix(new SeededRandom(seed)).memoryMiB },
      faults: flags.fault ?? ['none'],
      loads: ['greedy'],
    })),
});
