import assert from 'node:assert/strict';
import t, { type Test } from 'tap';
import { Standing } from '../../../src/gen/keychaindb/v1/coordinator.js';
import {
  endTie,
  isRepaired,
  objectKeys,
  withWrongValue,
} from '../../../tools/lab/sim/alterations.js';
import { SimClient } from '../../../tools/lab/sim/client.js';
import { Core } from '../../../tools/lab/sim/core.js';
import { loseStore } from '../../../tools/lab/sim/disk-faults.js';
import { isComplete } from '../../../tools/lab/sim/founding.js';
import { LostQuorum } from '../../../tools/lab/sim/lost-quorum.js';
import { Script } from '../../../tools/lab/sim/script.js';
import { seed } from '../../support/seed.js';

/* Each scenario waits for its situation, and fails if that never comes. It must pass with any KEYCHAINDB_SEED. */

const roles = { coordinators: 3, nodes: 3, proxies: 1, isMixed: false };

function scenario(
  title: string,
  world: Script,
  run: (world: Script, t: Test) => Promise<void>,
): void {
  t.test(`${title} (seed ${seed})`, async (t) => {
    await t.resolves(run(world, t));
    if (!t.passing()) t.comment(world.lines.slice(-60).join('\n'));
  });
}

async function damageRecoverRestart(world: Script): Promise<void> {
  await world.begin();
  await world.until('a server finds its store damaged', () => {
    if (world.coverage.met.has('damaged record')) return true;
    if (isComplete(world)) world.inject('record damaged');
    return false;
  });
  await Core.all(world).recover();
  await new LostQuorum(world, world.clients).strike();
  await world.written();
  const s1 = world.named('s1');
  await world.done('s1 stops', new Promise<void>((exited) => world.stop(s1, exited)));
  await world.written();
  await world.finish();
}

scenario(
  'servers go through damage, a recovery and a restart under load',
  new Script(seed),
  async (world, t) => {
    await damageRecoverRestart(world);
    for (const situation of ['damaged record', 'quorum recovered', 'server stopped in order'])
      t.ok(world.coverage.met.has(situation), situation);
    const replayed = new Script(seed);
    await damageRecoverRestart(replayed);
    t.ok(replayed.lines.join() === world.lines.join(), 'a replay has the same trace');
  },
);

scenario(
  'two servers go on by themselves when the last one that served is lost',
  new Script(seed),
  async (world, t) => {
    await world.begin();
    const [s1, s2, s3] = [world.named('s1'), world.named('s2'), world.named('s3')];
    await world.done('s3 stops', new Promise<void>((exited) => world.stop(s3, exited)));
    await world.written();
    world.crash(s2, false);
    world.start(s3);
    await world.until('s1 is the only member', () => world.serving.length === 1, { everyMs: 1 });
    t.equal(world.serving[0]?.id, 's1');
    world.crash(s1, true);
    world.hasOperator = false;
    await world.finish(Core.without(world, [s1]));
    t.ok(world.coverage.met.has('eligible member reinstated'));
  },
);

scenario(
  'two servers go on by themselves when the first member of a new chain is lost',
  new Script(seed),
  async (world, t) => {
    world.startAll();
    await world.until('the chain begins', () => world.serving.length > 0, { everyMs: 1 });
    t.match([world.serving.length, world.ghost.decided], [1, { minCopies: 2 }]);
    const first = world.named(world.serving[0]?.id ?? '');
    world.crash(first, true);
    world.hasOperator = false;
    world.clients.start();
    await world.written();
    await world.finish(Core.without(world, [first]));
  },
);

scenario(
  'a server joins while the cluster is being founded',
  new Script(seed, { servers: { count: 4, founders: 3 } }),
  async (world, t) => {
    const s1 = world.named('s1');
    for (const id of ['s2', 's3']) world.network.cut('s1', id);
    world.startAll();
    await world.pass(10_000);
    t.notOk(
      world.machines.some(({ clusterId }) => clusterId),
      'nobody founds without s1',
    );
    world.network.healAll();
    await world.begin();
    t.equal(s1.raft?.status.group.members.length, 4);
  },
);

scenario(
  'the simulator damages no coordinator before enough others are admitted',
  new Script(seed, roles),
  async (world, t) => {
    const late = world.named('coordinator-3');
    const isDamaged = (): boolean => world.coverage.met.has('fault: coordinator damaged');
    for (const machine of world.machines) if (machine !== late) world.start(machine);
    await world.until('two coordinators begin the chain', () => world.serving.length === 3);
    world.inject('coordinator damaged');
    t.notOk(isDamaged());
    await world.begin();
    await world.until('the third one has entries', () => (late.raft?.state.applied ?? 0) > 0);
    world.inject('coordinator damaged');
    t.ok(isDamaged());
    await world.finish();
  },
);

scenario(
  'an object that is altered beside a failing disk costs no right copy',
  new Script(seed, { ...roles, compareMs: 100 }),
  async (world, t) => {
    await world.begin();
    await world.written(20);
    await world.clients.stop();
    await world.clients.endLeases();
    const [head, middle, tail] = (world.ghost.decided?.members ?? []).map(({ id }) =>
      world.named(id).role('node'),
    );
    assert(head !== undefined && middle !== undefined && tail !== undefined);
    // Only another copy can show that a version from before the checkpoint is wrong.
    const { recorder } = world.clients.workload;
    await world.done(
      'a compaction',
      recorder.compact(new SimClient('c', world, world.random), world.ghost.revision),
    );
    await world.done('a checkpoint', Promise.resolve(head.node?.reclaim()));
    middle.fileSystem.failures += 1;
    await world.done('a write', world.clients.workload.writeAlone());
    await world.until('two are left', () => world.serving.length === 2);
    const storeId = tail.node?.state.self.storeId;
    const key = objectKeys(head.disk ?? assert.fail())[0];
    assert(key !== undefined);
    world.altered = withWrongValue(head, key, true);
    head.disk?.replace(key, world.altered.value);
    await world.until(
      'the two are tied',
      () => tail.node?.state.findings.disputes[0]?.standing === Standing.TIED,
    );
    await world.until('the head is repaired', () => {
      endTie(world);
      return isRepaired(world, [head.id, tail.id]);
    });
    t.same(tail.node?.state.self.storeId, storeId);
  },
);

scenario(
  'a second damaged copy is deleted after a quick resync',
  new Script(seed, { keys: 1, pauseMs: 300 }),
  async (world, t) => {
    const place = world.named('s2').role('node');
    const { fileSystem } = place;
    fileSystem.hasLargeStore = false;
    await world.begin();
    await world.clients.stop();
    const { process } = place;
    for (const copy of ['first', 'second']) {
      // The first copy is deleted at a poll, and the next poll comes after three seconds.
      const from = world.schedule.now;
      place.rotten = true;
      place.node?.damaged('a record');
      await world.until(`the ${copy} copy is made`, () => fileSystem.copies.length > 0);
      await world.until('the node is resynced', () => isComplete(world));
      t.ok(world.schedule.now - from < 2_900, 'the resync fits between two polls');
      await world.until(`the ${copy} copy is deleted`, () => fileSystem.copies.length === 0);
    }
    t.ok(place.process === process, 'one process has seen both');
  },
);

scenario(
  'an operator recovers a chain whose last member turns out to be damaged',
  new Script(seed, { ...roles, nodes: 2 }),
  async (world, t) => {
    await world.begin();
    await world.clients.stop();
    const [good, damaged] = world.of('node');
    assert(good !== undefined && damaged !== undefined);
    world.crash(good, false);
    await world.until('one member is left', () => world.serving.length === 1);
    world.crash(damaged, false);
    damaged.hurt = world.memberIncarnation(damaged);
    loseStore(damaged);
    await world.finish();
    t.ok(world.coverage.met.has('fault: last store lost'));
    t.equal(world.ghost.decided?.lineage, 2);
  },
);
