import t from 'tap';
import {
  evictsAndReadmits,
  fillsAndEmpties,
  joinsInNeed,
  missesTheEmptying,
  relapses,
  sparesTheInnocent,
} from '../../tools/lab/sim/sick-members.js';

/* Times are simulated, so they are the same on every machine. KEYCHAINDB_SEEDS runs more seeds; the victim's place goes round. */
const count = Number(process.env['KEYCHAINDB_SEEDS'] ?? 1);
const seeds = Array.from({ length: count }, (_, i) => i + 1);
const positions = ['head', 'middle', 'tail'] as const;

const goals = [
  { sickness: 'slow disk', cause: 'disk', namedMs: 5_000, outMs: 15_000 },
  { sickness: 'very slow disk', cause: 'disk', namedMs: 2_000, outMs: 2_000, gapMs: 2_000 },
  { sickness: 'starved processor', cause: 'process', namedMs: 5_000, outMs: 15_000 },
  { sickness: 'lossy link', cause: 'network', namedMs: 5_000, outMs: 15_000 },
  { sickness: 'pauses', cause: 'pauses', namedMs: 14_000, outMs: 15_000 },
] as const;

for (const [at, { sickness, cause, ...limits }] of goals.entries()) {
  t.test(`${sickness}: the member is named, evicted, and admitted after its cure`, async (t) => {
    for (const seed of seeds) {
      const position = positions[(seed + at) % 3] ?? 'head';
      const seen = await evictsAndReadmits(seed, sickness, position);
      t.comment(`seed ${seed}, ${position}: ${JSON.stringify(seen)}`);
      t.equal(seen.cause, cause);
      for (const [what, limit] of Object.entries(limits)) {
        t.ok(seen[what as keyof typeof limits] <= limit, what);
      }
    }
  });
}

t.test('a member that is slow for 20 s of every minute is evicted twice', async (t) => {
  for (const seed of seeds) t.equal(await relapses(seed, 4), 2);
});

for (const scenario of [sparesTheInnocent, joinsInNeed, fillsAndEmpties, missesTheEmptying]) {
  t.test(scenario.name, async (t) => {
    for (const seed of seeds) await t.resolves(scenario(seed), `seed ${seed}`);
  });
}
