import t from 'tap';
import { metaKey } from '../../../src/log/engine/keys.js';
import { transitions } from '../../../src/server/life.js';
import { Coverage } from '../../../tools/lab/sim/coverage.js';
import { ErringOperator } from '../../../tools/lab/sim/erring-operator.js';
import { isComplete } from '../../../tools/lab/sim/founding.js';
import type { Machine } from '../../../tools/lab/sim/machine.js';
import { snapshotOf } from '../../../tools/lab/sim/reverts.js';
import { Script } from '../../../tools/lab/sim/script.js';
import { seed } from '../../support/seed.js';

/* Simulated servers take every transition of src/server/life.ts. Each story forces its transitions, whatever course its seed takes. */

type Why = keyof typeof transitions;

const coverage = new Coverage();

t.setTimeout(0);

function story(
  title: string,
  options: ConstructorParameters<typeof Script>[1],
  run: (world: Script) => Promise<void>,
): void {
  t.test(`${title} (seed ${seed})`, { timeout: 300_000 }, async (t) => {
    const world = new Script(seed, { watchers: 0, leaseHolders: 0, ...options });
    await t.resolves(run(world));
    if (!t.passing()) t.comment(world.lines.slice(-80).join('\n'));
    coverage.add(world.coverage.met);
  });
}

async function begin(world: Script): Promise<void> {
  await world.begin();
  await world.clients.disconnect();
}

/** Resolves when some server takes the transition after this call. */
function takes(world: Script, why: Why): Promise<void> {
  const count = (): number => world.coverage.met.get(`life: ${why}`) ?? 0;
  const before = count();
  return world.until(why, () => count() > before, { everyMs: 20 });
}

function complete(world: Script): Promise<void> {
  world.startAll();
  return world.until('all serve and vote', () => isComplete(world));
}

function damageVote(world: Script, machine: Machine): void {
  world.crash(machine, false);
  const vote = machine.role('coordinator');
  vote.hurt = -1;
  for (const key of vote.disk?.durableKeys ?? [])
    if (Buffer.compare(key, metaKey('identity')) !== 0) vote.disk?.flipByte(key, 0);
}

story('a server stops, is removed, and returns', {}, async (world) => {
  await begin(world);
  const s3 = world.named('s3');
  const stop = (): void => world.stop(s3, () => undefined);
  const stopped = (): Promise<void> => world.until('s3 has stopped', () => !s3.isUp);
  stop();
  await stopped();
  await complete(world);
  s3.host?.life$.subscribe((event) => {
    if (event.type === 'PhaseChanged' && event.to === 'restarting') stop();
  });
  await world.done(
    's3 is removed',
    world.operator().removeMember({ id: 's3', expectedEpoch: 0 }, 3_000),
  );
  await stopped();
  world.start(s3);
  await takes(world, 'it was removed');
  world.histories.newest.changes.asksToAdd('s3');
  await world.done('s3 may join', world.operator().readmitMember({ id: 's3' }, 3_000));
  await complete(world);
});

story('servers lose their votes', {}, async (world) => {
  await begin(world);
  const s3 = world.named('s3');
  damageVote(world, s3);
  await complete(world);
  await world.pass(2_000);
  damageVote(world, s3);
  s3.role('node').disk = undefined;
  await complete(world);
});

story('the only server loses its vote', { servers: { count: 1 } }, async (world) => {
  await begin(world);
  damageVote(world, world.named('s1'));
  world.startAll();
  await takes(world, 'no repair of a store is safe');
});

story(
  'an installer adds a learner',
  { servers: { count: 2, founders: 1 }, hasEtcdFlags: true },
  begin,
);

story('the disk of a server goes back to a snapshot', {}, async (world) => {
  await begin(world);
  const follower = world.machines.findLast((each) => each !== world.leader?.machine) as Machine;
  const snapshot = snapshotOf(world, follower);
  world.crash(follower, false);
  await world.pass(1_000);
  await complete(world);
  world.crash(follower, true);
  snapshot()?.();
  world.start(follower);
  await takes(world, 'its vote was rolled back');
  await complete(world);
});

story('separate roles begin', { nodes: 1, coordinators: 1, proxies: 1 }, begin);

story(
  'a founder inspects its directory again after a restore',
  { servers: { count: 1 } },
  async (world) => {
    const s1 = world.named('s1');
    const verdicts = [{ wait: 'the archive is away' }, 'restored'] as const;
    let asked = 0;
    const beforeFounding = async () => verdicts[asked++] ?? 'found';
    s1.flags = { coordinator: { beforeFounding } };
    await complete(world);
  },
);

story('an operator restores everywhere', {}, async (world) => {
  await begin(world);
  await new ErringOperator(world, world.clients).commit('restoresEverywhere');
});

const shortLog = { logEntriesMax: 4, compactionShare: 1, chunkBytes: 1 };

story(
  'a server in a state transfer is the only survivor',
  { compaction: shortLog },
  async (world) => {
    await world.begin();
    const s3 = world.named('s3');
    world.crash(s3, true);
    await world.written(30);
    await world.clients.stop();
    world.clients.abandon();
    // Otherwise the last chunk may be on its way when the first one arrives.
    world.slowCopies.add('s3');
    world.start(s3);
    await world.until('the transfer begins', () => s3.node?.state.incomplete === true, {
      everyMs: 0.2,
    });
    for (const id of ['s1', 's2']) world.crash({ id }, true);
    await new ErringOperator(world, world.clients).quorum.recoverAt(s3);
  },
);

t.test('every transition was taken', async (t) => {
  const missing = Object.keys(transitions).filter((why) => !coverage.met.has(`life: ${why}`));
  t.same(missing, []);
});
