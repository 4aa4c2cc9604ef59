/* Each fault and load of tools/lab/runner that no other test starts, for some seconds. Only safety is judged. */
import t from 'tap';
import { Network } from '../../tools/lab/processes/network.js';
import { badLinks, positions } from '../../tools/lab/runner/faults/bad-links.js';
import { faults } from '../../tools/lab/runner/faults.js';
import { loads } from '../../tools/lab/runner/loads.js';
import type { Plan, Settings } from '../../tools/lab/runner/run/plan.js';
import { runPlan } from '../../tools/lab/runner/runner.js';
import { fixedDays } from '../support/fixed-days.js';
import { needs } from '../support/programs.js';
import { seed } from '../support/seed.js';
import { shortRounds } from '../support/short-rounds.js';

const skip = needs('ip', 'tc', 'nft', 'ss').skip || ((await Network.obstacle()) ?? false);
const demo = { coordinators: 3, nodes: 3, proxies: 2 };
const brief: Settings = {
  limits: false,
  healSeconds: 240,
  seconds: 2,
  rounds: 1,
  between: 2,
  reads: 20,
  writes: 10,
};

const runs: Readonly<Record<string, Omit<Plan, 'seed'>>> = {
  'bad links, names and disks': {
    // Each eviction doubles the wait of a node (N3), so twenty short faults must not evict it.
    cluster: { flags: ['--detection-ms=10000', '--slow-member-ms=0'] },
    faults: [
      ...Object.keys(badLinks).map((name, at) => `${name}@${positions[at % positions.length]}`),
      ...['sigterm', 'pause', 'slow-catch-up', 'new-disks'],
      ...['stale-name', 'silent-names', 'slow-names', 'loss-when-healthy'],
    ],
    loads: ['steady'],
  },
  // `freeze` needs the loopback device, and `cut` needs namespaces.
  'killed and frozen processes': {
    cluster: { demo },
    faults: ['kill', 'to-last', 'leader', 'stall', 'restart', 'freeze'],
    loads: ['http'],
    settings: { only: ['node-1', 'node-2'] },
  },
  'a cut and deaths in turn': {
    cluster: { demo },
    faults: ['cut', 'in-turn'],
    loads: ['ranges', 'locks', 'clients'],
    settings: { seconds: 5, sizes: [10], only: ['etcd3'] },
  },
};

t.test('some test starts each fault and each load', async (t) => {
  const started = [
    ...Object.values(shortRounds).flatMap(({ starts }) => starts),
    ...Object.values(fixedDays).flat(),
    ...Object.values(runs).flatMap((run) => [...run.faults, ...(run.loads ?? [])]),
  ].map((name) => name.split('@')[0]);
  t.same(
    Object.keys({ ...faults, ...loads }).filter((name) => !started.includes(name)),
    [],
  );
});

t.jobs = 2;

for (const [name, run] of Object.entries(runs)) {
  t.test(`the cluster stays correct through ${name}`, { skip, timeout: 900_000 }, async (t) => {
    const report = await runPlan({ ...run, seed, settings: { ...brief, ...run.settings } });
    t.comment(`${report.seconds} s: ${report.figures.join('; ')}`);
    t.equal(report.outcome, 'ok', 'the run passes', { story: report.story });
  });
}
