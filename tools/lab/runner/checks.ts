/* The table of checks. A fault or a load names those that hold for it. What only one load can see, that load checks when it stops. */
import { appendFileSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import table from 'text-table';
import { median } from '../../bench/report.js';
import type { LabProcess } from '../processes/cluster.js';
import { differencesFromReplay } from '../processes/inspect.js';
import { procField } from '../processes/usage.js';
import type { Run } from './run/run.js';

type Verdict = () => Promise<unknown>;

export interface Check {
  /** Runs before the first fault, and returns the part that runs after the last one. */
  begin(run: Run): Verdict | Promise<Verdict>;
  readonly isInEveryRun?: boolean;
  /** Its verdict comes before the loads stop. */
  readonly isUnderLoad?: boolean;
}

const atEnd =
  (verdict: (run: Run) => Promise<unknown>): Check['begin'] =>
  (run) =>
  () =>
    verdict(run);

export const checks = {
  'complete-chain': { begin: atEnd(chainIsComplete), isUnderLoad: true },
  'no-eviction': { begin: watchView, isUnderLoad: true },
  'no-leak': { begin: watchGrowth, isUnderLoad: true },
  replay: { begin: atEnd(statesEqualReplay) },
  'no-lost-write': { begin: atEnd(noWriteIsLost), isInEveryRun: true },
  linearizable: { begin: atEnd(historiesAreLinearizable), isInEveryRun: true },
  'no-crash': { begin: atEnd(async (run) => run.supervise()), isInEveryRun: true },
} satisfies Record<string, Check>;

export type CheckName = keyof typeof checks;

async function noWriteIsLost({ witness, entrances }: Run): Promise<void> {
  if (entrances.length === 0) throw new Error('no server is left to ask');
  await witness.writeEverywhere();
  for (const id of entrances) await witness.verifyAt(id);
}

async function chainIsComplete(run: Run): Promise<void> {
  if (run.lab.product === 'keychaindb') await run.chain();
}

/** The comparison needs quiet coordinators, so it begins again if the view or the term changes meanwhile. */
async function statesEqualReplay(run: Run): Promise<void> {
  const client = run.lab.client({ timeoutMs: run.healMs });
  const stateOf = async (): Promise<string> =>
    `${(await client.members()).epoch} ${(await client.status()).term}`;
  const differences = await run.eventually('the coordinators are quiet', async () => {
    const before = await stateOf();
    const found = await differencesFromReplay(run.lab);
    return before === (await stateOf()) && found;
  });
  run.report.add('wrong answer', ...differences);
}

async function historiesAreLinearizable({ lab, recorders, report }: Run): Promise<void> {
  for (const recorder of recorders) {
    const findings = await recorder.check();
    const lines = recorder.operations.map((operation) => `${JSON.stringify(operation)}\n`);
    appendFileSync(join(lab.dir, 'history.jsonl'), lines.join(''));
    report.say(`${lines.length} operations are checked`);
    report.add('wrong answer', ...findings.slice(0, 20).map((finding) => JSON.stringify(finding)));
  }
}

/** A starved machine may rightly evict a member, so this is a limit. */
async function watchView(run: Run): Promise<Verdict> {
  const { lab, report } = run;
  if (lab.product === 'etcd') return async () => undefined;
  const epochOf = async (): Promise<number> => (await lab.until('a view', () => true)).epoch;
  await run.chain();
  const before = await epochOf();
  return async () => {
    const changes = (await epochOf()) - before;
    report.expect(changes === 0, `${changes} changes of the chain`, 'slow');
  };
}

const measures: Readonly<Record<string, (server: LabProcess) => number>> = {
  'memory, MiB': ({ pid }) => procField(pid, 'status', 'RssAnon') / 2 ** 10,
  descriptors: ({ pid }) => readdirSync(`/proc/${pid}/fd`).length,
  'disk, MiB': ({ dataDir }) =>
    readdirSync(dataDir, { recursive: true, encoding: 'utf8' })
      .map((file) => statSync(join(dataDir, file), { throwIfNoEntry: false })?.size ?? 0)
      .reduce((sum, bytes) => sum + bytes / 2 ** 20, 0),
};
/** The median of the last quarter may exceed that of the third one by this factor. */
const growthMax = 1.1;
const sampleMs = 2_000;

/** Judges the servers that have never restarted. */
function watchGrowth({ lab, report, defer }: Run): Verdict {
  const series = lab.processes.flatMap((server) =>
    Object.entries(measures).map(([name, measure]) => {
      const samples: number[] = [];
      return { server, pid: server.pid, name, measure, samples };
    }),
  );
  const steady = (): typeof series =>
    series.filter(({ server, pid }) => server.pid === pid && lab.shouldRun(server.id));
  const sample = async (): Promise<void> => {
    for (const { server, measure, samples } of steady()) samples.push(measure(server));
  };
  const timer = setInterval(() => report.attempt('a sample', sample), sampleMs);
  defer(() => clearInterval(timer));
  return async () => {
    clearInterval(timer);
    const rows = steady().map(({ server, name, samples }) => {
      const size = samples.length / 4;
      const quarters = [0, 1, 2, 3].map((at) => median(samples.slice(at * size, (at + 1) * size)));
      const [, , third = 0, last = 0] = quarters;
      const growth = `${Math.round(100 * (last / third - 1))} %`;
      report.expect(last <= growthMax * third, `${name} of ${server.id}: ${growth}`, 'growth');
      return [server.id, name, ...quarters.map(Math.round), growth];
    });
    report.say(`\n${table([['server', 'median of quarter', 1, 2, 3, 4, 'growth'], ...rows])}`);
  };
}
