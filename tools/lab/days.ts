/* The same random days on real servers of KeychainDB and of etcd. It needs root: node dist/tools/lab/days.js --help */

import { availableParallelism } from 'node:os';
import { Option } from 'commander';
import { type Layout, type LayoutName, layoutNames, layouts } from './base/layouts.js';
import { SeededRandom } from './base/seeded-random.js';
import { daysOfAllLinkFaults, planBadLinks } from './runner/faults/bad-links.js';
import { endings, events, layoutEndings } from './runner/faults/days.js';
import { nameFaults } from './runner/faults/names.js';
import { commandOf, count, type Flags, list, products } from './runner/flags.js';
import type { Plan } from './runner/run/plan.js';
import { runSelection, seedsOf } from './runner/selection.js';

const defaults = { products, jobs: availableParallelism() };
const flags = commandOf('days', 'Runs days of three random events and an ending.', defaults)
  .option('--days <n>', 'by default 60, or as many as cover all bad links', count)
  .option('--events <names>', 'in place of those that the seed draws; the same as --fault', list)
  .option('--names', 'two events a day are restarts under stale, slow or absent names')
  .option('--bad-links', 'the days have lasting faults of the network (nft)')
  .addOption(
    new Option('--layout <name>', 'of servers in zones, which fail together; only KeychainDB runs')
      .choices(layoutNames)
      .conflicts(['servers', 'names', 'badLinks']),
  )
  .parse()
  .opts<
    Flags & {
      days?: number;
      events?: string[];
      names?: boolean;
      badLinks?: boolean;
      layout?: LayoutName;
    }
  >();
const eventsOfDay = 3;

function drawDay(seed: number): { servers: number; events: readonly string[] } {
  if (flags.badLinks) {
    const day = planBadLinks(seed);
    return { ...day, events: [...day.events, 'loss'] };
  }
  const random = new SeededRandom(seed).fork();
  const drawn = Array.from({ length: eventsOfDay }, () => random.pick(Object.keys(events)));
  if (flags.names) for (const at of [0, 1]) drawn[at] = random.pick(Object.keys(nameFaults));
  const layout: Layout | undefined = flags.layout && layouts[flags.layout];
  const losesAll = layout && (layout.witness !== undefined || seed % 2 === 0);
  const ending = random.pick(Object.keys(losesAll ? layoutEndings : endings));
  return { servers: seed % 3 === 0 ? 5 : 3, events: [...drawn, ending] };
}

function planOf(seed: number): Plan {
  const day = drawDay(seed);
  return {
    seed,
    cluster: {
      count: day.servers,
      ...(flags.layout && { layout: flags.layout, product: 'keychaindb' }),
      ...(flags.names && { product: 'keychaindb' }),
    },
    faults: flags.events ?? flags.fault ?? day.events,
    settings: { healSeconds: flags.healSeconds ?? (flags.badLinks ? 120 : 60) },
  };
}

await runSelection(flags, {
  plans: () =>
    seedsOf(flags, flags.days ?? (flags.badLinks ? daysOfAllLinkFaults : 60)).map(planOf),
  isExcused: (...both) => both.every(({ outcome }) => outcome === 'needs an operator'),
});
