import t from 'tap';
import { recoverOlder, recoverWithSpare } from '../../../tools/lab/sim/recovery.js';

/* KEYCHAINDB_SEEDS runs more seeds. */
const seeds = Number(process.env['KEYCHAINDB_SEEDS'] ?? 3);

t.test('R27: after a loss no client takes a new revision for a lost one', async (t) => {
  for (let seed = 1; seed <= seeds; seed += 1) await t.resolves(recoverOlder(seed), `seed ${seed}`);
});

t.test(
  'R32: an operator recovers the chain with a spare, and the other spares follow it',
  async (t) => {
    for (let seed = 1; seed <= seeds; seed += 1)
      await t.resolves(recoverWithSpare(seed), `seed ${seed}`);
  },
);
