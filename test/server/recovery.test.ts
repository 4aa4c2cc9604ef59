import t, { type Test } from 'tap';
import { KeychainError } from '../../src/base/errors.js';
import { Disasters, type Layout } from '../../tools/lab/sim/lost-quorum.js';

/* R36 in the simulator. SEED=N replays a run, and SEEDS=K runs more fresh ones. */

const first = Number(process.env['SEED'] ?? Math.floor(Math.random() * 2 ** 31));

function simulated(
  title: string,
  seed: number,
  layout: Layout | undefined,
  run: (world: Disasters, t: Test) => Promise<void>,
): void {
  t.test(`${title} (seed ${seed})`, { timeout: 300_000 }, async (t) => {
    const world = new Disasters(seed, layout);
    await t.resolves(world.begin().then(() => run(world, t)));
    if (!t.passing()) t.comment([world.lines[0], ...world.lines.slice(-60)].join('\n'));
  });
}

t.setTimeout(0);

simulated(
  'the servers return with --initial-cluster, after each of two losses',
  1,
  { voters: 3, replicas: 1, isListed: false },
  async (world) => {
    await world.disaster();
    await world.disaster();
  },
);

simulated(
  'a quorum stays in its cluster if a server that was only cut off is recovered',
  2,
  { voters: 5, replicas: 0, isListed: true },
  async (world, t) => {
    const [s1, s2] = [world.named('s1'), world.named('s2')];
    const { cluster } = s1;
    const others = world.machines.slice(1);
    for (const { id } of others) {
      world.network.cut('s1', id);
      world.network.cut(id, 's1');
    }
    await world.recoverAt(s1);
    world.network.healAll();
    s2.restart(false);
    await world.pass(3_000);
    t.same(
      others.map((each) => [each.cluster, each.copies.length]),
      others.map(() => [cluster, 0]),
    );
  },
);

simulated(
  'a plan is refused when a lost server has returned',
  3,
  { voters: 3, replicas: 0, isListed: true },
  async (world, t) => {
    const [s1, s2] = [world.named('s1'), world.named('s2')];
    for (const lost of world.machines.slice(1)) lost.crash(false);
    await world.pass(2_000);
    const plan = await world.ask(s1);
    if (plan instanceof KeychainError) throw plan;
    t.match(plan, { kept: 's1', wasServing: true, lost: ['s2', 's3'] });
    t.match(await world.ask(s1, { ...plan, lost: ['s2'] }), { reason: 'STALE_EPOCH' });
    await world.bringBack([s2]);
    t.match(await world.ask(s1, plan), { message: /a quorum answers/ });
  },
);

simulated(
  'a learner whose leader has lost its power blocks no recovery, and follows it',
  4,
  { voters: 3, replicas: 1, isListed: true },
  async (world) => {
    const [lost, learner] = [world.voters.slice(0, 2), world.named('s3')];
    learner.loseDisks();
    learner.start();
    while (learner.raft?.status.leader === undefined) await world.pass(1);
    for (const machine of lost) machine.crash(true);
    await world.recoverAt(world.named('s4'));
    await world.bringBack([]);
  },
);

for (let count = 0; count < Number(process.env['SEEDS'] ?? 2); count += 1)
  simulated('a quorum is lost', first + count, undefined, (world) => world.disaster());
