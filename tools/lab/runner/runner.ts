/* Carries out a plan: starts its cluster, the witness and the loads, injects the faults, and runs the checks. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { atCleanup } from '../../bench/programs.js';
import { type Check, checks } from './checks.js';
import { proveCuts } from './faults/connections.js';
import { faultNamed } from './faults.js';
import { type Load, loads } from './loads.js';
import { type Defer, startCluster } from './run/cluster.js';
import type { ClusterPlan, Plan } from './run/plan.js';
import { Report } from './run/report.js';
import { Run, unlessHung } from './run/run.js';

const usualPace = { reads: 60, writes: 30 };

function loadNamed(name: string): Load {
  const load = loads[name];
  if (load === undefined) throw new Error(`the loads are ${Object.keys(loads).join(', ')}`);
  return load;
}

function rowsOf(plan: Plan): readonly Pick<Load, 'needs' | 'checks'>[] {
  return [...(plan.loads ?? []).map(loadNamed), ...plan.faults.map(faultNamed)];
}

/** The cluster of a plan, with all that its faults and loads need. Throws at a name that no table has. */
export function clusterOf(plan: Plan): ClusterPlan {
  return Object.assign({}, ...rowsOf(plan).map(({ needs }) => needs), plan.cluster);
}

function checksOf(plan: Plan): readonly (readonly [string, Check])[] {
  const named = new Set<string>(rowsOf(plan).flatMap((row) => row.checks ?? []));
  const all = Object.entries<Check>(checks);
  return all.filter(([name, { isInEveryRun }]) => isInEveryRun || named.has(name));
}

/** A run that fails keeps its directory. */
export async function runPlan(plan: Plan): Promise<Report> {
  const began = performance.now();
  const cluster = clusterOf(plan);
  const dir = await mkdtemp(join(tmpdir(), `keychaindb-run-${plan.seed}-`));
  const report = new Report({ ...plan, cluster }, dir);
  const cleanups: (() => unknown)[] = [];
  const defer: Defer = (cleanup) => void cleanups.push(cleanup);
  const close = async (): Promise<void> => {
    while (cleanups.length > 0) await report.attempt('a cleanup', async () => cleanups.pop()?.());
  };
  // After a signal, namespaces and mounts would outlast this process.
  atCleanup(close);
  report.say(`${report.title}, in ${dir}`);
  await report.attempt('the start', async () => {
    await conduct(new Run(plan, await startCluster(cluster, dir, defer), report, defer), plan);
  });
  await close();
  report.seconds = Math.round((performance.now() - began) / 1_000);
  if (report.outcome === 'ok') await rm(dir, { recursive: true, maxRetries: 5 });
  return report;
}

async function conduct(run: Run, plan: Plan): Promise<void> {
  const { report, witness } = run;
  if (run.hasNetwork && plan.cluster.demo) await proveCuts(run.network, run.lab);
  run.defer(() => witness.stop());
  await witness.start();
  const begun = await Promise.all(
    checksOf(plan).map(async ([name, check]) => ({ name, check, verdict: await check.begin(run) })),
  );
  const judge = async (isUnderLoad: boolean): Promise<void> => {
    for (const { name, check, verdict } of begun)
      if (Boolean(check.isUnderLoad) === isUnderLoad) await report.attempt(name, verdict);
  };
  const pace = plan.faults.map(faultNamed).find((fault) => fault.pace)?.pace ?? usualPace;
  for (const name of plan.loads ?? []) run.loads.push(await loadNamed(name).start(run, pace));
  for (const name of plan.faults) if (!(await report.attempt(name, () => inject(run, name)))) break;
  if (run.hasNetwork) await run.network.unlimit();
  await judge(true);
  for (const load of run.loads)
    await report.attempt('a load', async () => report.figures.push(await unlessHung(load.stop())));
  await witness.stop();
  await judge(false);
  if (report.outcome !== 'ok') await run.sayProblems(run.entrances);
}

async function inject(run: Run, name: string): Promise<void> {
  const fault = faultNamed(name);
  await run.work();
  run.say(`== ${name}, after ${run.report.counts.get('writes')} writes`);
  const rounds = fault.rounds === undefined ? 1 : (run.settings.rounds ?? fault.rounds);
  for (let round = 0; round < rounds; round += 1) await fault.inject(run, fault.place);
}
