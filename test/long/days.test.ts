/* Days on real servers. `node dist/tools/lab/days.js` runs many random ones. */
import t from 'tap';
import { Network } from '../../tools/lab/processes/network.js';
import type { ClusterPlan } from '../../tools/lab/runner/run/plan.js';
import type { Report } from '../../tools/lab/runner/run/report.js';
import { runPlan } from '../../tools/lab/runner/runner.js';
import { fixedDays } from '../support/fixed-days.js';
import { needs } from '../support/programs.js';
import { runCommand } from '../support/short-rounds.js';

const skip = needs('ip', 'tc', 'nft').skip || ((await Network.obstacle()) ?? false);

function runDay(
  faults: readonly string[],
  cluster: ClusterPlan = {},
  healSeconds = 90,
): Promise<Report> {
  return runPlan({ seed: 1, cluster, faults, settings: { healSeconds } });
}

// One day at a time: two of them on two cores miss the limits on delays.
for (const events of Object.values(fixedDays)) {
  t.test(`three servers keep every write through ${events}`, { skip }, async (t) => {
    const { outcome, story } = await runDay(events);
    t.equal(outcome, 'ok', 'the others go on', { story });
  });
}

t.test('the servers keep every write through a random day', { skip }, async (t) => {
  const { code, output } = await runCommand(
    'days',
    '--days=1 --products=keychaindb --heal-seconds=90',
  );
  t.equal(code, 0, 'the output has the seed', { output });
});

t.test('etcd goes on after the same shutdown', { skip: skip || needs('etcd').skip }, async (t) => {
  t.equal((await runDay(fixedDays.shutdown, { product: 'etcd' })).outcome, 'ok');
});
