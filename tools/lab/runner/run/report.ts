/* What a run has found, and the tables of many runs. */
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import table from 'text-table';
import type { Plan } from './plan.js';

/** Only an idle machine and a run of full length can judge these. With --no-limits they are printed, and fail no run. */
const limits = ['slow', 'growth'] as const;
/** From the worst. `not run`: a fault, a load or a check could not be carried out. */
const kinds = [
  'lost writes',
  'stale reads',
  'wrong answer',
  'a server crashed',
  'not run',
  'needs an operator',
  'a check failed',
  ...limits,
] as const;
type Kind = (typeof kinds)[number];

/** The cluster has not recovered by itself. */
export class Stuck extends Error {
  static rethrow(error: Error): never {
    throw new Stuck(error.message);
  }
}

/** What the clients of the other servers saw of one bad link. */
interface Outage {
  readonly fault: string;
  readonly promptPercent: number;
  /** Milliseconds from its end until the cluster was healthy. */
  readonly healMs: number;
}

export const print = (line: string): boolean => process.stdout.write(`${line}\n`);

export class Report {
  readonly plan: Plan;
  readonly dir: string;
  /** What has happened, with the time of day, to be read beside the logs of the servers. */
  readonly story: string[] = [];
  readonly findings: { readonly kind: Kind; readonly text: string }[] = [];
  /** Each name becomes a column of the summary. */
  readonly counts = new Map<string, number>();
  readonly outages: Outage[] = [];
  /** For the one line of a run that has passed. */
  readonly figures: string[] = [];
  seconds = 0;

  constructor(plan: Plan, dir: string) {
    this.plan = plan;
    this.dir = dir;
  }

  get product(): string {
    return this.plan.cluster.product ?? 'keychaindb';
  }

  get shape(): string {
    const { demo, count = 3, replicas, layout } = this.plan.cluster;
    if (layout) return `layout ${layout}`;
    if (demo) return 'servers' in demo ? `${demo.servers} servers` : `${demo.nodes} nodes`;
    if (replicas && this.product !== 'etcd') return `${count}+${replicas} servers`;
    return count === 1 ? '1 server' : `${count} servers`;
  }

  get title(): string {
    const { seed, faults, loads = [] } = this.plan;
    const under = loads.length > 0 ? ` under ${loads}` : '';
    return `seed ${seed}, ${this.product}, ${this.shape}, ${faults}${under}`;
  }

  /** The worst kind of the findings. */
  get outcome(): Kind | 'ok' {
    return kinds.find((kind) => this.findings.some((each) => each.kind === kind)) ?? 'ok';
  }

  say(text: string): void {
    const line = `${new Date().toISOString().slice(11, -1)} ${text}`;
    this.story.push(line);
    appendFileSync(join(this.dir, 'run.log'), `${line}\n`);
    const { verbose, jobs = 1 } = this.plan.settings ?? {};
    if (verbose) print(jobs > 1 ? `${this.title}: ${line}` : line);
  }

  add(kind: Kind, ...texts: readonly string[]): void {
    const isWaived = this.plan.settings?.limits === false && limits.some((each) => each === kind);
    // A load may have thousands of failed requests.
    for (const text of texts.slice(0, 20)) {
      this.say(`${kind}${isWaived ? ', not judged' : ''}: ${text}`);
      if (!isWaived) this.findings.push({ kind, text });
    }
  }

  expect(isSo: boolean, problem: string, kind: Kind = 'a check failed'): void {
    if (!isSo) this.add(kind, problem);
  }

  /** Notes an error and goes on, so that the other checks run all the same. False: there was one. */
  async attempt(what: string, work: () => Promise<unknown>): Promise<boolean> {
    try {
      await work();
      return true;
    } catch (error) {
      this.add(error instanceof Stuck ? 'needs an operator' : 'not run', `${what}: ${error}`);
      return false;
    }
  }

  count(name: string, by = 1): void {
    this.counts.set(name, (this.counts.get(name) ?? 0) + by);
  }

  print(): void {
    const { outcome } = this;
    const figures = [
      ...this.figures,
      `${this.counts.get('writes') ?? 0} writes, ${this.seconds} s`,
    ];
    print(`${this.title}: ${outcome} (${figures.join('; ')})`);
    if (outcome === 'ok') return;
    const findings = this.findings.map(({ kind, text }) => `${kind}: ${text}`);
    for (const line of this.plan.settings?.verbose ? findings : this.story) print(`  ${line}`);
    print(`  logs and data: ${this.dir}`);
  }
}

/** The items by the first two cells of their row. */
function groupsOf<T>(items: readonly T[], cellsOf: (item: T) => string[]): [string[], T[]][] {
  const names = [...new Set(items.map((item) => cellsOf(item).join('\t')))].sort();
  return names.map((name) => [
    name.split('\t'),
    items.filter((item) => cellsOf(item).join('\t') === name),
  ]);
}

/** A row for each product and size of cluster. */
export function summaryOf(reports: readonly Report[]): string {
  const counted = [...new Set(reports.flatMap(({ counts }) => [...counts.keys()]))];
  const outcomes = ['ok', ...kinds.filter((kind) => reports.some((it) => it.outcome === kind))];
  const rows = groupsOf(reports, ({ product, shape }) => [product, shape]).map(([cells, own]) => [
    ...cells,
    own.length,
    ...outcomes.map((outcome) => own.filter((report) => report.outcome === outcome).length),
    ...counted.map((name) => own.reduce((sum, { counts }) => sum + (counts.get(name) ?? 0), 0)),
  ]);
  return table([['product', 'cluster', 'runs', ...outcomes, ...counted], ...rows]);
}

/** For each fault of a link, its worst run. */
export function outagesOf(reports: readonly Report[]): string {
  const all = reports.flatMap(({ product, outages }) => outages.map((it) => ({ ...it, product })));
  const rows = groupsOf(all, ({ fault, product }) => [fault, product]).map(([cells, own]) => [
    ...cells,
    own.length,
    Math.min(...own.map(({ promptPercent }) => promptPercent)).toFixed(1),
    Math.max(...own.map(({ healMs }) => Math.ceil(healMs / 1_000))),
  ]);
  return table([['fault', 'product', 'runs', '% within 1 s', 'seconds to heal'], ...rows]);
}
