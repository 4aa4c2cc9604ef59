import t from 'tap';
import { watchUnderFaults } from '../../tools/lab/sim/etcd-streams.js';

/* KEYCHAINDB_SEEDS runs more seeds. */
const seeds = Number(process.env['KEYCHAINDB_SEEDS'] ?? 3);

t.test("a client like etcd's gets every event once and in order, whatever fails", async (t) => {
  const all = { events: 0, progress: 0, compacted: 0 };
  for (let seed = 1; seed <= seeds; seed += 1) {
    const seen = await watchUnderFaults(seed).catch((error: unknown) => {
      throw new Error(`seed ${seed}`, { cause: error });
    });
    all.events += seen.events;
    all.progress += seen.progress;
    all.compacted += seen.compacted;
  }
  t.comment(JSON.stringify(all));
  t.ok(Math.min(all.events, all.progress) > 100, 'events and progress came often');
});
