import t, { type Test } from 'tap';
import { ErringOperator, operatorErrors } from '../../tools/lab/sim/erring-operator.js';
import { Script } from '../../tools/lab/sim/script.js';
import { seed as first } from '../support/seed.js';

/* R35 to R39 on simulated servers. KEYCHAINDB_SEEDS=K adds K seeds, and KEYCHAINDB_SEED=N names the first. */

function simulated(
  title: string,
  [seed, options]: ConstructorParameters<typeof Script>,
  run: (world: Script, operator: ErringOperator, t: Test) => Promise<void>,
): void {
  t.test(`${title} (seed ${seed})`, { timeout: 300_000 }, async (t) => {
    const world = new Script(seed, { watchers: 0, leaseHolders: 0, ...options });
    await world.begin();
    await world.clients.disconnect();
    await t.resolves(run(world, new ErringOperator(world, world.clients), t));
    if (!t.passing()) t.comment(world.lines.slice(-80).join('\n'));
  });
}

t.setTimeout(0);

for (const error of operatorErrors.filter((each) => each !== 'rollsBack'))
  simulated(`an operator ${error}`, [1], (_, operator) => operator.commit(error));

simulated(
  'a server that is rolled back votes again under a new id',
  [1],
  async (world, operator, t) => {
    const [follower, ...others] = world.machines.filter(({ id }) => id !== world.leader?.id);
    if (follower === undefined) throw new Error('there is a follower');
    await operator.rollsBack(follower, others);
    await operator.quorum.bringBack([follower]);
    t.match(follower.raft?.id, new RegExp(`^${follower.id}-\\d+$`));
    t.notMatch(world.lines.join('\n'), /exits/);
    await operator.checkKeys(follower);
  },
);

simulated(
  'a server that has lost its vote is not ready before it has a new one',
  [1],
  async (world, _, t) => {
    const s3 = world.named('s3');
    world.crash(s3, false);
    s3.role('coordinator').disk = undefined;
    world.start(s3);
    await world.until('it listens', () => s3.running !== undefined, { everyMs: 1 });
    const votes = s3.running?.joined.then(() => s3.votes);
    t.ok(await world.done('it is ready', Promise.resolve(votes)));
  },
);

const shortLog = { logEntriesMax: 4, compactionShare: 1, chunkBytes: 1 };

simulated(
  'the survivor of a state transfer has its former data',
  [1, { compaction: shortLog }],
  async (world, operator, t) => {
    const [s1, s3] = [world.named('s1'), world.named('s3')];
    await operator.write(s3);
    world.crash(s3, true);
    world.clients.start();
    await world.written(30);
    await world.clients.stop();
    world.clients.abandon();
    world.start(s3);
    await world.until('the transfer begins', () => s3.node?.state.incomplete === true, {
      everyMs: 0.2,
    });
    for (const lost of [s1, world.named('s2')]) world.crash(lost, true);
    t.match(await operator.quorum.recoverAt(s3), { kept: 's3', wasServing: false });
    await operator.checkKeys(s3);
  },
);

simulated(
  'a server whose list lacks the other cluster reports the split, too',
  [1],
  async (world, operator) => {
    const s1 = world.named('s1');
    for (const id of ['s2', 's3']) world.network.cut('s1', id);
    await operator.quorum.recoverAt(s1);
    await operator.write(world.named('s2'));
    s1.flags = { names: ['s1'] };
    world.restart(s1, false);
    world.network.healAll();
    await world.pass(6_000);
    await operator.checkSplitIsReported();
  },
);

simulated(
  'a replica that loses power when it is ready has its commits',
  [1, { compaction: {} }],
  async (world, _, t) => {
    const { revision } = world.ghost;
    const replica = world.add('s4', { isSpare: true });
    world.start(replica);
    await world.until('it listens', () => replica.running !== undefined, { everyMs: 1 });
    await world.done('it is ready', Promise.resolve(replica.running?.joined));
    for (const machine of world.machines) world.crash(machine, true);
    world.start(replica);
    await world.until('it starts alone', () => replica.node !== undefined);
    t.equal(replica.node?.state.ledger.committedRevision, revision);
  },
);

for (let seed = first; seed < first + Number(process.env['KEYCHAINDB_SEEDS'] ?? 0); seed += 1) {
  const servers = { count: Math.max(3, 1 + (seed % 5)) };
  simulated('an operator errs twice', [seed, { servers }], async ({ random }, operator) => {
    await operator.commit(random.pick(operatorErrors));
    await operator.commit(random.pick(operatorErrors));
  });
}
