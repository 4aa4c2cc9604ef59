/* Servers that know each other by names restart, while the name server is stale, slow or away. The other servers must serve meanwhile. */
import { setTimeout } from 'node:timers/promises';
import type { Outage } from '../../processes/name-server.js';
import { expectHealing, promptPercentOf } from './bad-links.js';
import type { DayEvent, Scene } from './days.js';

/** Seconds for which requests count, from the stop on. */
const sampleSeconds = 12;

export const nameFaults: Readonly<Record<string, DayEvent>> = {
  'stale-name': (scene) => {
    const { run, order, random } = scene;
    const [moved, staleAt] = [order.slice(0, 1), order.slice(1, 2 + random.int(order.length - 1))];
    return restartUnder(scene, 'stale-name', moved, () => run.names.move(moved, staleAt));
  },
  'swapped-addresses': (scene) => {
    const { run, order } = scene;
    const moved = order.slice(0, 2);
    return restartUnder(scene, 'swapped-addresses', moved, () => run.names.move(moved, order));
  },
  'absent-names': (scene) => outage(scene, 'absent'),
  'silent-names': (scene) => outage(scene, 'silent'),
  'slow-names': (scene) => outage(scene, 'slow'),
};

async function outage(scene: Scene, kind: Outage): Promise<void> {
  const { run, minority } = scene;
  await run.healthy();
  run.names.outage = kind;
  // The servers that have restarted must come back without the name server.
  await restartUnder(scene, `${kind}-names`, minority, undefined, () => run.healthy());
}

/** @param whileDown changes the addresses @param atEnd runs before the names are right again */
async function restartUnder(
  { run, order, random }: Scene,
  name: string,
  ids: readonly string[],
  whileDown?: () => Promise<void>,
  atEnd?: () => Promise<void>,
): Promise<void> {
  const [signal, downMs] = [random.pick(['SIGTERM', 'SIGKILL'] as const), random.int(1_500)];
  const sampleMs = 1_000 * (run.settings.seconds ?? sampleSeconds);
  const others = order.filter((id) => !ids.includes(id));
  const restart = async (): Promise<void> => {
    await run.stop(ids, signal);
    await whileDown?.();
    await setTimeout(downMs);
    await run.start(ids);
  };
  await run.healthy();
  run.say(`${name} hits ${ids}`);
  // Two of three servers leave no majority that could serve meanwhile.
  const measure = (): Promise<number | undefined> =>
    others.length > ids.length ? promptPercentOf(run, others, sampleMs) : setTimeout(sampleMs);
  const [promptPercent] = await Promise.all([measure(), restart()]);
  await run.sayProblems(others.slice(-1));
  await atEnd?.();
  run.names.heal();
  await expectHealing(run, name, promptPercent, ids[0] ?? '');
}
