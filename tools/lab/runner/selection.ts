/* What the commands share: flags that change a plan, the order of the runs, the summary and the exit code. */
import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { from, lastValueFrom, mergeMap, toArray } from 'rxjs';
import { cleanUp } from '../../bench/programs.js';
import { etcdVersion } from '../processes/command-lines.js';
import { Network } from '../processes/network.js';
import type { Flags } from './flags.js';
import type { ClusterPlan, Plan } from './run/plan.js';
import { outagesOf, print, type Report, summaryOf } from './run/report.js';
import { clusterOf, runPlan } from './runner.js';

export interface Selection {
  /** Each runs once for each product. */
  plans(): readonly Plan[];
  /** The plan for a new cluster that goes on where a run has ended. */
  next?(report: Report): Plan | undefined;
  /** Does a failed run of KeychainDB pass, given etcd's run of the same seed? */
  isExcused?(ours: Report, etcds: Report): boolean;
}

export function refuse(why: string): never {
  process.stderr.write(`${why}\n`);
  process.exit(2);
}

export function seedsOf({ seed }: Flags, runs: number): readonly number[] {
  return Array.from({ length: runs }, (_, at) => seed + at);
}

function programOf(checkout: string): ClusterPlan {
  const { version } = JSON.parse(readFileSync(resolve(checkout, 'package.json'), 'utf8'));
  // --cluster came with 0.4.0.
  const founding = /^0\.[1-3]\./.test(version) ? '--initial-cluster' : '--cluster';
  return { program: resolve(checkout, 'dist/src/cmd/main.js'), founding };
}

function withFlags(plan: Plan, flags: Flags): readonly Plan[] {
  const { checkout, servers, products } = flags;
  return (plan.cluster.product ? [plan.cluster.product] : products).map((product) => {
    const isOurs = product === 'keychaindb';
    if (plan.cluster.demo && (checkout || !isOurs))
      refuse(`${plan.faults} runs on the demo, which takes neither --checkout nor etcd`);
    const program = checkout && isOurs && programOf(checkout);
    return {
      ...plan,
      cluster: { ...plan.cluster, ...program, ...(servers && { count: servers }), product },
      loads: [...new Set([...(plan.loads ?? []), ...(flags.load ?? [])])],
      settings: { ...flags, ...plan.settings },
    };
  });
}

/** Rejects if a name is unknown, or the machine can't run a plan. */
async function plansOf(selection: Selection, flags: Flags): Promise<readonly Plan[]> {
  const plans = selection.plans().flatMap((plan) => withFlags(plan, flags));
  const clusters = plans.map(clusterOf);
  const obstacle = clusters.some(({ hasNetwork }) => hasNetwork) && (await Network.obstacle());
  if (obstacle) throw new Error(obstacle);
  if (clusters.some(({ product }) => product === 'etcd'))
    print(`etcd ${etcdVersion() ?? refuse('etcd is neither in $ETCD nor on the PATH')}`);
  const jobs = Math.min(flags.jobs ?? 1, plans.length);
  return plans.map((plan) => ({ ...plan, settings: { ...plan.settings, jobs } }));
}

/** Exits with 1 if a run of KeychainDB fails. If only etcd runs, each run must at least have been carried out. */
export async function runSelection(flags: Flags, selection: Selection): Promise<never> {
  const plans = await plansOf(selection, flags).catch(({ message }: Error) => refuse(message));
  for (const signal of ['SIGINT', 'SIGTERM'])
    process.once(signal, () => void cleanUp().finally(() => process.exit(130)));
  const runFrom = async (plan: Plan): Promise<Report[]> => {
    const report = await runPlan(plan);
    report.print();
    const next = selection.next?.(report);
    return [report, ...(next ? await runFrom(next) : [])];
  };
  const series = from(plans).pipe(mergeMap(runFrom, flags.jobs ?? 1), toArray());
  const reports = (await lastValueFrom(series)).flat();
  await cleanUp();
  if (reports.some(({ outages }) => outages.length > 0)) print(outagesOf(reports));
  print(summaryOf(reports));
  const ofEtcd = reports.filter(({ product }) => product === 'etcd');
  const hasFailed = (report: Report): boolean => {
    if (report.product === 'etcd')
      return ofEtcd.length === reports.length && report.outcome === 'not run';
    const twin = ofEtcd.find(({ plan }) => plan.seed === report.plan.seed);
    return report.outcome !== 'ok' && !(twin && selection.isExcused?.(report, twin));
  };
  process.exit(reports.some(hasFailed) ? 1 : 0);
}
