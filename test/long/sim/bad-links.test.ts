import t from 'tap';
import { servingOf } from '../../../src/model/view.js';
import { SeededRandom } from '../../../tools/lab/base/seeded-random.js';
import { Core } from '../../../tools/lab/sim/core.js';
import { endure, positions } from '../../../tools/lab/sim/lasting-fault.js';
import { linkFaultKinds } from '../../../tools/lab/sim/link-faults.js';
import { endureNames, lastingNameFaults } from '../../../tools/lab/sim/name-faults.js';
import { Script } from '../../../tools/lab/sim/script.js';
import { seed } from '../../support/seed.js';

const random = new SeededRandom(seed);
const load = { clients: 1, watchers: 0, leaseHolders: 0, pauseMs: 500 };
t.comment(`KEYCHAINDB_SEED=${seed}`);

for (const kind of linkFaultKinds) {
  const [at, count, ofRun] = [random.pick(positions), random.pick([3, 3, 5]), random.uint32()];
  t.test(`${kind} at the ${at} of ${count} servers: the others serve, and all heal`, async (t) => {
    const world = new Script(ofRun, { servers: { count }, ...load });
    const serving = (): number => servingOf(world.ghost.decided ?? { members: [] }).length;
    await world.begin();
    await endure(world, kind, at);
    t.ok(serving() >= count - 1, 'at most one member is out');
    await Core.all(world).recover();
    t.equal(serving(), count);
  });
}

for (const kind of lastingNameFaults) {
  const [count, ofRun] = [kind === 'swapped' ? 5 : random.pick([3, 3, 5]), random.uint32()];
  t.test(
    `${kind} names at a restart in ${count} servers: the others serve, and all heal`,
    async (t) => {
      const world = new Script(ofRun, { servers: { count }, ...load });
      await world.begin();
      await endureNames(world, kind, world.random.fork());
      await Core.all(world).recover();
      t.equal(servingOf(world.ghost.decided).length, count);
    },
  );
}

t.test('a loss of 3 % at the head costs one failover, in nine of ten runs', async (t) => {
  const runs: string[] = [];
  while (runs.length < 10) {
    const world = new Script(random.uint32(), load);
    const serving = () => servingOf(world.ghost.decided ?? { members: [] }).map(({ id }) => id);
    await world.begin();
    const [head = ''] = serving();
    const [lossMs, losses] = [30_000, world.random.fork()];
    const drops = (): boolean => losses.chance(0.03);
    const hits = (...ends: string[]): boolean => ends.includes(head);
    world.network.linkFaults.begin({ hits, drops }, world.schedule.now, lossMs);
    const evicted: string[] = [];
    for (let ms = 0; ms < lossMs; ms += 100) {
      const before = serving();
      await world.pass(100);
      evicted.push(...before.filter((id) => !serving().includes(id)));
    }
    runs.push(evicted.join().replaceAll(head, 'head'));
  }
  // Three losses in a row silence one stream, and R13 then evicts the end that complains.
  t.ok(runs.filter((run) => run === 'head').length >= 9, runs.join('; '));
});
