import t, { type Test } from 'tap';
import { KeychainError } from '../../src/base/errors.js';
import { layouts } from '../../tools/lab/base/layouts.js';
import { SeededRandom } from '../../tools/lab/base/seeded-random.js';
import { LostQuorum, serves } from '../../tools/lab/sim/lost-quorum.js';
import { Script } from '../../tools/lab/sim/script.js';
import { seed as first } from '../support/seed.js';

/* R36 in the simulator. KEYCHAINDB_SEED=N replays a run, and KEYCHAINDB_SEEDS=K runs more. */

interface Layout {
  readonly voters: number;
  readonly replicas: number;
  readonly hasEtcdFlags?: boolean;
  /** Of the chain. Replicas fill it. */
  readonly length?: number;
}

function simulated(
  title: string,
  seed: number,
  { voters, replicas, hasEtcdFlags = false, length = 0 }: Layout,
  run: (world: Script, quorum: LostQuorum, t: Test) => Promise<void>,
): void {
  t.test(`${title} (seed ${seed})`, { timeout: 300_000 }, async (t) => {
    const spares = { count: replicas, length, zones: [] };
    const world = new Script(seed, { servers: { count: voters }, spares, hasEtcdFlags });
    await t.resolves(world.begin().then(() => run(world, new LostQuorum(world, world.clients), t)));
    if (!t.passing()) t.comment(world.lines.slice(-60).join('\n'));
  });
}

t.setTimeout(0);

simulated(
  'the servers return with --initial-cluster, after each of two losses',
  1,
  { voters: 3, replicas: 1, hasEtcdFlags: true },
  async (world, quorum) => {
    await quorum.strike();
    await quorum.strike();
    await world.finish();
  },
);

simulated(
  'a quorum stays in its cluster if a server that was only cut off is recovered',
  2,
  { voters: 5, replicas: 0 },
  async (world, quorum, t) => {
    const [s1, s2] = [world.named('s1'), world.named('s2')];
    const { clusterId } = s1;
    // Two clusters will serve, and the clients know of one.
    await world.clients.disconnect();
    const others = world.machines.slice(1);
    for (const { id } of others) {
      world.network.cut('s1', id);
      world.network.cut(id, 's1');
    }
    await quorum.recoverAt(s1);
    world.network.healAll();
    world.restart(s2, false);
    await world.pass(3_000);
    t.same(
      others.map((each) => [each.clusterId, each.quarantined.length]),
      others.map(() => [clusterId, 0]),
    );
  },
);

simulated(
  'a plan is refused when a lost server has returned',
  3,
  { voters: 3, replicas: 0 },
  async (world, quorum, t) => {
    const [s1, s2] = [world.named('s1'), world.named('s2')];
    for (const lost of world.machines.slice(1)) world.crash(lost, false);
    await world.pass(2_000);
    const plan = await quorum.ask(s1);
    if (plan instanceof KeychainError) throw plan;
    t.match(plan, { kept: 's1', wasServing: true, lost: ['s2', 's3'] });
    t.match(await quorum.ask(s1, { ...plan, lost: ['s2'] }), { reason: 'STALE_EPOCH' });
    await quorum.bringBack([s2]);
    t.match(await quorum.ask(s1, plan), { message: /a quorum answers/ });
  },
);

simulated(
  'a learner whose leader has lost its power blocks no recovery, and follows it',
  4,
  { voters: 3, replicas: 1 },
  async (world, quorum) => {
    const [lost, learner] = [world.machines.slice(0, 2), world.named('s3')];
    await world.clients.disconnect();
    world.changeDisk(learner);
    world.start(learner);
    while (learner.raft?.status.leader === undefined) await world.pass(1);
    for (const machine of lost) world.crash(machine, true);
    await quorum.recoverAt(world.named('s4'));
    await quorum.bringBack([]);
  },
);

simulated(
  'a member of the chain without a vote follows a recovery',
  5,
  { voters: 1, replicas: 2, length: 3 },
  async (world, quorum, t) => {
    const survivors = world.machines.slice(1);
    await world.until('the replicas are members', () => survivors.every(serves));
    await world.clients.disconnect();
    world.crash(world.named('s1'), true);
    const { kept } = await quorum.recoverAt(world.named('s2'));
    await quorum.bringBack([]);
    t.equal(survivors.find(({ id }) => id !== kept)?.quarantined.length, 1);
  },
);

for (const isDown of [false, true]) {
  t.test(`a witness that ${isDown ? 'is down' : 'runs'} follows a recovery`, async (t) => {
    const world = new Script(6, { layout: layouts['2+2+witness'], watchers: 0, leaseHolders: 0 });
    const [quorum, witness] = [new LostQuorum(world, world.clients), world.named('w')];
    world.startAll();
    await quorum.bringBack([]);
    for (const id of ['s2', 's3', 's4', ...(isDown ? ['w'] : [])]) world.crash({ id }, true);
    t.match(await quorum.recoverAt(world.named('s1')), { kept: 's1' });
    if (isDown) {
      world.start(witness);
      await world.until('it votes', () => witness.raft !== undefined, { everyMs: 5 });
      t.not(witness.raft?.id, 'w', 'never again with its former vote');
    }
    await quorum.bringBack([]);
    t.equal(witness.clusterId, world.named('s1').clusterId);
  });
}

t.test('a restarted witness tells a recovery that the surviving copy is outdated', async (t) => {
  const world = new Script(7, { layout: layouts['2+2+witness'], watchers: 0, leaseHolders: 0 });
  const [quorum, s1] = [new LostQuorum(world, world.clients), world.named('s1')];
  world.startAll();
  await quorum.bringBack([]);
  for (const id of ['s1', 's3']) world.crash({ id }, true);
  await world.until(
    'the other site goes on',
    () => world.named('s2').node?.view?.members.length === 2,
  );
  for (const id of ['s2', 's4', 'w']) world.crash({ id }, true);
  for (const id of ['s1', 'w']) world.start(world.named(id));
  let plan: unknown;
  await world.until('the witness takes part in a plan', async () => {
    const answer = await quorum.ask(s1);
    plan = answer;
    return !(answer instanceof KeychainError) && answer.rejoining.includes('w');
  });
  t.match(plan, { kept: 's1', wasServing: false });
});

for (let count = 0; count < Number(process.env['KEYCHAINDB_SEEDS'] ?? 2); count += 1) {
  const random = new SeededRandom(first + count);
  const voters = random.pick([1, 3, 3, 3, 5]);
  const replicas = voters === 1 ? 1 : random.int(2);
  const layout = { voters, replicas, hasEtcdFlags: voters > 1 && random.chance(0.4) };
  simulated('a quorum is lost', first + count, layout, async (world, quorum, t) => {
    await quorum.strike();
    await world.finish();
    t.equal(world.coverage.met.get('quorum recovered'), 1);
  });
}
