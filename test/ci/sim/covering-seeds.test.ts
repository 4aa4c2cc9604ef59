import tap from 'tap';
import { Coverage, mustMeet } from '../../../tools/lab/sim/coverage.js';
import { provokingPlan } from '../../../tools/lab/sim/rare-situations.js';
import { runPlan, runSeed } from '../../../tools/lab/sim/run.js';
import { shrink } from '../../../tools/lab/sim/shrink.js';
import { seed as first } from '../../support/seed.js';

/* Any change of the code gives a seed another course. So each situation is provoked (rare-situations.ts) until a run meets it. */

/** The rarest situation, a longer log that is reinstated, comes in a few runs of a hundred. */
const triesMax = 100;

tap.setTimeout(0);

tap.test('clusters keep their promises in every situation', { timeout: 0 }, async (t) => {
  const coverage = new Coverage();
  // The later situations are rarer, and their runs meet many of the earlier ones.
  for (const provoke of mustMeet.toReversed()) {
    // Each situation has the same seeds, so that a change which moves one situation leaves the others alone.
    for (let seed = first; seed < first + triesMax && !coverage.met.has(provoke); seed += 1) {
      const { met, failure } = await runSeed(seed, { provoke });
      t.equal(failure?.error, undefined, `npm run sim -- --provoke '${provoke}' --seed ${seed}`);
      coverage.add(met);
    }
  }
  t.same(coverage.missing, []);
});

tap.test('the same seed gives the same run', async (t) => {
  const [a, b] = [await runSeed(1), await runSeed(1)];
  t.equal(a.hash, b.hash);
  t.equal(a.events, b.events);
});

tap.test(
  'disks that say yes and do not sync are noticed, and the failing run is shortened',
  async (t) => {
    const small = provokingPlan('recover refused', 1);
    const faults = small.faults.map((fault) => ({ ...fault, kind: 'wall clock jumps' as const }));
    const plan = { ...small, coordinators: 1, nodes: 1, faults, ending: 'blackout' } as const;
    t.equal((await runPlan(plan)).failure?.error, undefined, 'honest disks survive the blackout');
    t.equal(faults.length, 2);
    t.same(await shrink(plan, { ignoreSync: true }), [], 'the blackout alone shows the lie');
  },
);
