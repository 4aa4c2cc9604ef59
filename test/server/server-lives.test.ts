import t from 'tap';
import { ListedServers } from '../../tools/lab/sim/listed-servers.js';
import { liveThroughFaults } from '../../tools/lab/sim/server-lives.js';

/* KEYCHAINDB_SEED is the first seed, and KEYCHAINDB_SEEDS their number. */
const first = Number(process.env['KEYCHAINDB_SEED'] ?? 1);
const seeds = Number(process.env['KEYCHAINDB_SEEDS'] ?? 8);

t.setTimeout(120_000 + seeds * 20_000);
t.test(
  'no order of faults makes two clusters, or lets a lost vote count twice',
  { timeout: 0 },
  async (t) => {
    for (let seed = first; seed < first + seeds; seed += 1) {
      const servers = new ListedServers(seed);
      try {
        t.pass(`seed ${seed}: ${await liveThroughFaults(servers)}`);
      } catch (error) {
        t.comment(servers.trace.slice(-80).join('\n'));
        t.fail(`seed ${seed}: ${error}`);
      }
    }
  },
);
