/* Damages one file of a server at random, in clusters of several sizes: node dist/tools/lab/damage.js --help */
import { commandOf, count, type Flags, list, products } from './runner/flags.js';
import type { Plan } from './runner/run/plan.js';
import type { Report } from './runner/run/report.js';
import { runSelection } from './runner/selection.js';

const flags = commandOf('damage', 'Damages files at random.', { products, verbose: true })
  .option('--trials <n>', 'for each product; none begins after its share of --seconds', count, 500)
  .option('--clusters <sizes>', 'servers, or servers+replicas', list, ['1', '2', '3+1'])
  .option('--leveldb', 'the nodes store in LevelDB')
  .parse()
  .opts<Flags & { trials: number; clusters: readonly string[]; leveldb?: boolean }>();

function planOf(shape: string): Plan {
  const [servers = 1, replicas = 0] = shape.split('+').map(Number);
  return {
    seed: flags.seed + servers,
    cluster: { count: servers, replicas, isLevelDb: flags.leveldb ?? false },
    faults: ['damage', ...(flags.fault ?? [])],
    settings: {
      rounds: Math.ceil(flags.trials / flags.clusters.length),
      seconds: (flags.seconds ?? Number.POSITIVE_INFINITY) / flags.products.length,
    },
  };
}

/** A cluster that has not recovered leaves its other trials to a new one, unless it has failed before the first. */
function next({ plan, counts, seconds }: Report): Plan | undefined {
  const trials = counts.get('trials') ?? 0;
  const left = {
    rounds: (plan.settings?.rounds ?? 0) - trials,
    seconds: (plan.settings?.seconds ?? 0) - seconds,
  };
  if (trials === 0 || left.rounds <= 0 || left.seconds <= 0) return undefined;
  return { ...plan, seed: plan.seed + 1_000, settings: { ...plan.settings, ...left } };
}

// A trial mostly waits for its servers, so the clusters run side by side.
await runSelection(
  { jobs: flags.clusters.length, ...flags },
  { plans: () => flags.clusters.map(planOf), next },
);
