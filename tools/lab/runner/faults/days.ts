/*
 * What can happen in a day. An event draws only from `random`, and never by what it sees, so a seed is the same day for both products.
 * It leaves all servers running, but does not wait for their health: the next event may meet a server that still catches up.
 */

import { setTimeout } from 'node:timers/promises';
import { drawLoss, type Layout, layouts } from '../../base/layouts.js';
import type { SeededRandom } from '../../base/seeded-random.js';
import type { Run } from '../run/run.js';

export interface Scene {
  readonly run: Run;
  readonly random: SeededRandom;
  /** All servers, in a new random order for each event. */
  readonly order: readonly string[];
  /** The first of `order`: at least one, and fewer than half. With a layout, a loss that it survives. */
  readonly minority: readonly string[];
}

export type DayEvent = (scene: Scene) => Promise<void>;

/** At this rate a backlog takes four seconds. */
const slowMegabits = 4;
const largeValues: readonly number[] = Array(32).fill(64 << 10);
/** The sizes of the values that a server misses, 2 MiB in all. It may measure its lag in bytes or in entries. */
const backlogs = {
  'few entries': largeValues,
  'many entries': [...largeValues, ...Array(1_100).fill(8)],
};
type Backlog = keyof typeof backlogs;
const backlogMs = 15_000;
const stopSignals = ['SIGTERM', 'SIGKILL'] as const;

/** Waits for a moment, and draws the servers that the next event hits. */
export async function sceneOf(run: Run): Promise<Scene> {
  const { random, lab } = run;
  await setTimeout(random.between(0, 2_000));
  const left = [...lab.ids];
  const order = lab.ids.flatMap(() => left.splice(random.int(left.length), 1));
  const layout = layoutOf(run);
  if (layout === undefined)
    return {
      run,
      random,
      order,
      minority: order.slice(0, 1 + random.int((order.length - 1) >> 1)),
    };
  const minority = drawLoss(layout, random);
  return { run, random, order: [...new Set([...minority, ...order])], minority };
}

function layoutOf({ report }: Run): Layout | undefined {
  const { layout } = report.plan.cluster;
  return layout && layouts[layout];
}

async function writeBacklog(run: Run, at: string, backlog: Backlog): Promise<void> {
  // The witness of a cluster takes no writes.
  const [id = at] = run.entrances.includes(at) ? [at] : run.entrances;
  await run.witness.putMany(id, backlogs[backlog], backlogMs);
  run.report.count('backlogs');
}

export const events: Readonly<Record<string, DayEvent>> = {
  sigterm: (scene) => restart(scene, 'SIGTERM'),
  sigkill: (scene) => restart(scene, 'SIGKILL'),
  pause: async ({ run, minority, random }) => {
    run.signal(minority, 'SIGSTOP');
    await setTimeout(random.between(200, 3_000));
    run.signal(minority, 'SIGCONT');
  },
  'restart-all': async (scene) => {
    const { run, random } = scene;
    await stopAll(scene, random.pick(stopSignals));
    const late = random.pick(run.lab.ids);
    await run.start(run.lab.ids.filter((id) => id !== late));
    await setTimeout(random.between(0, 1_500));
    await run.start([late]);
  },
  // The health checks alone decide when the next disk may go.
  'new-disks': async ({ run, order, random }) => {
    const writer = random.pick(order);
    await run.healthy();
    if (!run.report.counts.has('backlogs')) await writeBacklog(run, writer, 'many entries');
    for (const id of order.slice(0, 1 + random.int(3))) {
      await run.replaceDisk(id);
      await run.network.limit(id, slowMegabits);
      await run.start([id]);
      await run.healthy();
    }
  },
  'slow-catch-up': (scene) => catchUpSlowly(scene, 'few entries'),
};

/** The last event of a day. The server that it leaves stopped is lost for good. */
export const endings: Readonly<Record<string, DayEvent>> = {
  loss: ({ run, order }) => run.stop(order.slice(-1), 'SIGKILL'),
  'loss-at-shutdown': async (scene) => {
    await stopAll(scene, 'SIGTERM');
    await scene.run.start(scene.order.slice(0, -1));
  },
  // Only the lost server has run all the time.
  'loss-during-catch-up': async (scene) => {
    const { run, order, minority, random } = scene;
    await catchUpSlowly(scene, 'many entries');
    for (const id of order.slice(minority.length, -1)) {
      await setTimeout(random.between(500, 1_500));
      await run.stop([id], random.pick(stopSignals));
      await run.start([id]);
    }
    await setTimeout(random.between(500, 1_500));
    await run.stop(order.slice(-1), 'SIGKILL');
  },
};

/** V2: all that a layout promises. A cluster with a witness promises nothing while a server catches up. */
export const layoutEndings: Readonly<Record<string, DayEvent>> = {
  'loss-when-healthy': async ({ run, minority }) => {
    await run.network.unlimit();
    await run.healthy();
    await run.stop(minority, 'SIGKILL');
  },
};

async function restart({ run, minority, random }: Scene, signal: NodeJS.Signals): Promise<void> {
  await run.stop(minority, signal);
  await setTimeout(random.between(0, 1_500));
  await run.start(minority);
}

/** At once, or one after the other while clients go on. */
async function stopAll({ run, order, random }: Scene, signal: NodeJS.Signals): Promise<void> {
  if (random.chance(0.3)) return run.stop(order, signal);
  for (const id of order) {
    await setTimeout(random.between(0, 800));
    await run.stop([id], signal);
  }
}

async function catchUpSlowly({ run, order, minority }: Scene, backlog: Backlog): Promise<void> {
  await run.stop(minority, 'SIGTERM');
  await run.network.unlimit();
  await writeBacklog(run, order.at(-1) ?? '', backlog);
  for (const id of minority) await run.network.limit(id, slowMegabits / 2);
  await run.start(minority);
}
