import t from 'tap';
import { watchScenarios } from '../../../tools/lab/sim/etcd-streams.js';

/* Clients like etcd's get every event once and in order. KEYCHAINDB_SEEDS runs more seeds. */
const seeds = Number(process.env['KEYCHAINDB_SEEDS'] ?? 2);

for (const scenario of watchScenarios) {
  t.test(scenario.name, async (t) => {
    // Faults may hold up most writes of one seed.
    let events = 0;
    for (let seed = 1; seed <= seeds; seed += 1) {
      const seen = await scenario(seed).catch((error: unknown) => {
        throw new Error(`seed ${seed}`, { cause: error });
      });
      t.ok(seen.events > 0, `seed ${seed}: ${JSON.stringify(seen)}`);
      events += seen.events;
    }
    t.ok(events > 100 * seeds, `${events} events in all`);
  });
}
