/*
 * Injects a fault (chaos/faults.ts) into a cluster of real processes under a load (chaos/loads.ts): npm run chaos -- --help
 * Exit code 1 if a check of either fails; the data directories, the logs and the history then stay.
 */

import { writeFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { atCleanup, cleanUp } from '../bench/programs.js';
import { type Fault, faults, placesInEtcd } from './chaos/faults.js';
import { flags } from './chaos/flags.js';
import { loads } from './chaos/loads.js';
import { proveCuts } from './chaos/network-faults.js';
import { Run, unlessHung } from './chaos/run.js';
import { formatOperation } from './history/file.js';
import { checkHistory } from './history/linearizability.js';
import { Lab } from './processes/cluster.js';
import { places } from './processes/kill-in-turn.js';
import { idsOf, namespacedLab } from './processes/namespaced.js';
import { Network } from './processes/network.js';

interface Experiment {
  readonly name: string;
  readonly fault: Fault;
  readonly load: keyof typeof loads | undefined;
  readonly place: string;
}

function refuse(message: string): never {
  console.error(message);
  process.exit(2);
}

function experimentsOf(name: string): readonly Experiment[] {
  const fault = faults[name] ?? refuse(`the faults are ${Object.keys(faults).join(', ')}`);
  const load = fault.loads?.find((each) => each === (flags.load ?? each));
  if (flags.load && !load) refuse(`the loads of ${name} are: ${fault.loads?.join(', ') ?? 'none'}`);
  if (fault.cluster === 'roles' && flags.servers) refuse(`${name} takes no --servers`);
  if (typeof fault.cluster === 'object' && (flags.nodes || flags.netns || flags.from)) {
    refuse(`${name} takes neither --nodes, --netns nor --from`);
  }
  if (flags.from && (flags.netns || fault.needsNamespaces))
    refuse('--from runs without namespaces');
  if (fault.places === undefined) return [{ name, fault, load, place: '' }];
  const known = new Set([...places, ...fault.places]);
  return (flags.at ?? fault.places).map((place) => {
    if (!known.has(place)) refuse(`the places of ${name} are ${[...known].join(', ')}`);
    return { name: `${name} at the ${place}`, fault, load, place };
  });
}

async function openNetwork(ids: readonly string[]): Promise<Network | undefined> {
  const obstacle = await Network.obstacle();
  if (obstacle === undefined) return Network.open(ids);
  console.log(`skipped: --netns: ${obstacle}`);
  return undefined;
}

async function start({ fault, place }: Experiment, dir: string): Promise<Run> {
  const { servers, nodes = fault.nodes ?? 3, from } = flags;
  const counts = servers ? { servers } : { coordinators: 3, nodes, proxies: fault.proxies ?? 2 };
  const hasNamespaces = flags.netns || fault.needsNamespaces;
  const network = hasNamespaces ? await openNetwork(idsOf(counts)) : undefined;
  atCleanup(() => network?.close());
  let lab: Lab;
  if (typeof fault.cluster === 'object') {
    const product = placesInEtcd.includes(place) ? 'etcd' : 'keychaindb';
    lab = await Lab.found({ ...fault.cluster, product, count: servers ?? 3, dir });
  } else if (network !== undefined) lab = namespacedLab(network, counts, dir);
  else lab = await Lab.start({ ...counts, dataDir: dir, ...(from && { from }) });
  atCleanup(() => lab.stop());
  const run = new Run(lab, network);
  if (network !== undefined) {
    for (const id of lab.ids) lab.start(id);
    await run.chain();
    await proveCuts(network, lab);
  }
  return run;
}

async function conduct(run: Run, { fault, load, place }: Experiment): Promise<void> {
  run.load = load && (await loads[load](run, fault.pace ?? { reads: 60, writes: 30 }));
  await run.attempt('fault', async () => {
    await run.work();
    const rounds = fault.rounds === undefined ? 1 : (flags.rounds ?? fault.rounds);
    for (let round = 0; round < rounds; round += 1) await fault.inject(run, place);
  });
  if (run.load === undefined) return;
  await run.attempt('recovery', () => run.chain());
  run.problems.push(...run.lab.exited.map((id) => `${id} has exited`));
  run.say(`${load}: ${await unlessHung(run.load.stop())}`);
}

function judgeHistory({ lab, recorder, problems, say }: Run): void {
  const operations = [...recorder.operations].sort((a, b) => a.start - b.start);
  const lines = operations.map((operation) => `${formatOperation(operation)}\n`).join('');
  writeFileSync(join(lab.dir, 'history.jsonl'), lines);
  if (flags.history !== undefined) writeFileSync(flags.history, lines);
  const verdict = checkHistory(operations);
  say(`${operations.length} operations: ${verdict.ok ? 'linearizable' : verdict.kind}`);
  if (verdict.ok) return;
  const involved = verdict.operations.map(formatOperation).join('\n');
  problems.unshift(`${verdict.kind} at ${verdict.key}: ${verdict.message}\n${involved}`);
}

for (const signal of ['SIGINT', 'SIGTERM'] as const) {
  process.once(signal, () => void cleanUp().finally(() => process.exit(130)));
}
for (const experiment of flags.fault.flatMap(experimentsOf)) {
  const dir = await mkdtemp(join(tmpdir(), 'keychaindb-chaos-'));
  const title = `${experiment.name}, seed ${flags.seed}`;
  console.log(`${title}, in ${dir}`);
  let run: Run;
  try {
    run = await start(experiment, dir);
    await run.attempt('load', () => conduct(run, experiment));
  } finally {
    await cleanUp();
  }
  if (run.recorder.operations.length > 0) judgeHistory(run);
  const { problems } = run;
  for (const problem of problems.slice(0, 20)) console.log(`problem: ${problem}`);
  console.log(`${title}: ${problems.length} problems${problems.length > 0 ? `; see ${dir}` : ''}`);
  if (problems.length === 0) await rm(dir, { recursive: true });
  else process.exitCode = 1;
}
process.exit();
