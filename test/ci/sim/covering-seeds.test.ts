import tap from 'tap';
import { fewest } from '../../../tools/lab/sim/coverage.js';
import { mixedPlanOf } from '../../../tools/lab/sim/plan.js';
import { promisingSeeds } from '../../../tools/lab/sim/rare-situations.js';
import { runSeed, type SimOptions } from '../../../tools/lab/sim/run.js';
import { shrink } from '../../../tools/lab/sim/shrink.js';
import { allHold } from '../../sim/all-hold.js';

/*
 * These seeds meet every situation of coverage.ts. When a change gives them another meaning, the test looks for seeds that meet what is
 * missing, and names them: put these here, so that it need not look again. new-seeds.test.ts tries others.
 */
const covering = [
  308, 336, 1111, 1702, 1776, 3009, 5036, 8653, 9262, 35192, 42295, 59500, 94142, 108034, 118480,
  213653, 282037,
];
const triesMax = 40;

tap.test('clusters keep their promises in every situation', async (t) => {
  const coverage = await allHold(t, covering);
  for (const situation of coverage.missing) {
    const seeds = promisingSeeds(situation)[Symbol.iterator]();
    for (let tries = 0; tries < triesMax && !coverage.met.has(situation); tries += 1) {
      const { seed, met, failure } = await runSeed(seeds.next().value);
      if (failure !== undefined)
        t.fail(`npm run sim -- --seed ${seed}`, { found: String(failure.error) });
      if (met.has(situation)) t.comment(`seed ${seed} meets: ${situation}`);
      coverage.add(met);
    }
  }
  t.same(coverage.missing, []);
});

tap.test('a server joins while the cluster is being founded', async (t) => {
  await allHold(t, [100505472]);
});

tap.test('the simulator damages no coordinator before enough others are admitted', async (t) => {
  await allHold(t, [27150272]);
});

tap.test('an object that is altered beside a failing disk costs no right copy', async (t) => {
  await allHold(t, [27190248]);
});

tap.test('a second damaged copy is deleted after a quick resync', async (t) => {
  await allHold(t, [42397]);
});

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
    // All nodes lose power in this run. Few clients keep it cheap, although each failing run waits two minutes for the chain.
    const failing = 37;
    const planned = mixedPlanOf(failing, 8_000);
    t.equal(planned.ending, 'blackout');
    const needed = await shrink(failing, options);
    t.ok(needed.length < planned.faults.length, `needs faults [${needed.join()}]`);
    const again = await runSeed(failing, { ...options, faults: needed });
    t.ok(again.failure, `seed ${failing} fails with these faults alone, too`);
  },
);
