import tap from 'tap';
import { fewest } from '../../tools/lab/sim/coverage.js';
import { mixedPlanOf } from '../../tools/lab/sim/plan.js';
import { runSeed, type SimOptions } from '../../tools/lab/sim/run.js';
import { shrink } from '../../tools/lab/sim/shrink.js';
import { allHold } from './all-hold.js';

/*
 * These seeds meet every situation of coverage.ts. When a change of the simulator gives seeds another meaning,
 * `npm run sim -- --seed 1 --seeds 200 --cover` prints a new set. new-seeds.test.ts tries others.
 */
const covering = [6, 9, 21, 27, 41, 56, 72, 108, 115, 167, 183, 227, 263];

tap.test(
  'clusters keep their promises in every situation that a fixed set of seeds meets',
  async (t) => {
    const coverage = await allHold(t, covering);
    t.same(coverage.missing, [], 'npm run sim -- --seed 1 --seeds 200 --cover prints a new set');
  },
);

tap.test('the same seed gives the same run', async (t) => {
  const [a, b] = [await runSeed(1), await runSeed(1)];
  t.equal(a.hash, b.hash);
  t.equal(a.events, b.events);
});

tap.test('a few seeds are found that meet what many meet', async (t) => {
  const met = new Map([
    [1, new Set(['a'])],
    [2, new Set(['b', 'c'])],
    [3, new Set(['a', 'b'])],
    [4, new Set(['c', 'd', 'e'])],
  ]);
  t.same(fewest(met), [3, 4]);
  t.same(fewest(new Map()), []);
});

tap.test(
  'disks that say yes and do not sync are noticed, and the failing run is shortened',
  async (t) => {
    const options: SimOptions = { ignoreSync: true };
    let failing = 1;
    while (failing < 200 && (await runSeed(failing, options)).failure === undefined) failing += 1;
    const needed = await shrink(failing, options);
    const planned = mixedPlanOf(failing, 8_000).faults.length;
    t.ok(needed.length <= planned, `needs faults ${needed.join()}`);
    const again = await runSeed(failing, { ...options, faults: needed });
    t.ok(again.failure, `seed ${failing} fails with these faults alone, too`);
  },
);
